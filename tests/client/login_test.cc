// Tests a whole client against a fake store with authentication (Auth C1 to C3). Backoffs and ages
// use a fake clock, which moves only when the test advances it.
#include <stdlib.h>

#include <condition_variable>
#include <filesystem>
#include <fstream>
#include <future>
#include <latch>
#include <mutex>
#include <string>
#include <vector>

#include <gtest/gtest.h>

#include "base/check.h"
#include "client/config/config_json.h"
#include "holdfast/client.h"
#include "holdfast/testing/fake_clock.h"
#include "holdfast/testing/fake_store.h"
#include "tests/scratch_dir.h"

namespace holdfast {
namespace {

using testing::FakeStore;
using enum absl::StatusCode;
using enum FakeStore::Access;

constexpr absl::Duration kPatience = absl::Seconds(60);
constexpr int kForever = testing::FaultInjector::kForever;

absl::Status BadToken() { return absl::UnauthenticatedError("etcdserver: invalid auth token"); }

::testing::AssertionResult IsErrorWithoutSecrets(const absl::Status& status, absl::StatusCode code,
                                                 const std::string& part) {
  const std::string text = status.ToString();
  const bool leaks = text.find("s3cret") != text.npos || text.find("fake-token") != text.npos;
  if (status.code() == code && text.find(part) != text.npos && !leaks)
    return ::testing::AssertionSuccess();
  return ::testing::AssertionFailure() << text;
}

class StateRecorder : public Observer {
 public:
  void OnState(const StateChange& change) override {
    const std::lock_guard lock(mutex_);
    seen_.push_back(change);
    changed_.notify_all();
  }
  // Waits for the next state change with this target and cause, after the one that the previous
  // call found.
  bool Await(Link to, absl::StatusCode why) {
    std::unique_lock lock(mutex_);
    return changed_.wait_for(lock, absl::ToChronoSeconds(kPatience), [&] {
      while (next_ < seen_.size()) {
        const StateChange& change = seen_[next_++];
        if (change.to == to && change.why.code() == why) return true;
      }
      return false;
    });
  }

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  std::vector<StateChange> seen_;
  size_t next_ = 0;
};

class LoginTest : public ::testing::Test {
 protected:
  LoginTest() {
    options_.disk_dir = dir_ + "/cache";
    store_.Put({{"/a/k", "1"}, {"/b/k", "1"}});
    store_.SetUser("ann", "s3cret");
    store_.Permit("ann", "/a/", kRead);
    store_.Permit("ann", "/w/", kReadWrite);
    store_.EnableAuth();
  }
  ~LoginTest() override { client_.reset(); }

  void Open() {
    client_.reset();
    options_.observer = states_ = std::make_shared<StateRecorder>();
    auto client = Client::Open(options_);
    CHECK_MSG(client.ok(), client.status().ToString());
    client_ = *std::move(client);
  }
  Mirror& OpenMirror(const Policy& policy = Policy::FailStatic()) {
    options_.prefixes = {{"/a/", policy}};
    Open();
    return *client_->mirror("/a/");
  }
  std::string Save(const std::string& bytes) {
    std::ofstream(dir_ + "/file", std::ios::binary) << bytes;
    return dir_ + "/file";
  }
  absl::Status Get() { return client_->Get("/a/k").status(); }
  absl::Status GetStale() {
    return client_->Get("/a/k", ReadOptions::Bounded(absl::InfiniteDuration()).NoHedge()).status();
  }
  absl::Status Put() { return client_->Put("/w/k", "v").status(); }
  absl::Status AwaitNewWrite(const Mirror& mirror) {
    return mirror.WaitFor({.revision = store_.Put("/a/new", "v")}, kPatience);
  }
  int logins() const { return store_.calls("Authenticate"); }
  // Returns the member that has served the reads so far.
  int MemberInUse() const {
    return store_.calls("Range", 0) > 0 ? 0 : store_.calls("Range", 1) > 0 ? 1 : 2;
  }

