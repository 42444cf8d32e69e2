#include "wire/grpc/framing.h"

#include <fmt/format.h>
#include <zlib.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cstdint>

#include "absl/strings/escaping.h"
#include "base/check.h"
#include "base/percent.h"
#include "base/strings.h"
#include "base/utf8.h"

namespace holdfast::server {
namespace {

constexpr size_t kTimeoutDigitsMax = 8;
constexpr std::chrono::nanoseconds kTimeoutMax = std::chrono::years(100);
// Makes zlib detect gzip or deflate from the first bytes.
constexpr int kEitherFormat = MAX_WBITS + 32;
constexpr size_t kDecompressStepBytes = size_t{16} << 10;

// Stops at `max_bytes`, however much more the input would expand to (Wire W6).
absl::Status DecompressMessage(std::string_view compressed, size_t max_bytes, std::string* out) {
  z_stream stream{};
  CHECK(inflateInit2(&stream, kEitherFormat) == Z_OK);
  stream.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(compressed.data()));
  stream.avail_in = static_cast<uInt>(compressed.size());
  std::array<char, kDecompressStepBytes> step;
  int result = Z_OK;
  out->clear();
  while (result == Z_OK && out->size() <= max_bytes) {
    stream.next_out = reinterpret_cast<Bytef*>(step.data());
    stream.avail_out = step.size();
    result = inflate(&stream, Z_NO_FLUSH);
    out->append(step.data(), step.size() - stream.avail_out);
  }
  inflateEnd(&stream);
  if (out->size() > max_bytes) {
    return absl::ResourceExhaustedError(
        fmt::format("Received message larger than max after decompression ({})", max_bytes));
  }
  if (result == Z_STREAM_END && stream.avail_in == 0) return absl::OkStatus();
  return absl::InternalError("grpc: failed to decompress the received message");
}

}  // namespace

std::string MessagePrefix(size_t length) {
  std::string prefix(1, '\0');
  base::AppendBigEndian32(prefix, static_cast<uint32_t>(length));
  return prefix;
}

bool IsGrpcContentType(std::string_view type) {
  constexpr std::string_view kGrpc = "application/grpc";
  if (!type.starts_with(kGrpc)) return false;
  type.remove_prefix(kGrpc.size());
  return type.empty() || type.front() == '+' || type.front() == ';';
}

std::optional<std::chrono::nanoseconds> ParseGrpcTimeout(std::string_view text) {
  using namespace std::chrono_literals;
  constexpr std::string_view kLetters = "HMSmun";
  constexpr std::array<std::chrono::nanoseconds, 6> kUnits = {1h, 1min, 1s, 1ms, 1us, 1ns};
  if (text.size() < 2 || text.size() > kTimeoutDigitsMax + 1) return std::nullopt;
  uint32_t count = 0;
  const auto [end, error] = std::from_chars(text.data(), &text.back(), count);
  const size_t unit = kLetters.find(text.back());
  if (error != std::errc() || end != &text.back() || unit == std::string_view::npos) {
    return std::nullopt;
  }
  return count > kTimeoutMax / kUnits[unit] ? kTimeoutMax : count * kUnits[unit];
}

std::string EscapeStatusText(std::string_view text) {
  constexpr size_t kEscapeBytes = 3;
  for (size_t length = kStatusTextBytesMax;;) {
    // Truncates between characters, because some clients throw on a partial one.
    text = text.substr(0, base::CharacterStart(text, length));
    std::string escaped = base::PercentEncodedForGrpc(text);
    if (escaped.size() <= kStatusTextBytesMax) return escaped;
    length = text.size() - 1 - (escaped.size() - kStatusTextBytesMax - 1) / kEscapeBytes;
  }
}

std::optional<std::string> DecodeBinaryValue(std::string_view text) {
  std::string bytes;
  if (!absl::Base64Unescape(base::ToAbsl(text), &bytes)) return std::nullopt;
  return bytes;
}

std::string EncodeBinaryValue(std::string_view bytes) {
  std::string text = absl::Base64Escape(base::ToAbsl(bytes));
  text.erase(text.find_last_not_of('=') + 1);
  return text;
}

void MessageReader::Add(std::string_view bytes) { buffer_ += bytes; }

absl::StatusOr<size_t> MessageReader::NextMessageBytes() const {
  const std::string_view rest = std::string_view(buffer_).substr(taken_);
  if (rest.size() < kMessagePrefixBytes) return 0;
  if (rest[0] != 0 && (rest[0] != 1 || !may_be_compressed_)) {
    return absl::InternalError("grpc: the compressed flag of a message does not fit grpc-encoding");
  }
  const size_t length = base::ReadBigEndian32(rest.substr(1));
  if (length > max_bytes_) {
    // This is the message of gRPC's core, which tells clients that nothing was done.
    return absl::ResourceExhaustedError(
        fmt::format("Received message larger than max ({} vs. {})", length, max_bytes_));
  }
  return rest.size() < kMessagePrefixBytes + length ? 0 : kMessagePrefixBytes + length;
}

absl::StatusOr<std::string_view> MessageReader::Take() {
  const std::string_view whole =
      std::string_view(buffer_).substr(taken_, NextMessageBytes().value_or(0));
  CHECK(!whole.empty());
  taken_ += whole.size();
  const std::string_view message = whole.substr(kMessagePrefixBytes);
  if (whole[0] == 0 || message.empty()) return message;
  if (absl::Status status = DecompressMessage(message, max_bytes_, &decompressed_); !status.ok())
    return status;
  return decompressed_;
}

void MessageReader::Shrink() {
  std::string().swap(decompressed_);
  // Do not compact after each of many small messages, so that a byte is moved at most once on
  // average.
  if (taken_ < pending_bytes()) return;
  buffer_.substr(taken_).swap(buffer_);
  taken_ = 0;
}

}  // namespace holdfast::server
