// File descriptors that stay in the process that opened them.
//
// What a child gets by fork() is the same open file, with its flock(): a helper that outlives its
// parent would keep the parent's part of a cache directory from its successor. O_CLOEXEC helps only
// those that exec. So whatever is open here is closed in a child before fork() returns there.
//
// Not in children made without fork's handlers (vfork, posix_spawn, a bare clone): these exec.
#pragma once

#include <sys/types.h>

#include <string>

namespace holdfast::internal {

// Closed at the end of its life; invalid in a child that fork() made.
// Threads: one at a time for each; a fork() on any other does not matter.
class Fd {
 public:
  explicit Fd(int fd = -1);
  // Close on exec. Invalid: errno says why. No child holds what is locked through it, not even one
  // that is being forked meanwhile.
  static Fd Open(const std::string& path, int flags, mode_t mode);
  ~Fd();
  Fd(Fd&& other) noexcept;
  Fd& operator=(Fd&& other) noexcept;
  int get() const;
  bool valid() const { return get() >= 0; }

  struct Slot;

 private:
  Slot* slot_ = nullptr;
};

}  // namespace holdfast::internal
