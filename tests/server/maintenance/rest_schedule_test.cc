#include "server/maintenance/rest_schedule.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <string>
#include <vector>

namespace holdfast::server {
namespace {

// Returns one character for each interval, in which the given KiB are written: R for a rest.
std::string RestsFor(const std::vector<uint64_t>& kibibytes, bool after_burst = false) {
  RestSchedule schedule(after_burst);
  std::string rests;
  uint64_t total = 0;
  for (const uint64_t written : kibibytes)
    rests += schedule.IsDue(total += written << 10) ? 'R' : '.';
  return rests;
}

TEST(RestSchedule, AMemberRestsOnceAfterEachBurst) {
  EXPECT_EQ(RestsFor({3000, 0, 0, 0, 0, 3000, 0, 0}), "..R....R");
  EXPECT_EQ(RestsFor({3000, 0, 3000, 0, 3000, 0}), "......");
  EXPECT_EQ(RestsFor({1100, 0, 0, 1100, 0, 0}), ".....R");
}

TEST(RestSchedule, ATrickleNeitherPreventsNorCausesARest) {
  std::vector<uint64_t> trickle(50, 200);
  trickle.front() = 3000;
  EXPECT_EQ(RestsFor(trickle), "..R" + std::string(47, '.'));
}

TEST(RestSchedule, AMemberThatStartsWithALongLogRests) {
  EXPECT_EQ(RestsFor({0, 0, 0}, /*after_burst=*/true), ".R.");
  EXPECT_EQ(RestsFor({0, 0, 0}), "...");
}

}  // namespace
}  // namespace holdfast::server
