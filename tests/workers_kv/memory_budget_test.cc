// Tests the limit on the memory that Workers KV requests may reserve.
#include "workers_kv/memory_budget.h"

#include <gtest/gtest.h>

#include <future>
#include <memory>

namespace holdfast::workers_kv {
namespace {

using Reservation = MemoryBudget::Reservation;

// Returns a budget in which reads may reserve 100 bytes, and all requests together 200.
std::shared_ptr<MemoryBudget> SmallBudget() {
  return std::make_shared<MemoryBudget>(base::Runtime::System(), 400);
}

TEST(KvMemoryBudget, ARequestThatIsAloneGetsAnyAmount) {
  const auto budget = SmallBudget();
  Reservation first(budget);
  Reservation second(budget);
  EXPECT_TRUE(first.ReserveIfFree(1000));
  EXPECT_FALSE(second.Reserve(1));
  first.Release(900);
  EXPECT_FALSE(second.ReserveIfFree(1));
  EXPECT_TRUE(second.Reserve(100));
}

TEST(KvMemoryBudget, AReadWaitsForItsTurnAndNoLaterOneOvertakesIt) {
  const auto budget = SmallBudget();
  Reservation holder(budget);
  Reservation waiter(budget);
  ASSERT_TRUE(holder.ReserveIfFree(60));
  const auto granted = std::make_shared<std::promise<bool>>();
  waiter.Await(60, [granted](bool result) { granted->set_value(result); });
  EXPECT_FALSE(Reservation(budget).ReserveIfFree(1));
  holder.Release(60);
  EXPECT_TRUE(granted->get_future().get());
  EXPECT_EQ(waiter.bytes(), 60U);
}

}  // namespace
}  // namespace holdfast::workers_kv
