// Tests that a rollback gives no access back, and that mistakes stay repairable (Changes H13).
#include <string>
#include <vector>

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/server/changes/change_world.h"

namespace holdfast::server {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

// The accounts are not under a well-known prefix, and no client reports them.
class RolledBackAccess : public ::testing::Test, protected testing::ChangeWorld {
 protected:
  using ChangeWorld::Run;
  static constexpr char kAnn[] = "/shop/users/ann";
  static constexpr char kAnnRemoved[] = "/shop/removed/users/ann";
  static constexpr char kEnabled[] = R"({"id":"1","hash":"first","scopes":["read"]})";
  static constexpr char kDisabled[] =
      R"({"id":"1","hash":"first","scopes":["read"],"disabled":true})";

  static std::vector<std::string> KeysIn(const v1::KeyList& list) {
    std::vector<std::string> keys;
    for (const v1::KeyList::Key& one : list.keys()) keys.push_back(one.key());
    return keys;
  }
  v1::RestoreResponse RollBack(int64_t to, const std::string& options = "") {
    return Restore(fmt::format("to {{ revision: {} }} {}", to, options)).value();
  }
  std::string ValueOf(const std::string& key) const {
    const testing::Contents all = contents();
    return all.contains(key) ? all.at(key).first : "(none)";
  }
};

TEST_F(RolledBackAccess, EachKindOfRevocationStaysAndIsListed) {
  struct Case {
    const char* key;
    const char* then;
    const char* now;
    const char* why;
  };
  for (const Case& one : std::vector<Case>{
           {kAnn, kEnabled, kDisabled, "a disabled user is enabled"},
           {kAnn, R"({"hash":"a"})", R"({"hash":"b"})", "an old password works again"},
           {kAnn, R"({})", R"({"sessions_after":5})", "ended sessions work again"},
           {kAnn, R"({"scopes":["a","b"]})", R"({"scopes":["a"]})", "scopes come back"},
           {kAnn, R"({"scopes":["a"]})", R"({"fresh_scopes":["a"]})",
            "fresh scopes count in an outage again"},
           {kAnn, R"({"id":"1"})", R"({"id":"2"})", "a removed user comes back"},
           {"/shop/keys/k", R"({"sha256":"a"})", R"({"sha256":"a","expires":5})",
            "an API key regains scopes or time"},
           {"/shop/signers/s", R"({"public_key":"a"})", R"({"public_key":"a","until":5})",
            "a retired signer comes back"}}) {
    const int64_t then = Put(one.key, one.then);
    const int64_t revoked = Put(one.key, one.now);
    Put("/shop/motto", "bad");
    const v1::RestoreResponse done = RollBack(then);
    ASSERT_THAT(KeysIn(done.skipped()), ElementsAre(one.key)) << one.why;
    EXPECT_EQ(done.skipped().keys(0).why(), std::string("otherwise ") + one.why);
    EXPECT_EQ(done.skipped().keys(0).revision(), revoked);
    EXPECT_EQ(ValueOf(one.key), one.now);
    EXPECT_EQ(ValueOf("/shop/motto"), "(none)");
  }
}

TEST_F(RolledBackAccess, AGrantIsTakenBack) {
  const int64_t good = Put(kAnn, kEnabled);
  Put(kAnn, R"({"id":"1","hash":"first","scopes":["read","admin"]})");
  Put("/accounts/users/eve", kEnabled);
  EXPECT_THAT(KeysIn(RollBack(good).skipped()), IsEmpty());
  EXPECT_EQ(ValueOf(kAnn), kEnabled);
  EXPECT_EQ(ValueOf("/accounts/users/eve"), "(none)");
}

TEST_F(RolledBackAccess, ADeletionWithoutANewTombstoneIsRepaired) {
  Put(kAnnRemoved, "");  // Of an earlier user with this name.
  const int64_t good = Put(kAnn, kEnabled);
  Run("delete_range { key: '/shop/' range_end: '/shop0' }");
  EXPECT_THAT(KeysIn(RollBack(good).skipped()), IsEmpty());
  EXPECT_EQ(ValueOf(kAnn), kEnabled);
  EXPECT_EQ(ValueOf(kAnnRemoved), "");
}

TEST_F(RolledBackAccess, ARevocationSurvivesALaterMassDeletion) {
  Put("/shop/users/bob", kEnabled);
  Put("/shop/keys/of-ann", R"({"sha256":"a","user":"ann"})");
  const int64_t old = Put(kAnn, kEnabled);
  Put("/shop/users/bob", kDisabled);
  Delete(kAnn);
  Delete("/shop/keys/of-ann");
  Put(kAnnRemoved, "");
  EXPECT_THAT(KeysIn(RollBack(old).skipped()),
              ElementsAre("/shop/keys/of-ann", kAnnRemoved, kAnn, "/shop/users/bob"));
  Run("delete_range { key: '/shop/' range_end: '/shop0' }");
  EXPECT_THAT(KeysIn(RollBack(old).skipped()),
              ElementsAre("/shop/keys/of-ann", kAnn, "/shop/users/bob"));
  EXPECT_THAT(contents(), IsEmpty());
}

TEST_F(RolledBackAccess, ANewSignerStaysWithTheRetirementOfTheOldOne) {
  const int64_t old = Put("/shop/signers/a", R"({"public_key":"a"})");
  Put("/shop/signers/a", R"({"public_key":"a","until":5})");
  Put("/shop/signers/b", R"({"public_key":"b"})");
  Put("/shop-signing/b", R"({"private_key":"b"})");
  EXPECT_THAT(KeysIn(RollBack(old).skipped()),
              ElementsAre("/shop-signing/b", "/shop/signers/a", "/shop/signers/b"));
}

TEST_F(RolledBackAccess, NoOtherCredentialChangesInAnyBatch) {
  const std::string session = "/kv/data/" + std::string(32, 'a') + "/session";
  Put(session, "ann");
  Put("/auth/token", "1");
  const int64_t old = Put("/gate/allowed", "1");
  for (const char* key : {"/a", "/b", "/gate/blocked", "/z"}) Put(key, "1");
  for (const std::string key : {session.c_str(), "/auth/token", "/gate/allowed"}) Delete(key);
  limits.batch_keys = 1;
  credentials = {{"/gate/", "gateway"}};
  EXPECT_THAT(KeysIn(RollBack(old, "dry_run: true in_parts: true").skipped()),
              ElementsAre("/auth/token", "/gate/allowed", "/gate/blocked", session));
  bool is_unfinished = RollBack(old, "in_parts: true").has_unfinished();
  credentials.clear();  // The client has gone in the meantime.
  while (is_unfinished) is_unfinished = Restore("resume: true").value().has_unfinished();
  EXPECT_EQ(contents(), (testing::Contents{{"/gate/blocked", {"1", 0}}}));
}

TEST_F(RolledBackAccess, ARevocationAfterThePlanIsNotOverwritten) {
  const int64_t good = Put(kAnn, kEnabled);
  Put(kAnn, R"({"id":"1","hash":"first","scopes":["read"],"note":"typo"})");
  v1::RestoreRequest request;
  request.mutable_to()->set_revision(good);
  v1::RestoreResponse response;
  const ChangePlan plan = Plan(request, &response).value();
  Put(kAnn, kDisabled);
  EXPECT_FALSE(Write(plan).value());
}

TEST_F(RolledBackAccess, AnUndoGivesAccessBackAfterAWarning) {
  Put(kAnn, kEnabled);
  const std::string undo = fmt::format("undo: {}", Put(kAnn, kDisabled));
  const v1::RestoreResponse plan = Restore(undo + " dry_run: true hide_hashes: true").value();
  EXPECT_THAT(KeysIn(plan.revived()), ElementsAre(kAnn));
  EXPECT_THAT(plan.differences(0).after().value(), HasSubstr(R"("hash":"(hidden )"));
  EXPECT_THAT(plan.DebugString(), ::testing::Not(HasSubstr("first")));
  ASSERT_TRUE(Restore(undo).ok());
  EXPECT_EQ(ValueOf(kAnn), kEnabled);
}

TEST_F(RolledBackAccess, ADryRunFailsIfTheRealRunWould) {
  const std::string undo = fmt::format(
      "undo: {} in_parts: true",
      Run("txn { success { request_put { key: 'a/1' } } success { request_put { key: 'a/2' } } }"));
  Put("a/01", "1");
  limits.batch_keys = 1;
  ASSERT_TRUE(RollBack(1, "prefix: 'a/' in_parts: true").has_unfinished());
  const absl::Status refusal = Restore(undo).status();
  EXPECT_THAT(std::string(refusal.message()), HasSubstr("is unfinished"));
  EXPECT_EQ(Restore(undo + " dry_run: true").status(), refusal);
}

}  // namespace
}  // namespace holdfast::server
