// The fixture of the accounts tests. It plays a service that uses Accounts, the library that checks
// its customers' passwords and API keys, on a fake store, with a clock that the test controls. The
// store starts with the user "ann", one API key of hers and one signer (a key pair that signs the
// tokens of login sessions). The service reads them from a mirror, the client's local copy of a
// prefix.
#pragma once

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "holdfast/account_records.h"
#include "holdfast/accounts.h"
#include "holdfast/client.h"
#include "holdfast/testing/fake_clock.h"
#include "holdfast/testing/fake_store.h"

namespace holdfast::accounts {

// How long the fixture waits for a mirror to load or catch up.
inline constexpr absl::Duration kAccountsWaitMax = absl::Seconds(60);
inline constexpr char kPassword[] = "sesame";  // The password of "ann".

// Succeeds if `status` has `code`, and its message contains `substring` but not the password.
inline ::testing::AssertionResult IsAccountsError(const absl::Status& status, absl::StatusCode code,
                                                  std::string_view substring) {
  const std::string text(status.message());
  if (status.code() == code && text.find(substring) != text.npos &&
      text.find(kPassword) == text.npos) {
    return ::testing::AssertionSuccess();
  }
  return ::testing::AssertionFailure() << status << "; expected: " << substring;
}

// Applies IsAccountsError to the status of `result`.
template <class T>
::testing::AssertionResult FailsWith(const absl::StatusOr<T>& result, std::string_view substring,
                                     absl::StatusCode code = absl::StatusCode::kUnauthenticated) {
  return IsAccountsError(result.status(), code, substring);
}

struct AccountsServiceTest : ::testing::Test {
  using Code = absl::StatusCode;
  using Scopes = std::vector<std::string>;

  // Scopes are named permissions. Fresh scopes are granted only while the mirror is recent.
  AccountsServiceTest() {
    ann.scopes = {"write", "read"};
    ann.fresh_scopes = {"admin"};
    key.record.scopes = {"read", "other"};
    Put("users/ann", ann);
    Put("keys/" + key.id, key.record);
    PutSigner(signer);
    Start();
  }

  // Opens a new client that mirrors the accounts in "/a/" with `policy`, and the private signing
  // keys in "/a-signing/".
  void Connect(Policy policy) {
    accounts.reset();
    client = Client::Open(
                 {.endpoints = store.endpoints(),
                  .prefixes = {{"/a/", policy.MemoryOnly().StartupWait(kAccountsWaitMax)},
                               {"/a-signing/",
                                Policy::FailStatic().MemoryOnly().StartupWait(kAccountsWaitMax)}},
                  .handle_termination = false,
                  .clock = clock.clock()})
                 .value();
  }
  // Starts or restarts the service, and waits until its mirror is fresh. `policy` decides what the
  // mirror of "/a/" does when its data is old.
  void Start(const Policy& policy =
                 Policy::FailClosedAfter(absl::Hours(24)).ReducedAfter(absl::Minutes(1))) {
    Connect(policy);
    accounts = Accounts::Open(client.get(), "/a/").value();
    ASSERT_TRUE(client->mirror("/a/")->WaitFresh(kFreshWithin, kAccountsWaitMax).ok());
  }

  // Waits until the mirror of `prefix` serves `revision`. Does nothing before the first start.
  void AwaitRevision(uint64_t revision, std::string_view prefix = "/a/") const {
    if (client == nullptr) return;
    ASSERT_EQ(client->mirror(prefix)->WaitFor({revision}, kAccountsWaitMax), absl::OkStatus());
  }
  // Writes `record` as JSON to "/a/" + `path`, and waits until the mirror serves it.
  template <class Record>
  void Put(const std::string& path, const Record& record) {
    AwaitRevision(store.Put("/a/" + path, ToJson(record)));
  }
  // Writes the signer's public record and its private key, and waits until both are served.
  void PutSigner(const MadeSigner& made) {
    Put("signers/" + made.id, made.record);
    AwaitRevision(store.Put("/a-signing/" + made.id, ToJson(made.key)), "/a-signing/");
  }

  // Logs in as `name` with kPassword.
  absl::StatusOr<Identity> Login(std::string_view name = "ann") const {
    return accounts->CheckPassword(name, kPassword);
  }
  // Returns the token of a new login session for `who`, which must be a successful login.
  std::string IssueToken(const absl::StatusOr<Identity>& who,
                         absl::Duration lifetime = absl::Hours(1)) const {
    return accounts->IssueSession(who.value(), lifetime).value();
  }
  // Returns the Unix time that is `time` from now on the fake wall clock.
  int64_t UnixSecondsIn(absl::Duration time) const {
    return absl::ToUnixSeconds(clock.wall() + time);
  }
  // Moves only the wall clock, so that the mirror stays fresh.
  void ShiftWallClock(absl::Duration by) { clock.SetWall(clock.wall() + by); }

  testing::FakeClock clock;
  testing::FakeStore store{{.clock = clock.clock()}};
  User ann = NewUser(kPassword, 4).value();
  MadeApiKey key = NewApiKey("ann", ann);
  MadeSigner signer = NewSigner();
  std::unique_ptr<Client> client;
  std::unique_ptr<Accounts> accounts;
};

}  // namespace holdfast::accounts
