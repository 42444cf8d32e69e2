// The table of simulated descriptors, the C library's functions that take any descriptor, and
// eventfd, poll and epoll.
#include "tests/simulation/kernel/descriptor.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdarg>
#include <cstring>
#include <map>
#include <utility>

#include "base/check.h"

namespace holdfast::simulation::kernel {

class Epoll;

struct EpollInterest {
  Epoll* epoll = nullptr;
  Descriptor* target = nullptr;
  epoll_event event = {};
  bool queued = false;
};

class Epoll final : public Descriptor {
 public:
  int Change(int operation, Descriptor* target, const epoll_event* event) {
    if (entries_.contains(target) == (operation == EPOLL_CTL_ADD)) {
      return Fail(operation == EPOLL_CTL_ADD ? EEXIST : ENOENT);
    }
    EpollInterest* const interest = &entries_[target];
    if (operation == EPOLL_CTL_ADD) target->interests.push_back(interest);
    if (operation == EPOLL_CTL_DEL) {
      std::erase(target->interests, interest);
      std::erase(queue_, interest);
      entries_.erase(target);
      return 0;
    }
    *interest = {this, target, *event, interest->queued};
    if (EventsOf(*interest) != 0) Enqueue(interest);
    return 0;
  }

  void Enqueue(EpollInterest* interest) {
    if (!std::exchange(interest->queued, true)) queue_.push_back(interest);
    Wake(this, 1);
    NotifyWaiters(EPOLLIN);
  }

  uint32_t Ready() const override {
    const auto is_ready = [](const EpollInterest* interest) { return EventsOf(*interest) != 0; };
    return std::ranges::any_of(queue_, is_ready) ? uint32_t{EPOLLIN} : 0;
  }

  int Collect(std::span<epoll_event> into) {
    size_t count = 0;
    std::erase_if(queue_, [&](EpollInterest* interest) {
      if (count == into.size()) return false;
      const uint32_t events = EventsOf(*interest);
      if (events != 0) into[count++] = {events, interest->event.data};
      interest->queued = events != 0 && (interest->event.events & EPOLLET) == 0;
      return !interest->queued;
    });
    return static_cast<int>(count);
  }

  void Close() override {
    while (!entries_.empty()) Change(EPOLL_CTL_DEL, entries_.begin()->first, nullptr);
  }

 private:
  static uint32_t EventsOf(const EpollInterest& interest) {
    return interest.target->Ready() & (interest.event.events | EPOLLERR | EPOLLHUP);
  }

  std::map<Descriptor*, EpollInterest> entries_;
  std::vector<EpollInterest*> queue_;
};

namespace {

class EventCounter final : public Descriptor {
 public:
  uint32_t Ready() const override { return count_ > 0 ? EPOLLIN | EPOLLOUT : EPOLLOUT; }

  long Read(std::span<char> into, bool) override {
    if (count_ == 0) return Fail(EAGAIN);
    std::memcpy(into.data(), &count_, sizeof(count_));
    count_ = 0;
    return sizeof(count_);
  }

  long Write(std::span<const iovec> pieces) override {
    count_ += *static_cast<const uint64_t*>(pieces.front().iov_base);
    NotifyWaiters(EPOLLIN);
    return sizeof(count_);
  }

