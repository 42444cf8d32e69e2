// What gRPC adds to HTTP/2 (its PROTOCOL-HTTP2.md): messages with their length in front, and the
// forms of a few headers. No I/O. Threads: one at a time.
#pragma once

#include <chrono>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"

namespace holdfast::server {

// Before each message: whether it is packed, and its length.
inline constexpr size_t kMessagePrefixBytes = 5;
// Of `grpc-message`: clients refuse trailers of more than 8 KiB.
inline constexpr size_t kStatusTextBytesMax = 4096;

std::string MessagePrefix(size_t length);
bool IsGrpcContentType(std::string_view type);
// Up to eight digits and one of H M S m u n; what is longer than a hundred years is that long.
std::optional<std::chrono::nanoseconds> ParseGrpcTimeout(std::string_view text);
// For `grpc-message`: percent-encoded, and cut at the limit.
std::string EscapeStatusText(std::string_view text);
// The values of metadata whose key ends in -bin: base64, with or without padding.
std::optional<std::string> DecodeBinaryValue(std::string_view text);
std::string EncodeBinaryValue(std::string_view bytes);

// Cuts the body of a request into its messages. Holds what has come, never what a prefix promises.
class MessageReader {
 public:
  // `may_be_packed`: the request names gzip or deflate. The limit holds for both forms.
  MessageReader(size_t max_bytes, bool may_be_packed)
      : max_bytes_(max_bytes), may_be_packed_(may_be_packed) {}

  void Add(std::string_view bytes);
  // Bytes that have come and were not taken.
  size_t waiting() const { return buffer_.size() - taken_; }
  size_t held_bytes() const { return buffer_.size(); }

  // How many of those are the next message, if it is whole; else 0.
  // ResourceExhausted: too large. Internal: no message. The texts are for the client.
  absl::StatusOr<size_t> NextBytes() const;
  // Valid until the next change. REQUIRES: it is whole. Errors as above, of a packed one.
  absl::StatusOr<std::string_view> Take();
  // Gives back the memory of what was taken.
  void Shrink();

 private:
  size_t max_bytes_;
  bool may_be_packed_;
  std::string buffer_;
  size_t taken_ = 0;
  std::string unpacked_;
};

}  // namespace holdfast::server
