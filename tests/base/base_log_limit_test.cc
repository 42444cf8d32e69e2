#include "base/log_limit.h"

#include <gtest/gtest.h>

namespace holdfast::base {
namespace {

using std::chrono::seconds;

TEST(LogLimitTest, SuppressesExcessLinesAndCountsThem) {
  LogLimit limit(2, seconds(10));
  const LogLimit::Clock::time_point begin;
  EXPECT_EQ(limit.Allow(begin), 0u);
  EXPECT_EQ(limit.Allow(begin + seconds(9)), 0u);
  EXPECT_EQ(limit.Allow(begin + seconds(9)), std::nullopt);
  EXPECT_EQ(limit.Allow(begin + seconds(9)), std::nullopt);
  EXPECT_EQ(limit.Allow(begin + seconds(10)), 2u);
  EXPECT_EQ(limit.Allow(begin + seconds(10)), 0u);
  EXPECT_EQ(limit.Allow(begin + seconds(19)), std::nullopt);
  EXPECT_EQ(limit.Allow(begin + seconds(99)), 1u);
  EXPECT_EQ(SuppressedSuffix(0), "");
  EXPECT_EQ(SuppressedSuffix(7), " (and 7 more like it)");
}

}  // namespace
}  // namespace holdfast::base
