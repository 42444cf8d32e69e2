// Descriptors that exist only in the simulation: sockets, eventfds and epoll instances.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "tests/simulation/kernel/internal.h"

namespace holdfast::simulation::kernel {

// Real files have the numbers below it.
inline constexpr int kFirstSimulatedFd = 8192;

struct EpollInterest;

// Its methods return -1 and set errno, as system calls do. None of them waits.
class Descriptor {
 public:
  virtual ~Descriptor() = default;

  // The events of poll() and epoll, which have the same numbers.
  virtual uint32_t Ready() const { return 0; }
  virtual long Read(std::span<char> /*into*/, bool /*peek*/) { return Fail(EINVAL); }
  virtual long Write(std::span<const iovec> /*pieces*/) { return Fail(EINVAL); }
  virtual long Control(unsigned long /*request*/, int* /*value*/) { return Fail(EINVAL); }
  virtual void Close() {}

  // Wakes the threads that wait for one of these events.
  void Announce(uint32_t events);

  std::vector<EpollInterest*> interests;
  // The events that calls of poll() wait for, each under its key.
  std::vector<std::pair<const void*, uint32_t>> polls;
};

int AddDescriptor(std::shared_ptr<Descriptor> descriptor);
// Null if it is not open, or is a real one.
Descriptor* FindDescriptor(int fd);

}  // namespace holdfast::simulation::kernel
