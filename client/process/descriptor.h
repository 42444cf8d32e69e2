// File descriptors that a forked child does not inherit.
//
// After fork(), a child shares the parent's open files and their flock() locks. A child that
// outlives its parent would thus keep the parent's locks in a cache directory, and block the
// parent's successor. O_CLOEXEC helps only if the child calls exec. Every Fd is therefore closed in
// the child before fork() returns there.
//
// This does not apply to children that are created without the fork handlers (vfork, posix_spawn, a
// bare clone), but those call exec.
#pragma once

#include <sys/types.h>

#include <string>

namespace holdfast::internal {

// Owns a descriptor, and closes it in the destructor. In a forked child it is invalid. Only one
// thread at a time may use an Fd, but other threads may fork at any time.
class Fd {
 public:
  // Takes ownership of `fd`. A negative value gives an invalid Fd.
  explicit Fd(int fd = -1);
  // Opens the file with O_CLOEXEC. If the result is invalid, errno has the reason. No child shares
  // a lock that is taken through the descriptor, even if it is forked during this call.
  static Fd Open(const std::string& path, int flags, mode_t mode);
  ~Fd();
  Fd(Fd&& other) noexcept;
  Fd& operator=(Fd&& other) noexcept;
  // Returns the descriptor, or -1 if this Fd is invalid.
  int get() const;
  bool valid() const { return get() >= 0; }

  // Internal. It is public only so that the fork handler can use it.
  struct Slot;

 private:
  Slot* slot_ = nullptr;
};

}  // namespace holdfast::internal
