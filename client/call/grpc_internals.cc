#include "client/call/grpc_internals.h"

#include <dlfcn.h>
#include <fcntl.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <atomic>
#include <cstdint>
#include <filesystem>
#include <fstream>
#include <optional>
#include <sstream>
#include <string>
#include <system_error>

#include <grpc/grpc.h>

#include "absl/base/internal/sysinfo.h"
#include "absl/strings/numbers.h"
#include "base/file.h"
#include "client/call/tested_grpc.h"

namespace holdfast::internal {
namespace {

struct GrpcPoller {
  int epoll = -1;
  int wakeup = -1;
  epoll_event event = {};
};

std::string KindOfDescriptor(const std::string& number) {
  std::error_code error;
  return std::filesystem::read_symlink("/proc/self/fd/" + number, error);
}

bool PointsIntoGrpc(const void* pointer) {
  Dl_info target = {};
  Dl_info library = {};
  return dladdr(pointer, &target) != 0 &&
         dladdr(reinterpret_cast<const void*>(&grpc_init), &library) != 0 &&
         target.dli_fbase == library.dli_fbase;
}

// Recognizes gRPC's epoll instance by its wakeup descriptor, which gRPC registers with the address
// of one of its global variables. Each line of the kernel's list looks like "tfd: 4 events:
// 80000019 data: 7f52283a1c08 ...".
std::optional<GrpcPoller> GrpcPollerAt(const std::string& epoll) {
  int number = -1;
  if (KindOfDescriptor(epoll) != "anon_inode:[eventpoll]" || !absl::SimpleAtoi(epoll, &number))
    return std::nullopt;
  std::ifstream list("/proc/self/fdinfo/" + epoll);
  for (std::string line; std::getline(list, line);) {
    std::istringstream words(line);
    std::string first;
    std::string label;
    int fd = -1;
    uint32_t events = 0;
    uint64_t data = 0;
    words >> first >> fd >> std::hex >> label >> events >> label >> data;
    const epoll_event event = {.events = events, .data = {.u64 = data}};
    if (words && first == "tfd:" && PointsIntoGrpc(event.data.ptr) &&
        KindOfDescriptor(std::to_string(fd)) == "anon_inode:[eventfd]") {
      return GrpcPoller{number, fd, event};
    }
  }
  return std::nullopt;
}

std::optional<GrpcPoller> FindGrpcPoller() {
  std::error_code error;
  for (std::filesystem::directory_iterator entry("/proc/self/fd", error), end;
       !error && entry != end; entry.increment(error)) {
    if (const auto poller = GrpcPollerAt(entry->path().filename())) return poller;
  }
  return std::nullopt;
}

// Opens a placeholder descriptor with this number. Returns false if the number is in use.
bool OccupyDescriptor(int number) {
  const int some = eventfd(0, EFD_CLOEXEC);
  if (some == number) return true;
  const base::OwnedFd owned(some);
  const int copy = fcntl(some, F_DUPFD_CLOEXEC, number);
  if (copy != number && copy >= 0) close(copy);
  return copy == number;
}

// Whether one of gRPC's detached threads is still ending. It takes locks of Abseil as it ends, and
// a child that inherited one of them locked would hang. Sleeping threads do not count: they belong
// to another copy of gRPC in this process, such as Python's.
bool ThreadsAreEnding() {
  std::error_code error;
  for (std::filesystem::directory_iterator thread("/proc/self/task", error), end;
       !error && thread != end; thread.increment(error)) {
    std::string id;
    std::string name;
    char state = 'S';
    std::ifstream(thread->path() / "stat") >> id >> name >> state;
    const bool of_grpc =
        name == "(grpc_shutdown)" || name == "(event_engine)" || name == "(timer_manager)";
    if (of_grpc && state != 'S') return true;
  }
  return false;
}

// The descriptors that gRPC kept when it last shut down, in this process or in an ancestor. The
// object is never freed.
std::atomic<const GrpcPoller*> kept_poller = nullptr;

}  // namespace

void FinishAbseilSetup() { absl::base_internal::NominalCPUFrequency(); }

bool IsGrpcRunning() { return grpc_is_initialized() != 0; }

bool HasGrpcEnded() { return !IsGrpcRunning() && !ThreadsAreEnding(); }

void RememberGrpcPoller() {
  if (kept_poller != nullptr) return;
  if (const auto poller = FindGrpcPoller()) kept_poller = new GrpcPoller(*poller);
}

bool ReplaceInheritedGrpcPoller() {
  std::optional<GrpcPoller> poller = FindGrpcPoller();
  if (!poller.has_value()) {
    if (kept_poller == nullptr) return true;
    poller = *kept_poller;
    if (!OccupyDescriptor(poller->epoll)) return false;
    if (!OccupyDescriptor(poller->wakeup)) {
      close(poller->epoll);
      return false;
    }
  }
  const base::OwnedFd epoll(epoll_create1(EPOLL_CLOEXEC));
  const base::OwnedFd wakeup(eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC));
  return epoll.valid() && wakeup.valid() && dup3(epoll.get(), poller->epoll, O_CLOEXEC) >= 0 &&
         dup3(wakeup.get(), poller->wakeup, O_CLOEXEC) >= 0 &&
         epoll_ctl(poller->epoll, EPOLL_CTL_ADD, poller->wakeup, &poller->event) == 0;
}

}  // namespace holdfast::internal
