// Tests accounts whose mirror grows stale, because the store is down or the mirror has rejected an
// update (Accounts U1, U2 and U4).
#include <string>
#include <utility>
#include <vector>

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
    EXPECT_EQ(who.status().ToString(),
              "FAILED_PRECONDITION: " + std::string(who.status().message()));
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

struct Losses : AccountsServiceTest {
  // Brings the number of users to 100.
  Losses() {
    PutMany("users/x", 69, ToJson(ann));
    AwaitRevision(PutMany("users/y", 30, ToJson(ann)));
  }

  uint64_t PutMany(const std::string& stem, int count, const std::string& value) {
    std::vector<std::pair<std::string, std::string>> records(count, {"/a/" + stem, value});
    for (int i = 0; i < count; ++i) records[i].first += std::to_string(i);
    return store.Put(records);
  }

  void AwaitRejection(uint64_t revision) {
    const Mirror* mirror = client->mirror("/a/");
    ASSERT_TRUE(store.WaitUntil([&] { return mirror->status().refused_revision >= revision; },
                                kAccountsWaitMax));
  }

  // Replaces the store by one that lacks the keys under `lost`.
  void ReplaceStoreWithout(const std::string& lost) {
    store.StopServing();
    const uint64_t revision = store.DeletePrefix(lost);
    store.NewIncarnation();
    store.ResumeServing();
    AwaitRejection(revision);
  }
};

TEST_F(Losses, AMirrorTakesWhatItsOwnStoreHasTakenUnderAnyPolicy) {
  for (const Policy& policy :
       {Policy::FailClosedAfter(absl::Hours(24)), Policy::Latest(), Policy::FailStatic()}) {
    Start(policy);
    AwaitRevision(PutMany("users/z", 1000, ToJson(ann)));
    EXPECT_TRUE(Login("z1").ok());
    AwaitRevision(store.DeletePrefix("/a/users/z"));
    EXPECT_TRUE(FailsWith(Login("z1"), "no such user"));
  }
  AwaitRevision(PutMany("users/x", 69, "{"));
  EXPECT_TRUE(FailsWith(Login("x1"), "not valid JSON", Code::kDataLoss));
  AwaitRevision(store.DeletePrefix("/a-signing/"), "/a-signing/");
  EXPECT_TRUE(FailsWith(accounts->IssueSession(Login().value(), absl::Hours(1)), "accounts signer",
                        Code::kFailedPrecondition));
  AwaitRevision(store.DeletePrefix("/a/"));
  EXPECT_TRUE(FailsWith(Login(), "no such user"));
}

TEST_F(Losses, AReplacedStoreThatLacksManyUsersIsRejectedUntilItIsAccepted) {
  ReplaceStoreWithout("/a/users/x");
  EXPECT_TRUE(IsAccountsError(client->mirror("/a/")->status().refused_why,
                              Code::kFailedPrecondition, "`holdfastctl accept /a/`"));
  EXPECT_TRUE(Login("x1").ok());
  const uint64_t last = store.Put("/a/users/new", ToJson(ann));
  AwaitRejection(last);
  EXPECT_TRUE(FailsWith(Login("new"), "may be newer", Code::kUnavailable));
  store.Accept("/a/");
  AwaitRevision(last);
  EXPECT_TRUE(FailsWith(Login("x1"), "no such user"));
  EXPECT_TRUE(Login("new").ok());
}

TEST_F(Losses, RevocationsInARejectedStoreTakeEffect) {
  const std::string session = IssueToken(Login("x2"));
  ReplaceStoreWithout("/a/users/x");
  store.Delete("/a/keys/" + key.id);
  store.Delete("/a/signers/" + signer.id);
  store.DeletePrefix("/a/users/y1");
  store.Put("/a/users/y2", R"({"disabled": "true"})");
  store.Put(RemovalPath("/a/", "/a/users/x1"), "");
  ann.scopes = {"read", "more"};
  store.Put("/a/users/y3", ToJson(ann));
  ann.disabled = true;
  AwaitRejection(store.Put("/a/users/y4", ToJson(ann)));
  EXPECT_TRUE(FailsWith(accounts->CheckApiKey(key.text), "API key was removed"));
  EXPECT_TRUE(FailsWith(accounts->CheckSession(session), "signer was removed"));
  for (const char* name : {"x1", "y1", "y15"}) EXPECT_TRUE(FailsWith(Login(name), "was removed"));
  EXPECT_TRUE(FailsWith(Login("y2"), "invalid", Code::kDataLoss));
  EXPECT_EQ(Login("y3").value().scopes, (Scopes{"admin", "read"}));
  EXPECT_TRUE(FailsWith(Login("y4"), "disabled"));
  EXPECT_TRUE(Login("x2").ok());
}

TEST_F(Losses, WhatASecondReplacedStoreLacksIsNotRevoked) {
  ReplaceStoreWithout("/a/users/x");
  AwaitRejection(store.Delete("/a/users/y1"));
  ReplaceStoreWithout("/a/users/");
  EXPECT_TRUE(Login("y2").ok());
  EXPECT_TRUE(FailsWith(Login("y1"), "was removed"));
}

TEST_F(Losses, AnUpdateThatAValidatorRejectsGrantsNothingButStillRevokes) {
  Start(Policy::Latest().Validate([](const MirrorSnapshot&, const MirrorSnapshot& after) {
    return after.Find("/a/typo").has_value() ? absl::InvalidArgumentError("typo")
                                             : absl::OkStatus();
  }));
  store.Put("/a/typo", "");
  store.Put("/a/users/new", ToJson(ann));
  store.DeletePrefix("/a/users/x");
  ann.disabled = true;
  AwaitRejection(store.Put("/a/users/ann", ToJson(ann)));
  EXPECT_TRUE(FailsWith(Login(), "disabled"));
  EXPECT_TRUE(FailsWith(accounts->CheckApiKey(key.text), "disabled"));
  EXPECT_TRUE(FailsWith(Login("x1"), "was removed"));
  EXPECT_TRUE(FailsWith(Login("new"), "may be newer", Code::kUnavailable));
  EXPECT_TRUE(Login("y1").ok());
  AwaitRevision(store.Delete("/a/typo"));
  EXPECT_TRUE(Login("new").ok());
}

TEST_F(Losses, AFullSyncThatIsTooLargeToExamineAdmitsNobody) {
  Start(Policy::Latest().MaxBytes(100'000));
  store.StopServing();
  store.Delete("/a/users/x1");
  const uint64_t last = PutMany("users/z", 2000, ToJson(ann));
  store.Compact();
  store.ResumeServing();
  AwaitRejection(last);
  EXPECT_TRUE(FailsWith(Login("x1"), "has not accepted", Code::kUnavailable));
  AwaitRevision(store.DeletePrefix("/a/users/z"));
  EXPECT_TRUE(Login("x2").ok());
}

}  // namespace
}  // namespace holdfast::accounts
