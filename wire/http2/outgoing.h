// Buffers the gRPC messages that wait to be sent to a client, each with its length prefix. Small
// messages are copied into the buffer's own memory, a large grpc::ByteBuffer is shared with its
// other users, and an absl::Cord is taken over. Only one thread at a time may use it.
#pragma once

#include <google/protobuf/message_lite.h>
#include <grpcpp/support/byte_buffer.h>

#include <cstddef>
#include <span>
#include <string>
#include <vector>

#include "absl/strings/cord.h"

namespace holdfast::server {

class OutgoingMessages {
 public:
  // Messages are copied together up to this size, so that they share frames and system calls.
  static constexpr size_t kGatherBytes = size_t{16} << 10;

  OutgoingMessages() = default;
  // Creates a buffer that holds the serialized `message`.
  // REQUIRES: `length` is what ByteSizeLong has just returned.
  OutgoingMessages(const google::protobuf::MessageLite& message, size_t length);
  // A message of at least kGatherBytes is not copied, so an event exists only once, however many
  // watchers wait for it.
  explicit OutgoingMessages(const grpc::ByteBuffer& message);
  // The message is not copied, and its chunks are freed as they are taken.
  explicit OutgoingMessages(absl::Cord message);

  // Returns the bytes that have not been taken yet, length prefixes included.
  size_t size() const {
    return own_.size() - own_taken_ + chunks_.size() + shared_bytes_ - shared_taken_;
  }
  // These return the memory that only this buffer holds, and that which it shares with others.
  size_t own_bytes() const { return own_.size() + chunks_.size(); }
  size_t shared_bytes() const { return shared_bytes_; }
  // Returns a key that is equal for all buffers that share the same message, or null if nothing is
  // shared.
  const void* shared_key() const { return shared_.empty() ? nullptr : shared_.front().begin(); }
  bool CanAppend() const {
    return own_.size() < kGatherBytes && chunks_.empty() && shared_bytes_ == 0;
  }

  // Adds the messages of `next` at the end.
  // REQUIRES: CanAppend(), and nothing has been taken from `next`.
  void Append(OutgoingMessages next);
  // Moves as many bytes as fit to `into`, and returns their number.
  size_t Take(std::span<char> into);
  void Clear();

 private:
  std::string own_;
  size_t own_taken_ = 0;
  // At most one of these two is sent after own_.
  absl::Cord chunks_;
  std::vector<grpc::Slice> shared_;  // The slices are in reverse order.
  size_t slice_taken_ = 0;
  size_t shared_bytes_ = 0;
  size_t shared_taken_ = 0;
};

}  // namespace holdfast::server
