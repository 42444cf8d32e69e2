// File descriptors that exist only in the simulated operating system: sockets, eventfds and epoll
// instances.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "tests/simulation/kernel/internal.h"

namespace holdfast::simulation::kernel {

// The descriptors of real files are below this number.
inline constexpr int kFirstSimulatedFd = 8192;

// The registration of one descriptor in one epoll instance.
struct EpollInterest;

// The object behind a simulated file descriptor. On failure, its methods return -1 and set errno,
// as system calls do. None of them waits.
class Descriptor {
 public:
  virtual ~Descriptor() = default;

  // Returns the events that are ready, as a mask for poll() and epoll, which use the same bits.
  virtual uint32_t Ready() const { return 0; }
  // Returns the number of bytes read. With `peek`, they stay available, as with MSG_PEEK.
  virtual long Read(std::span<char> /*into*/, bool /*peek*/) { return Fail(EINVAL); }
  virtual long Write(std::span<const iovec> /*pieces*/) { return Fail(EINVAL); }
  // Handles an ioctl().
  virtual long Control(unsigned long /*request*/, int* /*value*/) { return Fail(EINVAL); }
  virtual void Close() {}

  // Wakes the threads that wait for one of these events.
  void NotifyWaiters(uint32_t events);

  int copies = 0;  // The number of file descriptors that refer to this object.
  ino_t inode = 0;
  // The registrations of this descriptor in epoll instances.
  std::vector<EpollInterest*> interests;
  // For each waiting call of poll(), the key that wakes it and the events that it waits for.
  std::vector<std::pair<const void*, uint32_t>> polls;
};

// Adds the descriptor to the table of open ones, and returns its number.
int AddDescriptor(std::shared_ptr<Descriptor> descriptor);
// Returns null if `fd` is not open, or belongs to a real file.
Descriptor* FindDescriptor(int fd);

}  // namespace holdfast::simulation::kernel
