#include "client/call/channel_sockets.h"

#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <utility>

#include <grpc/support/sync.h>

#include "base/file.h"
#include "client/call/tested_grpc.h"

namespace holdfast::internal {
namespace {

struct SocketMutator;

// The layout of grpc_socket_mutator_vtable in gRPC's src/core/lib/iomgr/socket_mutator.h.
struct SocketMutatorFunctions {
  bool (*mutate_fd)(int fd, SocketMutator* mutator);
  int (*compare)(SocketMutator* first, SocketMutator* second);
  void (*destroy)(SocketMutator* mutator);
  void (*mutate_fd_2)();  // If it is null, gRPC calls mutate_fd.
};

// The first two fields are those of grpc_socket_mutator.
struct SocketMutator {
  const SocketMutatorFunctions* functions;
  gpr_refcount references;
  std::shared_ptr<ChannelSockets> sockets;
};

constexpr SocketMutatorFunctions kSocketMutatorFunctions = {
    .mutate_fd = [](int fd, SocketMutator* mutator) { return mutator->sockets->Admit(fd); },
    .compare = [](SocketMutator* first,
                  SocketMutator* second) { return first < second   ? -1
                                                  : first > second ? 1
                                                                   : 0; },
    .destroy = [](SocketMutator* mutator) { delete mutator; },
    .mutate_fd_2 = nullptr};

// The beginning of the kernel's tcp_info. That of older C libraries ends before the counts of
// bytes.
struct TcpCounts {
  std::array<uint32_t, 13> state_and_times;
  uint32_t ms_since_data_received;
  std::array<uint32_t, 18> windows_and_rates;
  uint64_t bytes_received;
};
static_assert(offsetof(TcpCounts, ms_since_data_received) ==
              offsetof(tcp_info, tcpi_last_data_recv));

}  // namespace

std::shared_ptr<ChannelSockets> ChannelSockets::Follow(grpc::ChannelArguments& arguments,
                                                       std::function<void()> on_open) {
  auto sockets = std::make_shared<ChannelSockets>(std::move(on_open));
  auto* const mutator = new SocketMutator{&kSocketMutatorFunctions, {}, sockets};
  gpr_ref_init(&mutator->references, 1);
  arguments.SetSocketMutator(reinterpret_cast<grpc_socket_mutator*>(mutator));  // It takes it over.
  return sockets;
}

bool ChannelSockets::Socket::IsAt(int number) const {
  struct stat status = {};
  return fstat(number, &status) == 0 && status.st_dev == device && status.st_ino == inode;
}

void ChannelSockets::ForgetClosed() {
  std::erase_if(sockets_, [](const Socket& socket) { return !socket.IsAt(socket.fd); });
}

bool ChannelSockets::Admit(int fd) {
  {
    const std::lock_guard lock(mutex_);
    if (refuses_) return false;
    ForgetClosed();
    struct stat status = {};
    if (fstat(fd, &status) == 0) sockets_.push_back({fd, status.st_dev, status.st_ino});
  }
  on_open_();
  return true;
}

bool ChannelSockets::HasReceivedWithin(absl::Duration time) {
  const std::lock_guard lock(mutex_);
  ForgetClosed();
  return std::ranges::any_of(sockets_, [time](const Socket& socket) {
    TcpCounts counts = {};
    socklen_t size = sizeof(counts);
    return getsockopt(socket.fd, IPPROTO_TCP, TCP_INFO, &counts, &size) == 0 &&
           counts.bytes_received > 0 && absl::Milliseconds(counts.ms_since_data_received) < time;
  });
}

void ChannelSockets::RefuseNew() {
  const std::lock_guard lock(mutex_);
  refuses_ = true;
}

bool ChannelSockets::ShutDown() {
  const std::lock_guard lock(mutex_);
  ForgetClosed();
  for (const Socket& socket : sockets_) {
    // Unlike gRPC's descriptor, a copy cannot turn into another file after the check.
    const base::OwnedFd copy(fcntl(socket.fd, F_DUPFD_CLOEXEC, 0));
    if (copy.valid() && socket.IsAt(copy.get())) shutdown(copy.get(), SHUT_RDWR);
  }
  return !sockets_.empty();
}

}  // namespace holdfast::internal