 private:
  uint64_t count_ = 0;
};

struct DescriptorTable {
  std::vector<std::shared_ptr<Descriptor>> open;
  std::vector<size_t> free;
  ino_t last_inode = 0;
};

DescriptorTable& Descriptors() {
  static auto* const table = new DescriptorTable;
  return *table;
}

Nanos DeadlineIn(int milliseconds) {
  return milliseconds < 0 ? kForever : Clock() + milliseconds * kMillisecond;
}

int PollOnce(std::span<pollfd> all) {
  int count = 0;
  for (pollfd& one : all) {
    const Descriptor* const descriptor = FindDescriptor(one.fd);
    const uint32_t wanted = one.events | POLLERR | POLLHUP;
    one.revents = static_cast<short>(descriptor != nullptr ? descriptor->Ready() & wanted
                                     : one.fd >= 0         ? POLLNVAL
                                                           : 0);
    count += one.revents != 0 ? 1 : 0;
  }
  return count;
}

}  // namespace

void Descriptor::NotifyWaiters(uint32_t events) {
  for (EpollInterest* interest : interests) {
    if ((events & (interest->event.events | EPOLLERR | EPOLLHUP)) != 0) {
      interest->epoll->Enqueue(interest);
    }
  }
  for (const auto& [key, wanted] : polls) {
    if ((events & (wanted | POLLERR | POLLHUP)) != 0) Wake(key);
  }
}

int AddDescriptor(std::shared_ptr<Descriptor> descriptor) {
  DescriptorTable& table = Descriptors();
  if (table.free.empty()) {
    table.free.push_back(table.open.size());
    table.open.emplace_back();
  }
  const size_t index = table.free.back();
  table.free.pop_back();
  if (descriptor->copies++ == 0) descriptor->inode = ++table.last_inode;
  table.open[index] = std::move(descriptor);
  return kFirstSimulatedFd + static_cast<int>(index);
}

Descriptor* FindDescriptor(int fd) {
  if (fd < kFirstSimulatedFd) return nullptr;
  const auto index = static_cast<size_t>(fd - kFirstSimulatedFd);
  return index < Descriptors().open.size() ? Descriptors().open[index].get() : nullptr;
}

extern "C" {

int close(int fd) {
  Descriptor* const descriptor = FindDescriptor(fd);
  if (descriptor == nullptr) return fd < kFirstSimulatedFd ? CloseFile(fd) : Fail(EBADF);
  if (--descriptor->copies == 0) {
    while (!descriptor->interests.empty()) {
      descriptor->interests.back()->epoll->Change(EPOLL_CTL_DEL, descriptor, nullptr);
    }
    descriptor->Close();
  }
  Descriptors().open[fd - kFirstSimulatedFd] = nullptr;
  Descriptors().free.push_back(fd - kFirstSimulatedFd);
  return 0;
}

ssize_t read(int fd, void* into, size_t size) {
  Descriptor* const descriptor = FindDescriptor(fd);
  if (descriptor == nullptr) return Real(SYS_read, fd, into, size);
  return descriptor->Read({static_cast<char*>(into), size}, /*peek=*/false);
}

ssize_t write(int fd, const void* bytes, size_t size) {
  Descriptor* const descriptor = FindDescriptor(fd);
  if (descriptor == nullptr) return WriteToFile(fd, bytes, size, /*offset=*/-1);
  const iovec piece = {const_cast<void*>(bytes), size};
  return descriptor->Write({&piece, 1});
}

// Simulated descriptors never block, so their flags mean nothing.
int fcntl(int fd, int command, ...) {
  va_list list;
  va_start(list, command);
  void* const argument = va_arg(list, void*);
  va_end(list);
  if (FindDescriptor(fd) == nullptr) return Real(SYS_fcntl, fd, command, argument);
  if (command != F_DUPFD && command != F_DUPFD_CLOEXEC) return 0;
  return AddDescriptor(Descriptors().open[fd - kFirstSimulatedFd]);
}

int fstat(int fd, struct stat* status) noexcept {
  const Descriptor* const descriptor = FindDescriptor(fd);
  if (descriptor == nullptr) return Real(SYS_fstat, fd, status);
  *status = {};
  status->st_ino = descriptor->inode;
  return 0;
}

int ioctl(int fd, unsigned long request, ...) noexcept {
  va_list list;
  va_start(list, request);
  int* const argument = va_arg(list, int*);
  va_end(list);
  Descriptor* const descriptor = FindDescriptor(fd);
  return descriptor != nullptr ? descriptor->Control(request, argument)
                               : Real(SYS_ioctl, fd, request, argument);
}

int eventfd(unsigned initial, int) noexcept {
  CHECK(initial == 0);
  return AddDescriptor(std::make_shared<EventCounter>());
}
int eventfd_read(int fd, eventfd_t* value) { return read(fd, value, sizeof(*value)) < 0 ? -1 : 0; }
int eventfd_write(int fd, eventfd_t value) { return write(fd, &value, sizeof(value)) < 0 ? -1 : 0; }

int epoll_create1(int) noexcept { return AddDescriptor(std::make_shared<Epoll>()); }

int epoll_ctl(int epoll, int operation, int fd, epoll_event* event) noexcept {
  if (FindDescriptor(epoll) == nullptr || FindDescriptor(fd) == nullptr) return Fail(EBADF);
  return static_cast<Epoll*>(FindDescriptor(epoll))->Change(operation, FindDescriptor(fd), event);
}

int epoll_wait(int fd, epoll_event* events, int size, int milliseconds) {
  auto* const epoll = static_cast<Epoll*>(FindDescriptor(fd));
  const Nanos deadline = DeadlineIn(milliseconds);
  while (true) {
    const int count = epoll->Collect({events, static_cast<size_t>(size)});
    if (count > 0 || !Wait(epoll, deadline)) return count;
  }
}

int poll(pollfd* fds, nfds_t size, int milliseconds) {
  if (!Simulating()) return Real(SYS_poll, fds, size, milliseconds);
  const std::span all(fds, size);
  const Nanos deadline = DeadlineIn(milliseconds);
  int count = PollOnce(all);
  for (bool has_time = true; has_time && count == 0; count = PollOnce(all)) {
    for (const pollfd& one : all) {
      if (Descriptor* const descriptor = FindDescriptor(one.fd))
        descriptor->polls.emplace_back(&deadline, one.events);
    }
    has_time = Wait(&deadline, deadline);
    for (const pollfd& one : all) {
      if (Descriptor* const descriptor = FindDescriptor(one.fd)) {
        std::erase_if(descriptor->polls, [&](const auto& poll) { return poll.first == &deadline; });
      }
    }
  }
  return count;
}

}  // extern "C"

}  // namespace holdfast::simulation::kernel
