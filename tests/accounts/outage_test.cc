// Tests accounts whose mirror grows stale, because the store is down or the mirror has rejected an
// update (Accounts U1, U2 and U4).
#include <utility>

#include "client/mirror/approval_tracker.h"
#include "tests/accounts/service.h"

namespace holdfast::accounts {
namespace {

using Outage = AccountsServiceTest;

TEST_F(Outage, LoginsWorkWithoutFreshScopesUntilTheAgeLimit) {
  ann.scopes.emplace_back("admin");  // A scope that is in both lists counts as a fresh scope.
  Put("users/ann", ann);
  const std::string before = IssueToken(Login());
  store.StopServing();
  clock.Advance(absl::Seconds(30));
  EXPECT_TRUE(Login().value().Has("admin"));
  clock.Advance(absl::Minutes(1));
  for (const auto& who : {Login(), accounts->CheckSession(before)}) {
    EXPECT_EQ(who.value().scopes, (Scopes{"read", "write"}));
    EXPECT_EQ(who.value().withheld_scopes, Scopes{"admin"});
  }
  const std::string during = IssueToken(Login(), absl::Hours(48));
  EXPECT_TRUE(FailsWith(Login("bob"), "may be newer", Code::kUnavailable));
  EXPECT_TRUE(FailsWith(accounts->CheckApiKey("x" + key.text), "may be newer", Code::kUnavailable));
  EXPECT_TRUE(FailsWith(accounts->CheckPassword("ann", "x"), "up to 1m3"));
  clock.Advance(absl::Hours(24));
  for (const auto& who :
       {Login(), accounts->CheckApiKey(key.text), accounts->CheckSession(during)}) {
    EXPECT_TRUE(FailsWith(who, "policy", Code::kFailedPrecondition));
  }
  store.ResumeServing();
  Start();
  EXPECT_FALSE(accounts->CheckSession(during).value().Has("admin"));
}

TEST_F(Outage, FreshScopesEndWithoutReducedAfterToo) {
  Start(Policy::FailStatic());
  store.StopServing();
  clock.Advance(absl::Minutes(4));
  EXPECT_TRUE(Login().value().Has("admin"));
  clock.Advance(absl::Minutes(2));
  EXPECT_FALSE(Login().value().Has("admin"));
}

TEST_F(Outage, ASignerThatAStaleMirrorLacksMayBeNew) {
  const std::string token = IssueToken(Login());
  AwaitRevision(store.Delete("/a/signers/" + signer.id));
  store.StopServing();
  clock.Advance(absl::Minutes(1));
  EXPECT_TRUE(FailsWith(accounts->CheckSession(token), "may be newer", Code::kUnavailable));
}

TEST_F(Outage, AWipeOfFewUsersOrOfThePrivateKeysIsRejected) {
  Put("users/bob", ann);
  for (const char* lost : {"/a/users/", "/a/", "/a-signing/"}) {
    const uint64_t revision = store.DeletePrefix(lost);
    ASSERT_TRUE(
        store.WaitUntil([&] { return client->mirror(lost)->status().refused_revision == revision; },
                        kAccountsWaitMax));
    EXPECT_TRUE(accounts->CheckSession(IssueToken(Login())).ok());
  }
  clock.Advance(absl::Hours(25));
  EXPECT_TRUE(FailsWith(Login(), "accounts approve", Code::kFailedPrecondition));
  EXPECT_TRUE(BestAvailable(Login().status()).has_value());
}

struct Losses : AccountsServiceTest {
  // Brings the number of users to 100 in two large steps. The guard never rejects growth.
  Losses() {
    AwaitRevision(PutMany("users/x", 69, ToJson(ann)));
    AwaitRevision(PutMany("users/y", 30, ToJson(ann)));
  }

  uint64_t PutMany(const std::string& stem, int count, const std::string& value) {
    std::vector<std::pair<std::string, std::string>> records(count, {"/a/" + stem, value});
    for (int i = 0; i < count; ++i) records[i].first += std::to_string(i);
    return store.Put(records);
  }

