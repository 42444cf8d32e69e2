// Follows the sockets that gRPC opens for one channel, so that its connection attempts can be ended
// (channel.h). gRPC's only hook for that is a socket mutator. Its setter is public, but no
// installed header defines its struct, whose layout has not changed since gRPC 1.38.
//
// All methods are thread-safe.
#pragma once

#include <sys/types.h>

#include <functional>
#include <memory>
#include <mutex>
#include <vector>

#include <grpcpp/support/channel_arguments.h>

#include "absl/time/time.h"

namespace holdfast::internal {

class ChannelSockets {
 public:
  // Returns the sockets of the channel that is created with `arguments`. `on_open` is called for
  // each new socket, with locks of gRPC held.
  static std::shared_ptr<ChannelSockets> Follow(grpc::ChannelArguments& arguments,
                                                std::function<void()> on_open);

  explicit ChannelSockets(std::function<void()> on_open) : on_open_(std::move(on_open)) {}

  // Records a new socket. Returns false if gRPC must not use it.
  bool Admit(int fd);
  // Returns true if one of the sockets has received a byte within that time.
  bool HasReceivedWithin(absl::Duration time);
  // Makes all later connection attempts fail before they send anything.
  void RefuseNew();
  // Shuts down the sockets that gRPC still has open. Returns false if there are none.
  bool ShutDown();

 private:
  // gRPC does not report that it has closed a socket, and its number may belong to any other file
  // by then. The inode tells them apart.
  struct Socket {
    int fd;
    dev_t device;
    ino_t inode;

    bool IsAt(int number) const;
  };

  void ForgetClosed();

  const std::function<void()> on_open_;
  std::mutex mutex_;
  bool refuses_ = false;
  std::vector<Socket> sockets_;
};

}  // namespace holdfast::internal
