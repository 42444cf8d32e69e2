#include <gtest/gtest.h>

#include <cstdint>

#include "base/incarnation.h"

namespace holdfast::base {
namespace {

TEST(Incarnation, ASuccessorReplacesItsAncestorsButNotItsSiblings) {
  // The second one is in the last generation before the count wraps around.
  for (const uint64_t first : {uint64_t{1}, UINT64_MAX, uint64_t{0x123456789abcdef0}}) {
    const uint64_t child = SuccessorOf(first, 7);
    const uint64_t sibling = SuccessorOf(first, 8);
    EXPECT_TRUE(Replaces(child, first));
    EXPECT_TRUE(Replaces(SuccessorOf(child, 0), first));
    EXPECT_NE(child, sibling);
    EXPECT_FALSE(Replaces(first, child));
    EXPECT_FALSE(Replaces(child, child));
    EXPECT_FALSE(Replaces(child, sibling));
    EXPECT_FALSE(Replaces(child ^ (uint64_t{1} << 63), first)) << "another family";
    EXPECT_FALSE(Replaces(child, 0));
  }
}

}  // namespace
}  // namespace holdfast::base
