// Where people log in: two processes of the example service, each with a copy of its own. All the
// while it is tried by those who must stay out.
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

// Requests, as the service takes them.
std::string ByPassword(const Person& person);
std::string ByApiKey(const Person& person);
std::string BySession(const Welcome& welcome);

// Threads: LogIn, Ask and people from all; the rest from one.
class LoginSite {
 public:
  static constexpr size_t kSiteProcesses = 2;

  struct Terms {
    size_t people = 1;
    int cost = accounts::kCostDefault;  // bcrypt's
    absl::Duration max_age = {};        // FailClosedAfter
    absl::Duration fresh_age = {};      // ReducedAfter
    double intrusions = 10;             // a second
  };
  // Puts the people into `store`. One more logs in and is then disabled; returns when both
  // processes have that on disk.
  static absl::StatusOr<std::unique_ptr<LoginSite>> Start(DrillRun& run, DrillStore& store,
                                                          const Terms& terms);

  const std::vector<Person>& people() const { return people_; }
  // At each process in turn. OK only if the other one accepts the session, as this person's; admin
  // if either says so.
  absl::StatusOr<Welcome> LogIn(const Person& person, const std::string& request);
  absl::StatusOr<Welcome> Ask(size_t process, const std::string& request);
  // kill -9 of both between two requests, and a new start; requests wait meanwhile. What the first
  // person's password then gets.
  absl::Status Crash();
  double first_answer_s() const { return first_answer_s_; }  // since the start, of the last Crash

  // Each way that must stay shut, at both processes. OK: every answer had this code.
  absl::Status TryAllIntrusions(absl::StatusCode refusal);
  // Ends the intruders, and adds the goal that none of them got in.
  void WantNoIntruder();

 private:
  explicit LoginSite(DrillRun& run) : run_(run) {}
  absl::Status Dismiss(DrillStore& store, const Person& person);
  absl::StatusOr<Welcome> LogInLocked(const Person& person, const std::string& request);
  absl::Status Intrude(size_t number);

  DrillRun& run_;
  std::vector<Person> people_;
  std::vector<std::string> intrusions_;  // requests
  double first_answer_s_ = 0;
  std::mutex mutex_;
  std::array<std::unique_ptr<LoginProcess>, kSiteProcesses> processes_;  // guarded by mutex_
  size_t logins_ = 0;                                                    // guarded by mutex_
  std::unique_ptr<Caller> intruders_;  // last: its thread uses all above
};

}  // namespace holdfast::bench
