// Tests when a member finds its memory short, and what then happens to the shares.
#include "server/config/memory_monitor.h"

#include <gtest/gtest.h>

#include <cstdint>

#include "base/memory_pressure.h"
#include "server/config/store_memory.h"
#include "server/request/answer_budget.h"

namespace holdfast::server {
namespace {

constexpr uint64_t kMebibyte = uint64_t{1} << 20;

class MemoryMonitorTest : public ::testing::Test {
 protected:
  ~MemoryMonitorTest() override { base::MemoryPressure::SetHigh(false); }

  bool IsHighAt(absl::Duration now) {
    monitor_.Check(now);
    return base::MemoryPressure::IsHigh();
  }

  uint64_t used_ = 0;
  uint64_t freed_ = 0;  // The allocator keeps it until it is asked.
  MemoryMonitor monitor_{{.high_bytes = DivideWorkMemory(64 * kMebibyte, 256 * kMebibyte).high,
                          .measure = [this] { return used_ + freed_; },
                          .release_free_memory = [this] { freed_ = 0; }}};
};

TEST_F(MemoryMonitorTest, OnlyMemoryInUseCountsAndThePressureLingers) {
  used_ = 191 * kMebibyte;
  freed_ = 50 * kMebibyte;
  EXPECT_FALSE(IsHighAt(absl::Seconds(1)));
  used_ += kMebibyte;
  EXPECT_TRUE(IsHighAt(absl::Seconds(2)));
  used_ = 100 * kMebibyte;
  EXPECT_TRUE(IsHighAt(absl::Seconds(2.9)));
  EXPECT_FALSE(IsHighAt(absl::Seconds(3)));
}

TEST_F(MemoryMonitorTest, ItChecksMoreOftenNearTheLimit) {
  used_ = 64 * kMebibyte;
  EXPECT_EQ(monitor_.Check(absl::Seconds(1)), absl::Milliseconds(125));
  used_ = 190 * kMebibyte;
  EXPECT_EQ(monitor_.Check(absl::Seconds(2)), absl::Milliseconds(10));
}

TEST_F(MemoryMonitorTest, UnderPressureResponsesGetAQuarterOfTheirShare) {
  AnswerBudget budget(100);
  AnswerBudget::Reservation read(&budget);
  ASSERT_TRUE(read.Grow(20));
  base::MemoryPressure::SetHigh(true);
  EXPECT_FALSE(read.Grow(6));
  EXPECT_TRUE(read.Grow(5));
  base::MemoryPressure::SetHigh(false);
  EXPECT_TRUE(read.Grow(75));
}

TEST(ReadAnonymousMemoryTest, ARunningProcessHasSome) { EXPECT_GT(ReadAnonymousMemory(), 0); }

}  // namespace
}  // namespace holdfast::server
