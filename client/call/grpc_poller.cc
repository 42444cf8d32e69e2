#include "client/call/grpc_poller.h"

#include <dlfcn.h>
#include <fcntl.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <cstdint>
#include <filesystem>
#include <fstream>
#include <optional>
#include <sstream>
#include <string>
#include <system_error>

#include <grpc/grpc.h>

#include "absl/strings/numbers.h"
#include "base/file.h"

namespace holdfast::internal {
namespace {

struct GrpcWakeup {
  int fd = -1;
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

// gRPC registers its wakeup descriptor with the address of one of its global variables. Each line
// of the kernel's list is like "tfd: 4 events: 80000019 data: 7f52283a1c08 ...".
std::optional<GrpcWakeup> GrpcWakeupIn(const std::string& epoll) {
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
      return GrpcWakeup{fd, event};
    }
  }
  return std::nullopt;
}

}  // namespace

void ReplaceInheritedGrpcPoller() {
  std::error_code error;
  for (std::filesystem::directory_iterator entry("/proc/self/fd", error), end;
       !error && entry != end; entry.increment(error)) {
    const std::string name = entry->path().filename();
    if (KindOfDescriptor(name) != "anon_inode:[eventpoll]") continue;
    std::optional<GrpcWakeup> wakeup = GrpcWakeupIn(name);
    int epoll = -1;
    if (!wakeup.has_value() || !absl::SimpleAtoi(name, &epoll)) continue;
    const base::OwnedFd new_epoll(epoll_create1(EPOLL_CLOEXEC));
    const base::OwnedFd new_wakeup(eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC));
    // Without descriptors, gRPC must still not use those of the parent.
    if (dup3(new_epoll.get(), epoll, O_CLOEXEC) < 0) close(epoll);
    dup3(new_wakeup.get(), wakeup->fd, O_CLOEXEC);
    epoll_ctl(epoll, EPOLL_CTL_ADD, wakeup->fd, &wakeup->event);
    return;
  }
}

}  // namespace holdfast::internal