  const std::string dir_ = NewScratchDir();
  testing::FakeClock clock_;
  FakeStore store_{{.members = 3, .clock = clock_.clock()}};
  ClientOptions options_{.endpoints = store_.endpoints(),
                         .handle_termination = false,
                         .clock = clock_.clock(),
                         .seed = 1,
                         .credentials = Credentials::Password("ann", "s3cret")};
  std::shared_ptr<StateRecorder> states_;
  std::unique_ptr<Client> client_;
};

// Tests of calls.

TEST_F(LoginTest, CallsShareOneLoginAndTheNextBringsTheTokenAlong) {
  Open();
  EXPECT_EQ(store_.calls(), 0);
  for (int round = 1; round <= 2; ++round) {
    constexpr int kCalls = 100;  // Far more than the retry budget.
    std::latch done(kCalls);
    for (int i = 0; i < kCalls; ++i) {
      client_->Get("/a/k", {}, [&done](const auto& read) {
        EXPECT_EQ(read.status(), absl::OkStatus());
        done.count_down();
      });
    }
    done.wait();
    EXPECT_EQ(logins(), round);
    EXPECT_EQ(store_.logins_with_token(), round - 1);
    store_.ExpireTokens();
  }
}

TEST_F(LoginTest, EachUnknownCallerErrorCostsOneLoginAndOneRetry) {
  options_.exactly_once = false;
  options_.retry.max_attempts = 1;
  Open();
  int expected = 1;
  for (const absl::Status& error :
       {BadToken(), absl::InvalidArgumentError("etcdserver: user name is empty"),
        absl::InvalidArgumentError("etcdserver: revision of auth store is old")}) {
    store_.faults().Fail({.method = "Put"}, error);
    EXPECT_EQ(client_->Put("/w/k", "v").value().attempts, 2);
    EXPECT_EQ(logins(), ++expected);
  }
}

TEST_F(LoginTest, AWriteKeepsItsRequestIdAcrossALogin) {
  Open();
  store_.faults().LoseAnswer({.method = "Put"});
  store_.faults().Fail({.method = "Put"}, BadToken());
  EXPECT_TRUE(client_->Put("/w/k", "v").value().deduplicated);
  EXPECT_EQ(store_.Scan("/w/").at(0).version, 1u);
}

TEST_F(LoginTest, ALaterRejectionLeavesAnUnknownOutcomeUnknown) {
  for (const absl::Status& refusal :
       {BadToken(), absl::PermissionDeniedError("etcdserver: permission denied"),
        absl::UnavailableError("holdfast: RIGHTS_TOO_OLD")}) {
    options_.retry.max_attempts = 3;
    Open();
    store_.faults().LoseAnswer({.method = "Put"});
    store_.faults().Fail({.method = "Put"}, refusal, kForever);
    const absl::Status put = Put();
    ASSERT_TRUE(MaybeCommitted(put)) << put;
    store_.faults().Clear();
    store_.RefuseEverybody();
    EXPECT_TRUE(MaybeCommitted(client_->Resolve(put).status()));
    store_.StopRefusing();
    EXPECT_TRUE(client_->Resolve(put).value().deduplicated);
  }
}

TEST_F(LoginTest, ADenialIsFinalAndCostsNoLogin) {
  Open();
  EXPECT_TRUE(IsErrorWithoutSecrets(client_->Put("/a/k", "2").status(), kPermissionDenied,
                                    "grant-permission"));
  EXPECT_TRUE(
      IsErrorWithoutSecrets(client_->Scan("/").status(), kPermissionDenied, "permission denied"));
  EXPECT_EQ(store_.calls("Put") + store_.calls("Range"), 2);
  EXPECT_EQ(logins(), 1);
}

TEST_F(LoginTest, ADenialFromStalePermissionsIsRetriedOnOtherMembers) {
  Open();
  store_.SetAge(absl::Minutes(1));
  store_.Permit("ann", "/a/", kNone);
  EXPECT_TRUE(IsErrorWithoutSecrets(GetStale(), kPermissionDenied, "permission denied"));
  EXPECT_EQ(store_.calls("Range"), 3);
}

TEST_F(LoginTest, AWrongPasswordIsTriedOnEveryMemberWithBackoff) {
  store_.SetUser("ann", "another");
  Open();
  EXPECT_TRUE(IsErrorWithoutSecrets(Put(), kUnauthenticated, "no effect"));
  for (int member = 0; member < 3; ++member) EXPECT_EQ(store_.calls("", member), 1);
  for (int second = 0; second < 600; ++second) {
    ASSERT_TRUE(IsErrorWithoutSecrets(Get(), kUnauthenticated, "name and password"));
    clock_.Advance(absl::Seconds(1));
  }
  EXPECT_GE(logins() / 3, 10);
  EXPECT_LE(logins() / 3, 40);
  EXPECT_TRUE(IsErrorWithoutSecrets(absl::UnknownError(client_->Dump() + client_->Metrics()),
                                    kUnknown, "authentication failed"));
  store_.SetUser("ann", "s3cret");
  clock_.Advance(absl::Seconds(60));
  EXPECT_EQ(Get(), absl::OkStatus());
}

TEST_F(LoginTest, AStoreThatRejectsItsOwnTokensGetsNoLoginForEachCall) {
  Open();
  store_.faults().Fail({.method = "Range"}, BadToken(), kForever);
  for (int i = 0; i < 20; ++i)
    ASSERT_TRUE(IsErrorWithoutSecrets(Get(), kUnauthenticated, "invalid auth token"));
  EXPECT_EQ(logins(), 2);
  // The first read was retried once, and then sent to the other two members.
  EXPECT_EQ(store_.calls("Range"), 23);
}

TEST_F(LoginTest, OneMemberThatRejectsEverybodyIsLeft) {
  Open();
  ASSERT_EQ(Get(), absl::OkStatus());
  store_.RefuseEverybody(MemberInUse());
  for (int i = 0; i < 20; ++i) ASSERT_EQ(Get(), absl::OkStatus());
}

TEST_F(LoginTest, AnySingleMemberServesALogin) {
  store_.LoseQuorum();
  for (int member = 0; member < 3; ++member) {
    store_.StopServing();
    store_.ResumeServing(member);
    Open();
    EXPECT_EQ(GetStale(), absl::OkStatus());
  }
}

TEST_F(LoginTest, AnOutageCausesNoLoginBackoff) {
  Open();
  store_.faults().Fail({}, absl::UnavailableError("Socket closed"), kForever);
  EXPECT_TRUE(IsErrorWithoutSecrets(Put(), kUnavailable, "no effect"));
  store_.faults().Clear();
  EXPECT_EQ(Put(), absl::OkStatus());
}

TEST_F(LoginTest, ACallThatAwaitsALoginKeepsItsDeadlineAndEndsWithTheClient) {
  Open();
  store_.Hang();
  EXPECT_TRUE(IsErrorWithoutSecrets(
      client_->Get("/a/k", ReadOptions().Deadline(absl::Milliseconds(20))).status(),
      kDeadlineExceeded, "login got no response"));
  absl::Status put;
  client_->Put("/w/k", "v", {kPatience}, [&put](const auto& done) { put = done.status(); });
  client_.reset();
  EXPECT_TRUE(IsErrorWithoutSecrets(put, kCancelled, "no effect"));
}

TEST_F(LoginTest, StalePermissionsMakeEvenASessionlessWriteFailOver) {
  options_.exactly_once = false;
  Open();
  for (const char* message :
       {"holdfast: RIGHTS_TOO_OLD: 5 h", "holdfast: this login is newer than this member's data"}) {
    store_.faults().Fail({.method = "Put"}, absl::UnavailableError(message));
  }
  EXPECT_EQ(Put(), absl::OkStatus());
  for (int member = 0; member < 3; ++member) EXPECT_EQ(store_.calls("Put", member), 1);
}

TEST_F(LoginTest, StaleReadsLeaveAMemberWithStalePermissions) {
  store_.LimitRights("ann", absl::Minutes(1));
  Open();
  ASSERT_EQ(GetStale(), absl::OkStatus());
  const int member = MemberInUse();
  store_.SetAge(absl::Hours(1), member);
  for (int i = 0; i < 20; ++i) ASSERT_EQ(GetStale(), absl::OkStatus());
  EXPECT_EQ(store_.calls("Range", member), 2);
  store_.SetAge(absl::Hours(1));
  EXPECT_TRUE(IsErrorWithoutSecrets(GetStale(), kUnavailable, "RIGHTS_TOO_OLD"));
}

TEST_F(LoginTest, WithoutCredentialsTheErrorAsksForThem) {
  options_.credentials = {};
  Open();
  EXPECT_TRUE(IsErrorWithoutSecrets(Put(), kUnauthenticated, "configure a user and password"));
  EXPECT_EQ(store_.calls(), 1);
}

TEST_F(LoginTest, AClientDeniedAsItsCertificateAfterAuthEnableLogsIn) {
  store_.DisableAuth();
  Open();
  ASSERT_EQ(Get(), absl::OkStatus());
  store_.EnableAuth();
  store_.faults().Fail({.method = "Range"},
                       absl::PermissionDeniedError("etcdserver: permission denied"));
  EXPECT_EQ(Get(), absl::OkStatus());
}

// Tests of password files and token files.

TEST_F(LoginTest, ANewPasswordInTheFileEndsTheBackoffAndAMissingFileIsHarmless) {
  options_.credentials = Credentials::PasswordFile("ann", Save("s3cret"));
  Open();
  ASSERT_EQ(Get(), absl::OkStatus());
  std::filesystem::remove(Save(""));
  store_.ExpireTokens();
  EXPECT_EQ(Get(), absl::OkStatus());
  store_.SetUser("ann", "s3cret two");
  EXPECT_TRUE(IsErrorWithoutSecrets(Get(), kUnauthenticated, "no such file"));
  Save("s3cret two");
  EXPECT_EQ(Get(), absl::OkStatus());
}

TEST_F(LoginTest, APasswordFixedDuringALoginAppliesToWaitingCalls) {
  options_.credentials = Credentials::PasswordFile("ann", Save("yesterday's"));
  Open();
  store_.Hang();
  auto get = std::async(std::launch::async, [this] { return Get(); });
  ASSERT_TRUE(store_.WaitForCalls("Authenticate", 1));
  Save("s3cret");
  store_.Unhang();
  EXPECT_EQ(get.get(), absl::OkStatus());
}

TEST_F(LoginTest, ATokenNeedsNoLoginAndItsFileRotates) {
  options_.credentials = Credentials::Token(store_.IssueToken("ann") + "\n");
  Open();
  EXPECT_EQ(Put(), absl::OkStatus());
  options_.credentials = Credentials::TokenFile(Save(store_.IssueToken("ann")));
  EXPECT_EQ(AwaitNewWrite(OpenMirror()), absl::OkStatus());
  store_.ExpireTokens();
  EXPECT_TRUE(IsErrorWithoutSecrets(Put(), kUnauthenticated, "a new one"));
  Save(store_.IssueToken("ann") + "\r\n");
  EXPECT_EQ(Put(), absl::OkStatus());
  EXPECT_EQ(logins(), 0);
}

TEST_F(LoginTest, PasswordFilesAreTrimmedAndBadOnesAreExplained) {
  using std::string_literals::operator""s;
  for (const char* bytes :
       {"s3cret\n", "s3cret\r\n", "s3cret\r", "\xEF\xBB\xBFs3cret", "\n s3cret\t\n\n"}) {
    options_.credentials = Credentials::PasswordFile("ann", Save(bytes));
    Open();
    EXPECT_EQ(Get(), absl::OkStatus());
  }
  for (const auto& [bytes, cause] :
       std::vector<std::pair<std::string, std::string>>{{"", "empty"},
                                                        {" \r\n", "empty"},
                                                        {"\xFF\xFEs\0e\0"s, "UTF-16"},
                                                        {"ann\ns3cret\n", "several lines"},
                                                        {"s3cret\xE4", "not UTF-8"},
                                                        {"s3cret\0"s, "zero byte"},
                                                        {std::string(5000, 'x'), "longer than"}}) {
    options_.credentials = Credentials::PasswordFile("ann", Save(bytes));
    EXPECT_TRUE(IsErrorWithoutSecrets(Client::Open(options_).status(), kInvalidArgument, cause));
  }
  options_.credentials = Credentials::TokenFile(dir_);
  EXPECT_TRUE(
      IsErrorWithoutSecrets(Client::Open(options_).status(), kInvalidArgument, "a directory"));
}

TEST(CredentialsInJson, MistakesAreNamed) {
  for (const auto& [fields, cause] : std::vector<std::pair<std::string, std::string>>{
           {"", "password is missing"},
           {R"("password": "s3cret")", "user is missing"},
           {R"("user": "a", "pasword": "s3cret")", "pasword is unknown"},
           {R"("user": "a", "password": "")", "password is empty"},
           {R"("user": "", "password": "s3cret")", "name is empty"},
           {R"("user": "a", "token": "s3cret")", "applies only with a password"},
           {R"("token": "s3cret", "token_file": "f")", "give only one"},
           {R"("token": "s3cret\u00e4")", "invalid in a token"},
           {R"("token_file": "")", "file is empty"},
           {R"("token_file": "f\r")", "Windows line ends"}}) {
    const auto options =
        internal::ParseClientConfig(R"({"endpoints": ["a:1"], "credentials": {)" + fields + "}}");
    EXPECT_TRUE(IsErrorWithoutSecrets(options.ok() ? options->Validate() : options.status(),
                                      kInvalidArgument, cause));
  }
}

// Tests of mirrors.

TEST_F(LoginTest, AReaderMirrorsAndReportsAlsoAfterItsTokenHasExpired) {
  const Mirror& mirror = OpenMirror(Policy::FailStatic().MaxBytes(100));
  ASSERT_TRUE(states_->Await(Link::kLive, kOk));
  EXPECT_EQ(Get(), absl::OkStatus());
  EXPECT_EQ(logins(), 1);
  store_.ExpireTokens();
  // A mirror reports a rejected update promptly.
  const uint64_t refused = store_.Put("/a/k", std::string(200, 'x'));
  EXPECT_TRUE(store_.WaitUntil(
      [&] {
        return store_.report("/a/").value_or(testing::PrefixReport()).refused_revision == refused;
      },
      kPatience));
  EXPECT_EQ(mirror.status().resumes, 0u);
}

TEST_F(LoginTest, AuthIsTurnedOnAndOffUnderARunningClient) {
  store_.DisableAuth();
  const Mirror& mirror = OpenMirror();
  EXPECT_EQ(Put(), absl::OkStatus());
  store_.EnableAuth();
  EXPECT_EQ(AwaitNewWrite(mirror), absl::OkStatus());
  EXPECT_EQ(Put(), absl::OkStatus());
  store_.DisableAuth();
  EXPECT_EQ(Put(), absl::OkStatus());
  EXPECT_EQ(AwaitNewWrite(mirror), absl::OkStatus());
  EXPECT_EQ(logins(), 2);
  EXPECT_EQ(mirror.status().loads, 1u);
}

TEST_F(LoginTest, DrillA8MirrorsServeOnThroughA401StormFromAllMembers) {
  const Mirror& mirror = OpenMirror();
  ASSERT_TRUE(states_->Await(Link::kLive, kOk));
  store_.RefuseEverybody();
  store_.Put("/a/k", "2");
  ASSERT_TRUE(states_->Await(Link::kStale, kUnauthenticated));
  constexpr int kMinutes = 37;
  for (int minute = 1; minute <= kMinutes; ++minute) {
    clock_.Advance(absl::Minutes(1));
    for (int i = 0; i < 10; ++i) {
      const auto read = client_->Scan("/a/", ReadOptions().OrStale(absl::Hours(1)));
      ASSERT_EQ(read.status(), absl::OkStatus());
      ASSERT_EQ(read->value.at(0).value, "1");
      ASSERT_GE(read->fresh.MaxAge(), absl::Minutes(minute));
    }
  }
  EXPECT_TRUE(
      IsErrorWithoutSecrets(mirror.status().denied, kUnauthenticated, "authentication failed"));
  EXPECT_TRUE(IsErrorWithoutSecrets(Put(), kUnauthenticated, "no effect"));
  EXPECT_LE(logins(), 1 + 3 * (kMinutes + 1));
  // Logins are still backing off, so it is the old token that works again.
  store_.StopRefusing();
  EXPECT_EQ(Put(), absl::OkStatus());
  EXPECT_EQ(AwaitNewWrite(mirror), absl::OkStatus());
  EXPECT_EQ(mirror.status().denied, absl::OkStatus());
}

TEST_F(LoginTest, AMirrorWhoseNewTokenIsRejectedDoesNotSpin) {
  OpenMirror();
  store_.faults().Fail({.method = "Load"}, BadToken(), kForever);
  ASSERT_TRUE(store_.WaitForWatches(1));
  store_.BreakWatches();
  ASSERT_TRUE(store_.WaitForCalls("Load", 6));
  EXPECT_EQ(logins(), 2);
}

TEST_F(LoginTest, ARestartUsesTheDiskCacheWhateverBlocksAccess) {
  const std::string file = Save("s3cret");
  options_.credentials = Credentials::PasswordFile("ann", file);
  OpenMirror();
  const auto restart = [this] { return OpenMirror().Scan("/a/").value().fresh.source(); };
  store_.StopServing();
  EXPECT_EQ(restart(), Source::kDisk);
  store_.Permit("ann", "/a/", kNone);
  store_.ResumeServing();
  EXPECT_EQ(restart(), Source::kDisk);
  EXPECT_TRUE(states_->Await(Link::kStale, kPermissionDenied));
  std::filesystem::remove(file);
  EXPECT_EQ(restart(), Source::kDisk);
  EXPECT_TRUE(states_->Await(Link::kStale, kUnauthenticated));
  store_.Permit("ann", "/a/", kRead);
  Save("s3cret");
  EXPECT_EQ(AwaitNewWrite(*client_->mirror("/a/")), absl::OkStatus());
}

TEST_F(LoginTest, AFileThatCannotBeReadMakesNoMirrorForget) {
  options_.endpoints.resize(1);
  const std::string file = Save("s3cret");
  options_.credentials = Credentials::PasswordFile("ann", file);
  OpenMirror();
  std::filesystem::remove(file);
  const Mirror& mirror = OpenMirror(Policy::FailStatic().ForgetWhenDenied(absl::Hours(1)));
  ASSERT_TRUE(states_->Await(Link::kStale, kUnauthenticated));
  for (int hour = 0; hour < 2; ++hour) {
    clock_.Advance(absl::Hours(1));
    ASSERT_TRUE(store_.WaitForCalls("Load", store_.calls("Load") + 2));
  }
  EXPECT_FALSE(mirror.status().forgotten);
}

TEST_F(LoginTest, ADeletedUserForgetsAndLiveValuesFallBackToTheirDefaults) {
  options_.endpoints.resize(1);
  const Mirror& mirror = OpenMirror(Policy::FailStatic()
                                        .ForgetWhenDenied(absl::Hours(1))
                                        .Defaults({{.key = "/a/k", .value = "0"}}));
  const auto live =
      client_->Open<std::string>("/a/k", [](std::string_view text) { return std::string(text); })
          .value();
  store_.DeleteUser("ann");
  ASSERT_TRUE(states_->Await(Link::kStale, kUnauthenticated));
  // The rejection of a watch carries no age, so the test waits until a load has been rejected too.
  ASSERT_TRUE(store_.WaitForCalls("Load", store_.calls("Load") + 2));
  EXPECT_EQ(**live, "1");
  clock_.Advance(absl::Hours(1));
  ASSERT_TRUE(states_->Await(Link::kExpired, kUnauthenticated));
  EXPECT_EQ(**live, "0");
  store_.DisableAuth();
  ASSERT_EQ(AwaitNewWrite(mirror), absl::OkStatus());
  EXPECT_EQ(*live.Get().value(), "1");
}

}  // namespace
}  // namespace holdfast
