// Converts Protobuf messages to and from gRPC's buffers, using only the public interfaces of both
// libraries. This file is header-only, so the code that includes it must link them.
#pragma once

#include <google/protobuf/message_lite.h>
#include <grpcpp/support/byte_buffer.h>
#include <grpcpp/support/proto_buffer_reader.h>
#include <grpcpp/support/slice.h>

#include <climits>
#include <cstdint>

namespace holdfast::base {

// Returns false if `bytes` is not a valid message. Passing the buffer by value is cheap, because
// the copy shares its bytes.
inline bool ParseFromBuffer(grpc::ByteBuffer bytes, google::protobuf::MessageLite* message) {
  grpc::ProtoBufferReader reader(&bytes);
  return reader.status().ok() && message->ParseFromZeroCopyStream(&reader);
}

// The result is not Valid() if the message exceeds Protobuf's limit of 2 GiB.
inline grpc::ByteBuffer SerializeToBuffer(const google::protobuf::MessageLite& message) {
  const size_t length = message.ByteSizeLong();
  if (length > INT_MAX) return {};
  grpc::Slice slice(length);
  // The cast is safe because the new slice is not shared yet.
  static_cast<void>(message.SerializeWithCachedSizesToArray(const_cast<uint8_t*>(slice.begin())));
  return {&slice, 1};
}

}  // namespace holdfast::base
