// A login service for the outage drills. It consists of two processes of
// client/examples/login_service.cc, each with its own mirror (local replica) of the accounts. In
// the background, the drill keeps sending logins that must be rejected.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "bench/drills/auth_store.h"
#include "bench/drills/login_process.h"
#include "bench/harness/account_set.h"

namespace holdfast::bench {

// These functions build login requests in the service's format.
std::string ByPassword(const Person& person);
std::string ByApiKey(const Person& person);
std::string BySession(const LoginGrant& grant);

// LogIn(), Send() and people() are thread-safe. Only one thread may call the other methods.
class LoginServicePair {
 public:
  static constexpr size_t kProcessCount = 2;

  struct Config {
    // The number of accounts that can log in.
    size_t people = 1;
    int cost = accounts::kCostDefault;  // The bcrypt cost.
    // Logins fail once the mirror is staler than this (FailClosedAfter).
    absl::Duration max_age = {};
    // The admin scope is withheld once the mirror is staler than this (ReducedAfter).
    absl::Duration fresh_age = {};
    double bad_logins_per_second = 10;  // Sent in the background.
  };
  // Creates the accounts in `store` and starts the processes. The service's users are called
  // people. One extra person logs in and is then disabled. Returns when both processes have that
  // change in their disk caches, the saved copies of their mirrors. `run` holds the drill's
  // options, timeline and report, and must outlive the result.
  static absl::StatusOr<std::unique_ptr<LoginServicePair>> Start(DrillRun& run, DrillStore& store,
                                                                 const Config& config);

  const std::vector<Person>& people() const { return people_; }
  // Returns requests that must be rejected.
  const std::vector<std::string>& bad_logins() const { return bad_logins_; }
  // Returns one more process of this service, which has not been started.
  std::unique_ptr<LoginProcess> NewProcess(const std::vector<std::string>& endpoints,
                                           const std::string& cache_dir) const;
  // Sends `request`, a login of `person`, to the two processes in round-robin order. Succeeds only
  // if the other process accepts the resulting login session as this person's. The result has
  // `admin` set if either process grants it.
  absl::StatusOr<LoginGrant> LogIn(const Person& person, const std::string& request);
  // Sends a request to one process only, and fails like LoginProcess::Send().
  // REQUIRES: process < kProcessCount.
  absl::StatusOr<LoginGrant> Send(size_t process, const std::string& request);
  // Kills both processes with SIGKILL between two requests and restarts them, while other requests
  // wait. Returns the result of the first person's password login after that.
  absl::Status Crash();
  // The seconds from the restart in the last Crash() to the result of its login.
  double first_response_s() const { return first_response_s_; }

  // Sends every kind of bad login (a disabled user, an unknown user, a wrong password) to both
  // processes. Returns OK if all fail with `expected_code`.
  absl::Status TryAllBadLogins(absl::StatusCode expected_code);
  // Stops the background bad logins, and adds to the drill's report the check that none of them
  // succeeded.
  void ExpectNoBadLoginAccepted();

 private:
  LoginServicePair(DrillRun& run, const Config& config) : run_(run), config_(config) {}
  absl::Status LogInAndDisable(DrillStore& store, const Person& person);
  absl::StatusOr<LoginGrant> LogInLocked(const Person& person, const std::string& request);
  absl::Status TryBadLogin(size_t number);

  DrillRun& run_;
  const Config config_;
  std::vector<Person> people_;
  std::vector<std::string> bad_logins_;
  double first_response_s_ = 0;
  std::mutex mutex_;
  std::array<std::unique_ptr<LoginProcess>, kProcessCount> processes_;  // Guarded by mutex_.
  size_t logins_ = 0;                                                   // Guarded by mutex_.
  // Declared last, because its thread uses the fields above.
  std::unique_ptr<Caller> bad_login_caller_;
};

}  // namespace holdfast::bench
