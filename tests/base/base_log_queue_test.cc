// Tests the queue between the logger and standard error, with a reader that the test blocks and
// releases.
#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <optional>
#include <semaphore>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/check.h"
#include "base/log.h"
#include "base/log_queue.h"

namespace holdfast::base {
namespace {

using ::testing::ElementsAre;

class LogQueueTest : public testing::Test {
 protected:
  static constexpr std::chrono::milliseconds kNoWait{0};

  // Starts a queue whose thread is blocked in the write of the line "first".
  void Block(std::chrono::milliseconds max_wait = std::chrono::minutes(1)) {
    const auto write = [this](std::string_view text) {
      if (text == "first") {
        blocked_.release();
        released_.acquire();
      }
      if (text == "unwritable") return ENOSPC;
      written_.emplace_back(text);
      return 0;
    };
    queue_.emplace(
        write, [](uint64_t count) { return fmt::format("[{} dropped]", count); }, max_wait);
    queue_->Add("first");
    blocked_.acquire();
  }
  void AddNumbers(size_t count) {
    for (size_t i = 0; i < count; ++i) queue_->Add(std::to_string(i));
  }
  // Releases the reader, and returns everything that it gets.
  const std::vector<std::string>& Drain() {
    released_.release();
    queue_.reset();
    return written_;
  }

  std::binary_semaphore blocked_{0};
  std::counting_semaphore<> released_{0};
  std::vector<std::string> written_;
  std::optional<LogQueue> queue_;
};

TEST_F(LogQueueTest, FlushReturnsWhenAllLinesAreWrittenInOrder) {
  Block();
  AddNumbers(3);
  released_.release();
  EXPECT_TRUE(queue_->Flush());
  EXPECT_THAT(written_, ElementsAre("first", "0", "1", "2"));
  EXPECT_EQ(queue_->dropped(), 0u);
}

TEST_F(LogQueueTest, DropsTheOldestLinesAndReportsThemOnce) {
  Block();
  AddNumbers(LogQueue::kLinesMax + 3);
  EXPECT_EQ(queue_->dropped(), 3u);
  ASSERT_EQ(Drain().size(), LogQueue::kLinesMax + 1);
  EXPECT_EQ(written_[1], "[3 dropped]3");
  EXPECT_EQ(written_[2], "4");
}

TEST_F(LogQueueTest, IsBoundedInBytesButKeepsTheNewestLine) {
  Block();
  AddNumbers(2);
  queue_->Add(std::string(LogQueue::kBytesMax - 1, 'x'));
  EXPECT_EQ(queue_->dropped(), 1u);
  queue_->Add(std::string(LogQueue::kBytesMax + 1, 'y'));
  EXPECT_EQ(queue_->dropped(), 3u);
  EXPECT_TRUE(Drain().back().starts_with("[3 dropped]y"));
}

TEST_F(LogQueueTest, CountsAFailedWriteAsDropped) {
  Block();
  released_.release();
  EXPECT_EQ(queue_->AddAndWait("unwritable"), ENOSPC);
  EXPECT_EQ(queue_->AddAndWait("next"), 0);
  EXPECT_EQ(queue_->dropped(), 1u);
  EXPECT_THAT(Drain(), ElementsAre("first", "[1 dropped]next"));
}

TEST_F(LogQueueTest, FlushGivesUpAndLeavesTheLastLinesFirstEvenInAFlood) {
  Block(kNoWait);
  AddNumbers(100 + LogQueue::kLastLines - 1);
  queue_->Add("fatal");
  EXPECT_FALSE(queue_->Flush());
  AddNumbers(2 * LogQueue::kLinesMax);
  EXPECT_EQ(Drain().at(1), "[100 dropped]100");
  EXPECT_EQ(written_.at(LogQueue::kLastLines), "fatal");
}

TEST_F(LogQueueTest, HoldsOneAwaitedLineAndNeverDropsIt) {
  Block(kNoWait);
  EXPECT_EQ(queue_->AddAndWait("audit"), 0);
  EXPECT_EQ(queue_->AddAndWait("rejected"), EAGAIN);
  AddNumbers(LogQueue::kLinesMax);
  EXPECT_EQ(Drain().at(1), "audit");
  EXPECT_EQ(written_.at(2), "[1 dropped]1");
}

class LogQueueDeathTest : public testing::Test {
 protected:
  LogQueueDeathTest() { GTEST_FLAG_SET(death_test_style, "threadsafe"); }

  // Logs so many lines that the queue's thread falls behind.
  static void Flood() {
    CHECK_OK(SetUpLog("info", "m1"));
    StartLogQueue();
    for (int i = 0; i < 1000; ++i) LOG_INFO("line {}", i);
    LOG_ERROR("last line");
  }
  static void FloodAPipeThatNobodyReads() {
    int ends[2];
    CHECK(pipe(ends) == 0 && dup2(ends[1], STDERR_FILENO) >= 0);
    const int filler = open("/proc/self/fd/2", O_WRONLY | O_NONBLOCK);
    while (write(filler, "\n", 1) == 1) {
    }
    Flood();
  }
  static void Throw() {
    std::thread([] { throw std::runtime_error("uncaught"); }).join();
  }

  const testing::KilledBySignal aborted_{SIGABRT};
};

TEST_F(LogQueueDeathTest, AHealthyReaderGetsTheLastLines) {
  EXPECT_EXIT((Flood(), CheckFailed("f.cc", 1, "x")), aborted_,
              "E m1 last line\nf.cc:1: CHECK failed: x\n$");
  EXPECT_EXIT((Flood(), FlushLog(), _exit(1)), testing::ExitedWithCode(1), "last line\n$");
  EXPECT_EXIT((Flood(), std::abort()), aborted_, "last line\n$");
  EXPECT_EXIT((Flood(), Throw()), aborted_, "last line\n.*uncaught");
}

TEST_F(LogQueueDeathTest, ABlockedReaderDoesNotKeepTheProcessAlive) {
  EXPECT_EXIT((FloodAPipeThatNobodyReads(), CheckFailed("f.cc", 1, "x")), aborted_, "");
  EXPECT_EXIT((FloodAPipeThatNobodyReads(), Throw()), aborted_, "");
}

}  // namespace
}  // namespace holdfast::base
