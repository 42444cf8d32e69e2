// Tests the writes of Accounts, and the service's own fields (Accounts U12 and U13).
#include <functional>
#include <thread>

#include <fmt/format.h>

#include "tests/accounts/service.h"

namespace holdfast::accounts {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using ::testing::Pair;

struct AccountWrites : AccountsServiceTest {
  // Runs `work` on that many threads at once, and passes each its number.
  static void Race(int threads, const std::function<void(int)>& work) {
    std::vector<std::jthread> running;
    running.reserve(threads);
    for (int i = 0; i < threads; ++i) running.emplace_back(work, i);
  }

  const AccountWriteOptions cheap = {.deadline = kAccountsWaitMax, .cost = 4};
};

TEST_F(AccountWrites, ANewUserLogsInAtOnceWithItsScopesAndFields) {
  const uint64_t before = store.revision();
  ASSERT_EQ(accounts->AddUser("bob", kPassword,
                              {.scopes = {"read"},
                               .fresh_scopes = {"admin"},
                               .fields = {{"email", "\"zoë\"\n@example.com"}, {"empty", ""}}},
                              cheap),
            absl::OkStatus());
  EXPECT_EQ(store.revision(), before + 1);
  const CreatedApiKey created = accounts->CreateApiKey("bob").value();
  EXPECT_THAT(Login("bob").value().scopes, ElementsAre("admin", "read"));
  EXPECT_THAT(accounts->CheckApiKey(created.text).value().scopes, ElementsAre("read"));
  for (const auto& who : {Login("bob"), accounts->CheckApiKey(created.text),
                          accounts->CheckSession(IssueToken(Login("bob")))}) {
    EXPECT_THAT(who.value().fields,
                ElementsAre(Pair("email", "\"zoë\"\n@example.com"), Pair("empty", "")));
  }
  // A reader of 1.0.0 rejects a user's record with any other field.
  EXPECT_THAT(store.Get("/a/users/bob").value_or(Entry()).value,
              ::testing::MatchesRegex(
                  R"(\{"fresh_scopes":\["admin"],"hash":"[^"]*","id":"\w*","scopes":\["read"]})"));
}

TEST_F(AccountWrites, OfSeveralSignUpsWithOneNameOneWins) {
  std::vector<absl::Status> results(8);
  Race(8, [&](int i) { results[i] = accounts->AddUser("bob", fmt::to_string(i), {}, cheap); });
  EXPECT_EQ(std::ranges::count(results, absl::OkStatus()), 1);
  for (int i = 0; i < 8; ++i) {
    EXPECT_TRUE(results[i].ok() || absl::IsAlreadyExists(results[i])) << results[i];
    EXPECT_EQ(accounts->CheckPassword("bob", fmt::to_string(i)).ok(), results[i].ok());
  }
}

TEST_F(AccountWrites, AWriteWhoseResponseIsLostTakesEffectOnce) {
  store.faults().LoseAnswer({.method = "Txn"});
  EXPECT_EQ(accounts->AddUser("bob", kPassword, {}, cheap), absl::OkStatus());
  EXPECT_EQ(store.deduplicated(), 1);
}

TEST_F(AccountWrites, APasswordChangeNeedsTheOldOneAndEndsTheSessions) {
  const std::string token = IssueToken(Login());
  const int calls = store.calls("Range") + store.calls("Txn");
  EXPECT_TRUE(IsAccountsError(accounts->ChangePassword("ann", "guess", "new", cheap),
                              Code::kUnauthenticated, "wrong"));
  EXPECT_EQ(store.calls("Range") + store.calls("Txn"), calls);
  ASSERT_EQ(accounts->ChangePassword("ann", kPassword, "new", cheap), absl::OkStatus());
  EXPECT_TRUE(FailsWith(Login(), "wrong"));
  EXPECT_TRUE(FailsWith(accounts->CheckSession(token), "revoked"));
  EXPECT_TRUE(accounts->CheckPassword("ann", "new").ok());
  EXPECT_TRUE(accounts->CheckApiKey(key.text).ok());
}

TEST_F(AccountWrites, APasswordChangeSeesWhatItsMirrorHasMissed) {
  store.PauseWatch();
  User other = ann;
  other.disabled = true;
  store.Put("/a/users/ann", ToJson(other));
  EXPECT_TRUE(IsAccountsError(accounts->ChangePassword("ann", kPassword, "new", cheap),
                              Code::kUnauthenticated, "disabled"));
  other = ann;
  other.hash = HashPassword("reset", 4).value();
  const uint64_t last = store.Put("/a/users/ann", ToJson(other));
  EXPECT_TRUE(IsAccountsError(accounts->ChangePassword("ann", kPassword, "new", cheap),
                              Code::kUnauthenticated, "changed"));
  EXPECT_EQ(store.revision(), last);
}

TEST_F(AccountWrites, ConcurrentChangesKeepEachOther) {
  Race(12, [&](int i) {
    EXPECT_EQ(i == 5       ? accounts->DisableUser("ann", cheap)
              : i % 2 == 1 ? accounts->ResetPassword("ann", kPassword, cheap)
                           : accounts->SetFields("ann", {{fmt::to_string(i), "x"}}, cheap),
              absl::OkStatus());
  });
  EXPECT_TRUE(FailsWith(Login(), "disabled"));
  ASSERT_EQ(accounts->EnableUser("ann"), absl::OkStatus());
  EXPECT_EQ(Login().value().fields.size(), 6U);
}

TEST_F(AccountWrites, ScopesAndFieldsChangeOnlyWhereTheyAreNamed) {
  const std::string token = IssueToken(Login());
  ASSERT_EQ(accounts->SetScopes("ann", {.scopes = Scopes{"write"}}), absl::OkStatus());
  ASSERT_EQ(accounts->SetFields("ann", {{"plan", "free"}, {"team", "a"}}), absl::OkStatus());
  ASSERT_EQ(accounts->SetFields("ann", {{"plan", std::nullopt}, {"x", "1"}}), absl::OkStatus());
  const Identity who = accounts->CheckSession(token).value();
  EXPECT_THAT(who.scopes, ElementsAre("admin", "write"));
  EXPECT_THAT(who.fields, ElementsAre(Pair("team", "a"), Pair("x", "1")));
  ASSERT_EQ(accounts->EndSessions("ann"), absl::OkStatus());
  EXPECT_TRUE(FailsWith(accounts->CheckSession(token), "revoked"));
}

TEST_F(AccountWrites, OnlyItsUserRemovesAnApiKey) {
  ASSERT_EQ(accounts->AddUser("bob", "", {.no_password = true}), absl::OkStatus());
  const auto created = accounts->CreateApiKey("ann", {Scopes{"admin"}, absl::Hours(1)}).value();
  EXPECT_EQ(absl::ToUnixSeconds(accounts->CheckApiKey(created.text).value().expires),
            UnixSecondsIn(absl::Hours(1)));
  EXPECT_TRUE(
      IsAccountsError(accounts->RemoveApiKey("bob", created.id), Code::kNotFound, "no API"));
  EXPECT_EQ(accounts->RemoveApiKey("ann", created.text), absl::OkStatus());
  EXPECT_TRUE(FailsWith(accounts->CheckApiKey(created.text), "no such API key"));
}

TEST_F(AccountWrites, ARemovalTakesAllOfItsUserAndNothingElse) {
  ASSERT_EQ(accounts->SetFields("ann", {{"plan", "gold"}}), absl::OkStatus());
  ASSERT_EQ(accounts->AddUser("anna", "", {.no_password = true}), absl::OkStatus());
  const auto others = accounts->CreateApiKey("anna").value();
  store.Put("/a/keys/escaped", R"({"user": "\u0061nn", "sha256": ")" + key.record.sha256 + "\"}");
  const uint64_t before = store.revision();
  ASSERT_EQ(accounts->RemoveUser("ann"), absl::OkStatus());
  EXPECT_EQ(store.revision(), before + 1);
  EXPECT_EQ(store.Scan("/a/keys/").size(), 1U);
  EXPECT_THAT(store.Scan("/a/fields/"), IsEmpty());
  EXPECT_TRUE(accounts->CheckApiKey(others.text).ok());
}

TEST_F(AccountWrites, ANewUserDoesNotInheritTheFieldsOfItsName) {
  ASSERT_EQ(accounts->SetFields("ann", {{"plan", "gold"}}), absl::OkStatus());
  store.Delete("/a/users/ann");
  ASSERT_EQ(accounts->AddUser("ann", kPassword, {}, cheap), absl::OkStatus());
  EXPECT_THAT(Login().value().fields, IsEmpty());
  ASSERT_EQ(accounts->SetFields("ann", {{"team", "a"}}), absl::OkStatus());
  EXPECT_THAT(Login().value().fields, ElementsAre(Pair("team", "a")));
  AwaitRevision(store.Put("/a/fields/ann", R"({"user_fields": {"team": 1}})"));
  EXPECT_TRUE(FailsWith(Login(), "only strings", Code::kDataLoss));
}

TEST_F(AccountWrites, ARejectedChangeOfFieldsIsNeverHidden) {
  ASSERT_EQ(accounts->SetFields("ann", {{"plan", "gold"}}), absl::OkStatus());
  Start(Policy::FailClosedAfter(absl::Hours(1))
            .Validate([](const MirrorSnapshot&, const MirrorSnapshot& after) {
              return after.Find("/a/bad") ? absl::InvalidArgumentError("no") : absl::OkStatus();
            }));
  store.Put("/a/bad", "");
  ASSERT_EQ(accounts->SetFields("ann", {{"plan", "free"}}), absl::OkStatus());
  const uint64_t last = store.revision();
  ASSERT_TRUE(store.WaitUntil(
      [&] {
        return store.report("/a/").value_or(testing::PrefixReport()).refused_revision >= last;
      },
      kAccountsWaitMax));
  EXPECT_TRUE(FailsWith(Login(), "fields have changed", Code::kUnavailable));
  EXPECT_TRUE(FailsWith(client->mirror("/a/")->Get("/a/fields/ann"), "has changed",
                        Code::kFailedPrecondition));
}

TEST_F(AccountWrites, BadInputWritesNothing) {
  const uint64_t before = store.revision();
  const auto add = [&](std::string_view name, std::string_view password, const UserOptions& user) {
    return accounts->AddUser(name, password, user, cheap);
  };
  const std::vector<std::pair<absl::Status, std::string_view>> results = {
      {add("", "x", {}), "name"},
      {add("bob\n", "x", {}), "name"},
      {add("bob", "", {}), "empty"},
      {add("bob", std::string(73, 'x'), {}), "72"},
      {add("bob", "x", {.no_password = true}), "either"},
      {add("bob", "x", {.scopes = {"a b"}}), "scope"},
      {add("bob", "x", {.fields = {{"a b", ""}}}), "invalid name"},
      {add("bob", "x", {.fields = {{"a", "\xff"}}}), "UTF-8"},
      {add("bob", "x", {.fields = {{"a", std::string(kFieldBytesMax, 'x')}}}), "limits"},
      {add("bob", "x", {.note = "\xff"}), "UTF-8"},
      {accounts->ResetPassword("ann", ""), "empty"},
      {accounts->SetScopes("ann", {}), "give"},
      {accounts->SetFields("ann", {{"a", std::string(1, '\0')}}), "zero byte"},
      {accounts->CreateApiKey("ann", {.life = absl::ZeroDuration()}).status(), "lifetime"}};
  for (const auto& [status, why] : results)
    EXPECT_TRUE(IsAccountsError(status, Code::kInvalidArgument, why));
  EXPECT_TRUE(FailsWith(accounts->CreateApiKey("ann", {Scopes{"root"}}), "root",
                        Code::kFailedPrecondition));
  EXPECT_TRUE(IsAccountsError(accounts->DisableUser("bob"), Code::kNotFound, "bob"));
  EXPECT_EQ(store.revision(), before);
}

TEST_F(AccountWrites, TheLargestFieldsFitTheirRecord) {
  const std::string value(kFieldBytesMax - 1, '"');
  ASSERT_EQ(accounts->SetFields("ann", {{"a", value}}), absl::OkStatus());
  EXPECT_THAT(Login().value().fields, ElementsAre(Pair("a", value)));
}

// The mirrors' own probes come once a second, so they are far fewer than the budget.
TEST_F(AccountWrites, ARefusalAsksTheClusterOnlyIfNewerRecordsCouldEndIt) {
  constexpr int kRefusals = 12;
  const auto probes_for = [&](const std::string& credential) {
    const int before = store.marks();
    for (int i = 0; i < kRefusals; ++i) EXPECT_FALSE(accounts->CheckApiKey(credential).ok());
    return store.marks() - before;
  };
  const std::string unknown = "none." + std::string(22, 'x');
  const auto expired = accounts->CreateApiKey("ann", {.life = absl::Minutes(1)}).value();
  ShiftWallClock(absl::Hours(1));
  EXPECT_LT(probes_for(expired.text), kRefusals);
  EXPECT_LT(probes_for("malformed"), kRefusals);
  store.LoseQuorum();
  clock.Advance(absl::Minutes(1));
  EXPECT_LT(probes_for(key.id + unknown.substr(unknown.find('.'))), kRefusals);
  store.RestoreQuorum();
  ASSERT_EQ(client->mirror("/a/")->WaitFresh(kFreshWithin, kAccountsWaitMax), absl::OkStatus());
  EXPECT_GE(probes_for(unknown), kRefusals);
}

TEST_F(AccountWrites, WithoutAQuorumEachFailsAndChecksGoOn) {
  store.LoseQuorum();
  const AccountWriteOptions brief = {.deadline = absl::Milliseconds(100), .cost = 4};
  for (const absl::Status& status :
       {accounts->AddUser("bob", "x", {}, brief), accounts->DisableUser("ann", brief),
        accounts->ChangePassword("ann", kPassword, "new", brief),
        accounts->RemoveUser("ann", brief), accounts->CreateApiKey("ann", {}, brief).status()}) {
    EXPECT_TRUE(absl::IsUnavailable(status) || absl::IsDeadlineExceeded(status)) << status;
  }
  EXPECT_TRUE(Login().ok());
}

}  // namespace
}  // namespace holdfast::accounts
