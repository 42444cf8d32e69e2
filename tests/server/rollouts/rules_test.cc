#include "server/rollouts/rules.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <utility>

#include "base/rng.h"
#include "tests/server/kv/kv_test_util.h"

namespace holdfast::server::testing {
namespace {

// Returns the rule with its defaults filled in, or the reason why it is rejected.
std::string Completed(const std::string& text) {
  const auto rule = CompleteRule(Parse<v1::Rule>(text));
  return rule.ok() ? Text(*rule) : std::string(rule.status().message());
}

std::string WithSteps(const std::string& steps) {
  v1::Rule rule = Parse<v1::Rule>("prefix: '/a/' staged: true");
  rule.set_steps(steps);
  const auto complete = CompleteRule(rule);
  return complete.ok() ? complete->steps() : "refused";
}

TEST(StagingRule, HasTheDefaultsOfTheManual) {
  EXPECT_EQ(Completed("prefix: '/a/' staged: true"),
            R"(prefix: "/a/" staged: true steps: "1, 1%, 10%" step_ms: 60000 watch_ms: 300000 )"
            "give_up_ms: 600000");
}

TEST(StagingRule, StepsAreReadAsPeopleTypeThem) {
  for (const auto& [typed, stored] :
       {std::pair("1,1%,10%,all", "1, 1%, 10%"), std::pair("all", "100%"),
        std::pair(" 2 ,\t0.5% ,\r\n", "2, 0.5%"),
        std::pair("canary = yes : 1, site=fra1:all, all", "canary=yes:1, site=fra1:100%")}) {
    EXPECT_EQ(WithSteps(typed), stored);
  }
  for (const char* steps :
       {",", "0", "-1", "0%", "101%", "nan%", "1.5", "1 10%", "1;2", "%", "site:1", "=a:1", "a=:1",
        "a=b", "a=b c:1", "99999999999999999999", "1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17"}) {
    EXPECT_EQ(WithSteps(steps), "refused") << steps;
  }
}

TEST(StagingRule, WhatIsStoredReadsBackTheSame) {
  const std::string alphabet = "119%%,,. :=ae";
  base::Rng rng(1);
  int accepted = 0;
  for (int i = 0; i < 20'000; ++i) {
    std::string typed(1 + rng.Below(9), ' ');
    for (char& c : typed) c = alphabet[rng.Below(alphabet.size())];
    const std::string stored = WithSteps(typed);
    if (stored == "refused") continue;
    ++accepted;
    ASSERT_EQ(WithSteps(stored), stored) << typed;
  }
  EXPECT_GT(accepted, 500);
}

TEST(StagingRule, AShareIsRoundedUp) {
  EXPECT_EQ((RolloutStep{.label = "", .value = "", .percent = 1}).Target(200), 2);
  EXPECT_EQ((RolloutStep{.label = "", .value = "", .percent = 1}).Target(201), 3);
  EXPECT_EQ((RolloutStep{.label = "", .value = "", .count = 5}).Target(3), 3);
}

TEST(StagingRule, RejectsPrefixesAndTimesThatCannotWork) {
  for (const auto& [rule, message] :
       {std::pair("prefix: '' staged: true", "needs a prefix"),
        std::pair("prefix: '/a/'", "no effect"),
        std::pair("prefix: '/' staged: true", "a revocation must take effect at once"),
        std::pair("prefix: '/auth/keys/' staged: true", "overlaps /auth/"),
        std::pair("prefix: '/accounts/' staged: true", "overlaps /accounts/"),
        std::pair("prefix: 'hold' staged: true", "their own keys"),
        std::pair("prefix: '/a/' staged: true step_ms: 0", "step time"),
        std::pair("prefix: '/a/' staged: true watch_ms: -1", "watch time"),
        std::pair("prefix: '/a/' staged: true give_up_ms: 9223372036854775807", "give up")}) {
    EXPECT_THAT(Completed(rule), ::testing::HasSubstr(message));
  }
}

}  // namespace
}  // namespace holdfast::server::testing
