// Tests that file locks end with the process that took them. A helper process that it forked, and
// that outlives it, must not keep any of them from its successor.
#include "client/process/descriptor.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/file.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cstdlib>
#include <optional>
#include <thread>
#include <vector>

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/check.h"
#include "base/rng.h"
#include "tests/client/cache_fixture.h"
#include "tests/seed.h"

namespace holdfast::internal {
namespace {

using test::CacheTest;
using test::InChild;
using test::Records;

const Records kOld = {{"/config/a", "1"}};
const Records kNew = {{"/config/a", "2"}};

// Manages helper processes that live until this object is destroyed.
class Helpers {
 public:
  Helpers() { CHECK(pipe(lifetime_pipe_) == 0 && pipe(ready_pipe_) == 0); }
  ~Helpers() {
    for (const int fd : {lifetime_pipe_[0], lifetime_pipe_[1], ready_pipe_[0], ready_pipe_[1]})
      close(fd);
  }
  Helpers(const Helpers&) = delete;
  Helpers& operator=(const Helpers&) = delete;

  // Forks a helper, without an exec. Any process may call this.
  void Fork() const {
    const pid_t pid = fork();
    CHECK(pid >= 0);
    if (pid != 0) return;
    close(lifetime_pipe_[1]);
    char byte = 'h';
    CHECK(write(ready_pipe_[1], &byte, 1) == 1);
    while (read(lifetime_pipe_[0], &byte, 1) > 0) {
    }
    _exit(0);
  }
  // Waits until `count` helpers have returned from fork().
  void Await(int count) const {
    char byte;
    for (int i = 0; i < count; ++i) CHECK(read(ready_pipe_[0], &byte, 1) == 1);
  }

 private:
  int lifetime_pipe_[2];
  int ready_pipe_[2];
};

class DescriptorTest : public CacheTest {};

TEST_F(DescriptorTest, TheWriterLockIsReleasedThoughAHelperSurvives) {
  const Helpers helpers;
  EXPECT_EQ(InChild([&] {
              LastGood::Options dying = options();
              dying.before_step = [&](std::string_view) {
                helpers.Fork();
                // Of two running processes, only one writes.
                const int other = InChild([&] {
                  return absl::IsAborted(Write(*Open(), kNew, InfoAt(15), false, Urgency::kNormal));
                });
                return other == 1 ? kill(getpid(), SIGKILL) : EIO;
              };
              return Write(*Open(dying), kOld, InfoAt(10)).ok() ? 1 : 2;
            }),
            -SIGKILL);
  helpers.Await(1);
  auto successor = Open();
  ASSERT_TRUE(Write(*successor, kNew, InfoAt(20), false, Urgency::kNormal).ok());
  EXPECT_EQ(Open()->Load(nullptr)->info.revision, 20U);
}

TEST_F(DescriptorTest, ACrashIsDetectedThoughAHelperSurvives) {
  ASSERT_TRUE(Write(*Open(), kOld, InfoAt(10)).ok());
  const Helpers helpers;
  EXPECT_EQ(InChild([&] {
              auto last_good = Open();
              if (!Write(*last_good, kNew, InfoAt(20), /*on_trial=*/true).ok()) return 1;
              helpers.Fork();
              kill(getpid(), SIGKILL);
              return 2;
            }),
            -SIGKILL);
  helpers.Await(1);
  EXPECT_EQ(Open()->Crashes().size(), 1U);
}

// One thread opens and locks files while another forks at arbitrary moments.
TEST_F(DescriptorTest, NoChildKeepsALockThatWasTakenDuringItsFork) {
  constexpr int kForks = 100;
  constexpr int kFilesPerFork = 6;
  const uint64_t seed = TestSeed();
  SCOPED_TRACE(testing::Message() << "HOLDFAST_SEED=" << seed);
  const Helpers helpers;
  const auto open_file = [&](int file) {
    return Fd::Open(fmt::format("{}/{}", dir_.path(), file), O_RDWR | O_CREAT, 0600);
  };
  EXPECT_EQ(InChild([&] {
              std::atomic<int> forks = 0;
              std::thread forking([&] {
                while (++forks <= kForks) helpers.Fork();
              });
              base::Rng rng(seed);
              std::vector<Fd> locked;
              while (locked.size() < size_t{kForks} * kFilesPerFork) {
                // Locks a few files for each fork, starting as soon as that fork begins.
                const size_t due =
                    static_cast<size_t>(std::min(forks.load(), kForks)) * kFilesPerFork;
                if (locked.size() >= due) continue;
                for (uint64_t spin = rng.Below(20'000); spin > 0; --spin) {
                  std::atomic_signal_fence(std::memory_order_seq_cst);
                }
                locked.push_back(open_file(static_cast<int>(locked.size())));
                if (flock(locked.back().get(), LOCK_EX | LOCK_NB) != 0) return 1;
              }
              forking.join();
              kill(getpid(), SIGKILL);
              return 2;
            }),
            -SIGKILL);
  helpers.Await(kForks);
  int held = 0;
  for (int file = 0; file < kForks * kFilesPerFork; ++file) {
    const Fd fd = open_file(file);
    ASSERT_TRUE(fd.valid());
    if (flock(fd.get(), LOCK_EX | LOCK_NB) != 0) ++held;
  }
  EXPECT_EQ(held, 0) << "locks of the dead process are held by its helpers";
}

TEST_F(DescriptorTest, DestroyingAnInheritedFdClosesNoFileOfTheChild) {
  std::optional<Fd> inherited = Fd::Open(dir_.path() + "/file", O_RDWR | O_CREAT, 0600);
  const int number = inherited->get();
  EXPECT_EQ(InChild([&] {
              if (inherited->valid()) return 1;
              // The number is free again, and the child's next file gets it.
              if (open("/dev/null", O_RDONLY) != number) return 2;
              inherited.reset();
              return fcntl(number, F_GETFD) >= 0 ? 0 : 3;
            }),
            0);
  EXPECT_TRUE(inherited->valid());
  EXPECT_GE(fcntl(inherited->get(), F_GETFD), 0);
}

}  // namespace
}  // namespace holdfast::internal
