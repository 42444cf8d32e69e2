#include "client/process/descriptor.h"

#include <fcntl.h>
#include <pthread.h>
#include <sys/file.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <cstdint>
#include <utility>

#include <fmt/format.h>

#include "client/process/process.h"

namespace holdfast::internal {

// The registry entry of one descriptor. Slots are reused but never freed, because a forked child
// may read any of them.
struct Fd::Slot {
  std::atomic<int> fd = -1;
  std::atomic<bool> taken = true;
  uint64_t process = 0;  // The ProcessGeneration that opened the descriptor.
  Slot* next = nullptr;  // Does not change once the slot is in the list.
};

namespace {

// Limits the attempts to reopen a file that a concurrent fork may have copied. Together they take
// at least two seconds, because a large process on a busy machine forks slowly.
constexpr int kOpenTries = 10'000;
constexpr useconds_t kOpenPauseMicroseconds = 200;

std::atomic<Fd::Slot*> slots = nullptr;
std::atomic<uint64_t> forks_begun = 0;
std::atomic<uint64_t> forks_ended = 0;

void BeforeFork() { ++forks_begun; }
void AfterForkInParent() { ++forks_ended; }
// Takes no lock, because the thread that holds it may not exist in the child.
void AfterForkInChild() {
  forks_ended = forks_begun.load();
  for (Fd::Slot* slot = slots.load(); slot != nullptr; slot = slot->next) {
    const int fd = slot->fd.exchange(-1);
    if (fd >= 0) close(fd);
  }
}

void HandleForks() {
  [[maybe_unused]] static const int handled =
      pthread_atfork(BeforeFork, AfterForkInParent, AfterForkInChild);
}

Fd::Slot* FreeSlot() {
  for (Fd::Slot* slot = slots.load(); slot != nullptr; slot = slot->next) {
    bool taken = false;
    if (slot->taken.compare_exchange_strong(taken, true)) return slot;
  }
  auto* slot = new Fd::Slot;
  slot->next = slots.load();
  while (!slots.compare_exchange_weak(slot->next, slot)) {
  }
  return slot;
}

}  // namespace

Fd::Fd(int fd) {
  if (fd < 0) return;
  HandleForks();
  slot_ = FreeSlot();
  slot_->process = ProcessGeneration();
  slot_->fd = fd;
}

Fd Fd::Open(const std::string& path, int flags, mode_t mode) {
  HandleForks();
  uint64_t ended = forks_ended;
  bool copied = forks_begun != ended;
  Fd fd(open(path.c_str(), flags | O_CLOEXEC, mode));
  copied = copied || forks_begun != ended;
  // A child that was forked after open() but before the descriptor was registered shares the open
  // file. Its name under /proc opens the same file again, even if its path has changed.
  const int again = (flags & ~(O_CREAT | O_EXCL | O_TRUNC | O_NOFOLLOW)) | O_CLOEXEC;
  for (int i = 0; copied && fd.valid() && i < kOpenTries; ++i) {
    usleep(kOpenPauseMicroseconds);
    ended = forks_ended;
    copied = forks_begun != ended;
    if (copied) continue;
    Fd other(open(fmt::format("/proc/self/fd/{}", fd.get()).c_str(), again));
    if (!other.valid()) break;
    copied = forks_begun != ended;
    fd = std::move(other);
  }
  return fd;
}

Fd::~Fd() {
  if (slot_ == nullptr) return;
  const int fd = slot_->fd.load();
  // Unlocks first, so that a child that is forked from here on gets the file without the lock. A
  // child that was created without the fork handlers must not release its parent's lock.
  if (fd >= 0 && slot_->process == ProcessGeneration()) flock(fd, LOCK_UN);
  slot_->fd = -1;
  if (fd >= 0) close(fd);
  slot_->taken = false;
}

Fd::Fd(Fd&& other) noexcept : slot_(std::exchange(other.slot_, nullptr)) {}

Fd& Fd::operator=(Fd&& other) noexcept {
  std::swap(slot_, other.slot_);
  return *this;
}

int Fd::get() const { return slot_ == nullptr ? -1 : slot_->fd.load(std::memory_order_relaxed); }

}  // namespace holdfast::internal
