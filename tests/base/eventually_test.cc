#include "tests/eventually.h"

#include <gtest/gtest-spi.h>
#include <unistd.h>

namespace holdfast {
namespace {

TEST(Eventually, ReportsAnExitedChildBeforeTheTimeout) {
  const pid_t child = fork();
  if (child == 0) _exit(3);
  EXPECT_NONFATAL_FAILURE(EXPECT_FALSE(Eventually([] { return false; }, absl::InfiniteDuration())),
                          "(unit_test) has ended, exit code 3");
  EXPECT_EQ(waitpid(child, nullptr, 0), child) << "it is left to whoever reaps it";
  int polls = 0;
  EXPECT_TRUE(Eventually([&] { return ++polls == 3; }));
  EXPECT_FALSE(Eventually([] { return false; }, absl::ZeroDuration()));
}

}  // namespace
}  // namespace holdfast
