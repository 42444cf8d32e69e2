// Implements the framing that gRPC adds to HTTP/2 (see gRPC's PROTOCOL-HTTP2.md): length-prefixed
// messages, and the formats of a few headers. It does no I/O. Only one thread at a time may use a
// MessageReader.
#pragma once

#include <chrono>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"

namespace holdfast::server {

// Each message is preceded by a compression flag and its length.
inline constexpr size_t kMessagePrefixBytes = 5;
// The limit for the `grpc-message` trailer, because clients reject trailers of more than 8 KiB.
// EscapeStatusText truncates a longer text.
inline constexpr size_t kStatusTextBytesMax = 4096;

// Returns the prefix for an uncompressed message of `length` bytes.
std::string MessagePrefix(size_t length);
// Accepts application/grpc, alone or followed by "+" or ";" and any text.
bool IsGrpcContentType(std::string_view type);
// Parses `grpc-timeout`: up to eight digits and one of the units H, M, S, m, u and n. The result is
// capped at a hundred years. Returns nullopt if `text` is malformed.
std::optional<std::chrono::nanoseconds> ParseGrpcTimeout(std::string_view text);
// Percent-encodes `text` for `grpc-message`, and truncates it to kStatusTextBytesMax.
std::string EscapeStatusText(std::string_view text);
// These convert the values of metadata whose key ends in -bin, which are base64 with or without
// padding. Decoding returns nullopt for invalid base64, and encoding omits the padding.
std::optional<std::string> DecodeBinaryValue(std::string_view text);
std::string EncodeBinaryValue(std::string_view bytes);

// Splits the body of a request into its messages. It allocates memory only for bytes that have
// arrived, never for the length that a prefix announces.
class MessageReader {
 public:
  // `may_be_compressed` is true if the request declares gzip or deflate. `max_bytes` limits both
  // the compressed and the decompressed size of a message.
  MessageReader(size_t max_bytes, bool may_be_compressed)
      : max_bytes_(max_bytes), may_be_compressed_(may_be_compressed) {}

  // Appends the next bytes of the body, which may begin and end anywhere in a message.
  void Add(std::string_view bytes);
  // Returns the number of bytes that were added and not yet taken.
  size_t pending_bytes() const { return buffer_.size() - taken_; }
  // Like pending_bytes, but includes the taken messages that Shrink has not freed yet.
  size_t held_bytes() const { return buffer_.size(); }

  // Returns the size of the next message with its prefix, or 0 if it is not complete yet. Returns
  // ResourceExhausted if it is too large, and Internal if the prefix is invalid. The error messages
  // are meant for the client.
  absl::StatusOr<size_t> NextMessageBytes() const;
  // Removes and returns the next message, which is valid until the reader is next modified. A
  // compressed message can fail with the same errors as in NextMessageBytes.
  // REQUIRES: the message is complete.
  absl::StatusOr<std::string_view> Take();
  // Frees the memory of the messages that were taken.
  void Shrink();

 private:
  size_t max_bytes_;
  bool may_be_compressed_;
  std::string buffer_;
  size_t taken_ = 0;
  std::string decompressed_;
};

}  // namespace holdfast::server
