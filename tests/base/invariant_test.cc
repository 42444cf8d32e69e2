#include "base/invariant.h"

#include <gtest/gtest.h>

namespace holdfast::base {
namespace {

bool ChecksThatItIsPositive(int number) { return INVARIANT(number > 0); }

TEST(InvariantTest, ABrokenOneIsReturnedToTheCaller) {
  EXPECT_TRUE(ChecksThatItIsPositive(1));
  EXPECT_FALSE(ChecksThatItIsPositive(0));
}

TEST(InvariantDeathTest, ABrokenOneCanBeMadeFatal) {
  invariants_are_fatal = true;
  EXPECT_DEATH(ChecksThatItIsPositive(0), "number > 0");
  invariants_are_fatal = false;
}

}  // namespace
}  // namespace holdfast::base
