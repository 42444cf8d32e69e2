// Tests the limit on the memory that Workers KV requests may reserve.
#include "workers_kv/memory_budget.h"

#include <gtest/gtest.h>

#include <future>
#include <memory>

namespace holdfast::workers_kv {
namespace {

using Share = MemoryBudget::Share;

// Returns a budget in which reads may reserve 100 bytes, and all requests together 200.
std::shared_ptr<MemoryBudget> SmallBudget() {
  return std::make_shared<MemoryBudget>(base::Runtime::System(), 400);
}

TEST(KvMemoryBudget, ARequestThatIsAloneGetsAnyAmount) {
  const auto budget = SmallBudget();
  Share first(budget);
  Share second(budget);
  EXPECT_TRUE(first.TakeIfFree(1000));
  EXPECT_FALSE(second.Take(1));
  first.Release(900);
  EXPECT_FALSE(second.TakeIfFree(1));
  EXPECT_TRUE(second.Take(100));
}

TEST(KvMemoryBudget, AReadWaitsForItsTurnAndNoLaterOneOvertakesIt) {
  const auto budget = SmallBudget();
  Share holder(budget);
  Share waiter(budget);
  ASSERT_TRUE(holder.TakeIfFree(60));
  const auto granted = std::make_shared<std::promise<bool>>();
  waiter.Await(60, [granted](bool result) { granted->set_value(result); });
  EXPECT_FALSE(Share(budget).TakeIfFree(1));
  holder.Release(60);
  EXPECT_TRUE(granted->get_future().get());
  EXPECT_EQ(waiter.bytes(), 60U);
}

}  // namespace
}  // namespace holdfast::workers_kv
