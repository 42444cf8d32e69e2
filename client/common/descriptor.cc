#include "client/common/descriptor.h"

#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <sys/file.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <cstdint>
#include <utility>

#include <fmt/format.h>

#include "client/common/process.h"

namespace holdfast::internal {

// Of one descriptor. Never freed but used again: a child may be looking at any of them.
struct Fd::Slot {
  std::atomic<int> fd = -1;
  std::atomic<bool> taken = true;
  uint64_t process = 0;  // that opened it
  Slot* next = nullptr;  // does not change once the slot is in the list
};

namespace {

// A file is opened anew where a fork may have copied it; forks take milliseconds, and end.
constexpr int kOpenTries = 10'000;

std::atomic<Fd::Slot*> slots = nullptr;
std::atomic<uint64_t> forks_begun = 0;
std::atomic<uint64_t> forks_ended = 0;

void BeforeFork() { ++forks_begun; }
void AfterForkInParent() { ++forks_ended; }
// Takes no lock: its holder may not be here.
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
  // A child that was forked between the opening and the note of it has the same open file. By the
  // name under /proc the same file is opened once more, whatever became of its path.
  const int again = (flags & ~(O_CREAT | O_EXCL | O_TRUNC | O_NOFOLLOW)) | O_CLOEXEC;
  for (int i = 0; copied && fd.valid() && i < kOpenTries; ++i) {
    sched_yield();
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
  // A child forked from here on has the file, but no lock on it. (One that was made without fork's
  // handlers must not take its parent's away.)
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
