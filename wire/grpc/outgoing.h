// Messages on their way to a client, each with its prefix. Threads: one at a time.
#pragma once

#include <google/protobuf/message_lite.h>
#include <grpcpp/support/byte_buffer.h>

#include <cstddef>
#include <span>
#include <string>
#include <vector>

namespace holdfast::server {

class Outgoing {
 public:
  // Up to this size messages are copied together, to share frames and system calls.
  static constexpr size_t kGatherBytes = size_t{16} << 10;

  Outgoing() = default;
  // REQUIRES: `length` is what ByteSizeLong has just returned.
  Outgoing(const google::protobuf::MessageLite& message, size_t length);
  // A large one is not copied: an event exists once, however many watchers wait for it.
  explicit Outgoing(const grpc::ByteBuffer& message);

  size_t size() const { return own_.size() - own_taken_ + shared_bytes_ - shared_taken_; }
  // What it holds, until the last byte is taken.
  size_t own_bytes() const { return own_.size(); }
  size_t shared_bytes() const { return shared_bytes_; }
  // The same for all that wait with the same event. Null: nothing is shared.
  const void* shared_key() const { return shared_.empty() ? nullptr : shared_.front().begin(); }
  bool HasRoom() const { return own_.size() < kGatherBytes && shared_bytes_ == 0; }

  // REQUIRES: HasRoom().
  void Append(Outgoing next);
  // How many bytes it has moved there.
  size_t Take(std::span<char> into);
  void Clear();

 private:
  std::string own_;
  size_t own_taken_ = 0;
  std::vector<grpc::Slice> shared_;  // behind own_; the next one last
  size_t slice_taken_ = 0;
  size_t shared_bytes_ = 0;
  size_t shared_taken_ = 0;
};

}  // namespace holdfast::server
