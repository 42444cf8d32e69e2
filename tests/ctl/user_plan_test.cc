// Tests how `holdfastctl migrate` plans the changes to the target's users and roles.
#include "ctl/migrate/user_plan.h"

#include <gmock/gmock.h>

#include "base/password.h"

namespace holdfast::ctl {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::Key;

UserSet SomeUsers() {
  UserSet set = {.users = {{"root", {"r", {"root"}}}, {"ann", {"a", {"app"}}}}, .enabled = true};
  set.roles["app"].permissions[{"k", ""}] = {.read = true};
  return set;
}

std::string PlanStatusText(const UserSet& source, const UserSet& target = {}) {
  return PlanUsers(source, target, {}).status().ToString();
}

TEST(UserPlan, MigratedUsersFollowTheSourceAndTheTargetsOwnStay) {
  UserSet source = SomeUsers();
  const UserPlan first = PlanUsers(source, {}, {}).value();
  EXPECT_TRUE(first.enable_auth);
  UserSet target = first.wanted;
  target.users["own"] = {"o", {"app"}};
  target.users["ann"].max_age_ms = 5000;  // etcd has no such setting.
  EXPECT_EQ(PlanUsers(source, target, first.migrated).value().wanted, target);
  source.users.erase("ann");
  source.roles.clear();
  const UserPlan second = PlanUsers(source, target, first.migrated).value();
  ASSERT_THAT(second.wanted.users, ElementsAre(Key("own"), Key("root")));
  EXPECT_TRUE(second.wanted.users.at("own").roles.empty());
  EXPECT_THAT(second.migrated, ElementsAre("user/root"));
}

TEST(UserPlan, AnExistingNameMustMatchAndIsNotTakenOver) {
  UserSet target = SomeUsers();
  EXPECT_TRUE(PlanUsers(SomeUsers(), target, {}).value().migrated.empty());
  target.roles["app"].permissions[{"k", ""}].write = true;
  target.users["ann"].hash = "other";
  EXPECT_THAT(PlanStatusText(SomeUsers(), target),
              HasSubstr("role 'app' already exists in the target"));
  EXPECT_THAT(PlanStatusText(SomeUsers(), target),
              HasSubstr("user 'ann' already exists in the target"));
}

TEST(UserPlan, RootIsNeverLockedOut) {
  UserSet source = SomeUsers();
  const UserSet target = {.users = {{"root", {"t", {"root"}}}}, .enabled = true};
  const UserPlan plan = PlanUsers(source, target, {}).value();
  EXPECT_EQ(plan.wanted.users.at("root").hash, "t");
  EXPECT_EQ(plan.root_hash, "r");
  for (const bool no_password : {false, true}) {
    source.users["root"] = {"", {"root"}, no_password};
    EXPECT_THAT(PlanStatusText(source), HasSubstr("lock out all users"));
    EXPECT_EQ(PlanUsers(source, target, {}).value().wanted.users.at("root"),
              target.users.at("root"));
  }
  source.users["ann"].roles.insert("root");
  EXPECT_EQ(PlanStatusText(source), "OK");
}

TEST(UserPlan, RevocationsComeBeforeGrants) {
  UserSet wanted = SomeUsers();
  EXPECT_TRUE(ChangesBetween(wanted, wanted).empty());
  wanted.users["ann"] = {"new", {"root"}};
  wanted.roles["app"].permissions = {{{"l", ""}, {.write = true}}};
  EXPECT_THAT(ChangesBetween(SomeUsers(), wanted),
              ElementsAre(Key(UserStep::kRevokeRole), Key(UserStep::kRevokePermission),
                          Key(UserStep::kSetPassword), Key(UserStep::kGrantPermission),
                          Key(UserStep::kGrantRole)));
}

TEST(UserPlan, WhatHoldfastRejectsIsFoundBeforehand) {
  UserSet set = SomeUsers();
  const std::string good = base::HashPassword(base::Secret("x"), 4).value();
  set.users = {{"cert", {good, {}, true}},
               {"dear", {base::UnmatchableHash(17)}},
               {"empty", {base::HashPassword({}, 4).value()}},
               {"root", {good, {"gone", "root"}}}};
  set.roles["app"].permissions[{"", "z"}] = set.roles["app"].permissions[{"b", "a"}] = {true, true};
  std::set<std::string> valid;
  EXPECT_THAT(DropUnsupportedAuth(&set, &valid),
              ElementsAre(HasSubstr("'app': 2 permissions"), HasSubstr("cost of at most 16"),
                          HasSubstr("user 'empty'")));
  EXPECT_EQ(set.roles, SomeUsers().roles);
  for (const auto& [name, user] : set.users) EXPECT_EQ(user.hash, name == "root" ? good : "");
  EXPECT_THAT(set.users["root"].roles, ElementsAre("root"));
  set.users[std::string(1024, 'n')] = {};
  EXPECT_EQ(PlanStatusText(set), "OK");
  set.users[std::string(1025, 'n')] = {};
  set.roles["\xff"].permissions[{"a", std::string(4097, 'z')}] = {true};
  EXPECT_THAT(ListExceededLimits(set),
              ElementsAre(HasSubstr("1025 bytes"), HasSubstr("UTF-8"), HasSubstr("4097 bytes")));
}

}  // namespace
}  // namespace holdfast::ctl