  void ExpectUpdateRejected(uint64_t revision, std::string_view why) {
    const Mirror* mirror = client->mirror("/a/");
    ASSERT_TRUE(store.WaitUntil([&] { return mirror->status().refused_revision == revision; },
                                kAccountsWaitMax));
    EXPECT_TRUE(IsAccountsError(mirror->status().refused_why, Code::kFailedPrecondition, why));
  }
};

TEST_F(Losses, LosingOverThirtyPercentNeedsAMatchingApproval) {
  Put("approved", Approval{.at = 2});  // Left from an earlier occasion.
  AwaitRevision(store.DeletePrefix("/a/users/y"));
  ExpectUpdateRejected(store.DeletePrefix("/a/users/x"), "accounts approve");
  EXPECT_TRUE(Login("x1").ok());
  ExpectUpdateRejected(store.Put("/a/approved", ToJson(Approval{.users = 70, .at = 3})),
                       "69 records");
  // An older approval, as a backup would bring it back.
  ExpectUpdateRejected(store.Put("/a/approved", ToJson(Approval{.at = 1})), "69 records");
  Put("approved", Approval{.users = 1, .at = 3});
  EXPECT_TRUE(FailsWith(Login("x1"), "no such user"));
}

TEST_F(Losses, ARejectedUpdateGrantsNothingButStillRevokes) {
  ExpectUpdateRejected(PutMany("users/x", 31, "{"), "invalid JSON");
  store.Put("/a/users/new", ToJson(ann));
  ann.scopes = {"read", "more"};
  store.Put("/a/users/y1", ToJson(ann));
  ann.disabled = true;
  const uint64_t last = store.Put("/a/users/ann", ToJson(ann));
  ExpectUpdateRejected(last, "31 records");
  EXPECT_TRUE(FailsWith(Login(), "disabled"));
  EXPECT_TRUE(FailsWith(accounts->CheckApiKey(key.text), "disabled"));
  EXPECT_TRUE(FailsWith(Login("new"), "may be newer", Code::kUnavailable));
  clock.Advance(absl::Minutes(2));
  const int marks = store.marks();
  ASSERT_TRUE(store.WaitUntil([&] { return store.marks() > marks + 2; }, kAccountsWaitMax));
  EXPECT_GE(Login("x1").value().fresh.MaxAge(), absl::Minutes(2));
  EXPECT_EQ(Login("y1").value().scopes, Scopes{"read"});
  client->mirror("/a/")->MarkAccepted(last);
  AwaitRevision(last);
  EXPECT_TRUE(Login("new").ok());
}

TEST_F(Losses, LaterRevocationsApplyButASecondMassDeletionDoesNot) {
  const std::string session = IssueToken(Login("x1"));
  ExpectUpdateRejected(store.DeletePrefix("/a/users/x"), "were deleted");
  store.Delete("/a/keys/" + key.id);
  store.Delete("/a/signers/" + signer.id);
  store.Put("/a/users/y2", R"({"disabled": "true"})");
  ExpectUpdateRejected(store.Delete("/a/users/y1"), "were deleted");
  ExpectUpdateRejected(store.DeletePrefix("/a/users/y"), "were deleted");
  EXPECT_TRUE(FailsWith(accounts->CheckApiKey(key.text), "API key was removed"));
  EXPECT_TRUE(FailsWith(accounts->CheckSession(session), "signer was removed"));
  for (const char* name : {"y1", "y2"}) EXPECT_TRUE(FailsWith(Login(name), "removed"));
  for (const char* name : {"x1", "y3"}) EXPECT_TRUE(Login(name).ok());
}

TEST_F(Losses, ADeletionOfSeveralUsersAppliesThoughItArrivesWithAMassDeletion) {
  store.StopServing();
  store.DeletePrefix("/a/users/x1");
  store.DeletePrefix("/a/users/x");
  const uint64_t last = store.DeletePrefix("/a/users/y3");
  store.ResumeServing();
  ExpectUpdateRejected(last, "were deleted");
  for (const char* name : {"x1", "x15", "y3"}) EXPECT_TRUE(FailsWith(Login(name), "was removed"));
  for (const char* name : {"x2", "y2"}) EXPECT_TRUE(Login(name).ok());
}

TEST_F(Losses, SmallDeletionsApplyThoughTheirSumIsRejected) {
  store.StopServing();
  uint64_t last = 0;
  for (int i = 0; i < 40; ++i) last = store.Delete("/a/users/x" + std::to_string(i));
  store.ResumeServing();
  ExpectUpdateRejected(last, "40 records");
  for (const char* name : {"x0", "x39"}) EXPECT_TRUE(FailsWith(Login(name), "was removed"));
  EXPECT_TRUE(Login("x40").ok());
}

TEST_F(Losses, ALargeRevocationAppliesThoughAMassDeletionHidesIt) {
  store.StopServing();
  ann.disabled = true;
  PutMany("users/x", 69, ToJson(ann));
  store.DeletePrefix("/a/users/x");
  const uint64_t last = store.DeletePrefix("/a/users/y");
  store.ResumeServing();
  ExpectUpdateRejected(last, "were deleted");
  EXPECT_TRUE(FailsWith(Login("x1"), "was removed"));
  EXPECT_TRUE(Login("y1").ok());
}

TEST_F(Losses, ARevocationAppliesThoughItsEventHasOverflowedTheLog) {
  store.StopServing();
  ann.disabled = true;
  store.Put("/a/users/x1", ToJson(ann));
  const std::string long_name(1000, 'n');
  PutMany("other/" + long_name, static_cast<int>(internal::kChangeLogBytesMax / 1000), "");
  const uint64_t last = store.DeletePrefix("/a/users/x");
  store.ResumeServing();
  ExpectUpdateRejected(last, "were deleted");
  EXPECT_FALSE(Login("x1").ok());
  EXPECT_TRUE(Login("y1").ok());
}

TEST_F(Losses, AnyNumberOfLaterRevocationsApply) {
  constexpr int kRevoked = 5000;
  AwaitRevision(PutMany("users/z", kRevoked, ToJson(ann)));
  AwaitRevision(PutMany("keys/k", 10, ToJson(key.record)));
  ExpectUpdateRejected(store.DeletePrefix("/a/keys/"), "were deleted");
  ann.disabled = true;
  ExpectUpdateRejected(PutMany("users/z", kRevoked, ToJson(ann)), "were deleted");
  ExpectUpdateRejected(store.Delete("/a/users/y1"), "were deleted");
  EXPECT_TRUE(FailsWith(Login("y1"), "was removed"));
}

TEST_F(Losses, AFullSyncAdmitsNoUserWhoMayHaveBeenRevokedBeforeTheLoss) {
  store.StopServing();
  ann.disabled = true;
  store.Put("/a/users/x1", ToJson(ann));
  const uint64_t loss = store.DeletePrefix("/a/users/x");
  store.Compact();
  store.ResumeServing();
  ExpectUpdateRejected(loss, "were deleted");
  EXPECT_TRUE(FailsWith(Login("x1"), "was removed"));
  EXPECT_TRUE(Login("y1").ok());
  ann.disabled = false;
  AwaitRevision(PutMany("users/x", 69, ToJson(ann)));
  EXPECT_TRUE(Login("x2").ok());
}

TEST_F(Losses, AFullSyncOfAReplacedStoreKeepsTheUsers) {
  store.StopServing();
  store.DeletePrefix("/a/users/x");
  store.NewIncarnation();
  store.ResumeServing();
  ASSERT_TRUE(store.WaitUntil([&] { return client->mirror("/a/")->status().refused_revision != 0; },
                              kAccountsWaitMax));
  EXPECT_TRUE(Login("x1").ok());
}

TEST_F(Losses, AcceptingALossDoesNotCoverALaterOne) {
  ExpectUpdateRejected(store.DeletePrefix("/a/users/x"), "`holdfastctl accept /a/`");
  const uint64_t second = store.DeletePrefix("/a/users/y1");
  store.Accept("/a/users/x");
  // The second deletion is compared with the users that are left. Out of the original 100, its 11
  // users would pass the guard.
  ASSERT_TRUE(store.WaitUntil(
      [&] {
        return IsAccountsError(client->mirror("/a/")->status().refused_why,
                               Code::kFailedPrecondition, "11 records");
      },
      kAccountsWaitMax));
  EXPECT_TRUE(Login("x1").ok());
  store.Accept("/");
  AwaitRevision(second);
  EXPECT_TRUE(FailsWith(Login("x1"), "no such user"));
}

TEST_F(Losses, AcceptCoversInvalidRecordsAndAWipe) {
  const uint64_t damaged = PutMany("users/x", 69, "{");
  ExpectUpdateRejected(damaged, "invalid JSON");
  store.Accept("/a/");
  AwaitRevision(damaged);
  store.DeletePrefix("/a/");
  const uint64_t wiped = store.DeletePrefix("/a-signing/");
  store.Accept("/a");
  AwaitRevision(wiped);
  AwaitRevision(wiped, "/a-signing/");
}

TEST_F(Losses, LostApiKeysCountUnlessTheirUserIsRemovedToo) {
  AwaitRevision(PutMany("keys/k", 200, ToJson(key.record)));
  ExpectUpdateRejected(store.DeletePrefix("/a/keys/"), "201 records");
  EXPECT_TRUE(accounts->CheckApiKey(key.text).ok());
  AwaitRevision(store.Delete("/a/users/ann"));
}

}  // namespace
}  // namespace holdfast::accounts
