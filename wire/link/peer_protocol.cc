#include "wire/link/peer_protocol.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "absl/strings/ascii.h"
#include "base/crc32c.h"
#include "base/strings.h"
#include "wire/grpc/framing.h"

namespace holdfast::server {
namespace {

enum class FrameType : uint8_t { kOpen = 1, kData, kWritesDone, kEnd, kCredit, kPing, kPong };

// A header has the length and type, the call number, the CRC of the body, and the CRC of these
// three. With a single CRC, a corrupt length would make the reader wait for bytes that take minutes
// to arrive on a quiet connection.
constexpr size_t kHeadBytes = 16;
constexpr size_t kNumberBytes = 4;
constexpr uint32_t kNoTimeout = UINT32_MAX;

// Fills in the header of the frame that begins at `at` and extends to the end of `out`.
void FillFrameHeader(std::string* out, size_t at, FrameType type, uint32_t call) {
  const std::string_view body = std::string_view(*out).substr(at + kHeadBytes);
  std::string head;
  base::AppendBigEndian32(head, static_cast<uint32_t>(body.size() << 8) | uint32_t(type));
  base::AppendBigEndian32(head, call);
  base::AppendBigEndian32(head, base::Crc32c(body));
  std::string crc;
  base::AppendBigEndian32(crc, base::Crc32c(head));
  std::ranges::copy(crc, std::ranges::copy(head, out->data() + at).out);
}

// The body of every frame except kData is a number and a string.
void AppendControl(std::string* out, FrameType type, uint32_t call, uint32_t number = 0,
                   std::string_view text = {}) {
  const size_t at = out->size();
  out->append(kHeadBytes, '\0');
  base::AppendBigEndian32(*out, number);
  out->append(text.substr(0, kStatusTextBytesMax));
  FillFrameHeader(out, at, type, call);
}

void AppendEnd(std::string* out, uint32_t call, const absl::Status& status) {
  AppendControl(out, FrameType::kEnd, call, uint32_t(status.code()), base::Message(status));
}

absl::Status TooManyCalls() {
  return absl::UnavailableError(
      fmt::format("{} calls are open on this link", PeerLimits::kMaxCalls));
}

// Builds the status that the other end has sent, with a message that is safe to log. `code` is a
// gRPC status code. An invalid one becomes Unknown.
absl::Status StatusFromWire(uint32_t code, std::string_view text) {
  std::string safe(text.substr(0, kStatusTextBytesMax));
  std::ranges::replace_if(safe, absl::ascii_iscntrl, ' ');
  const bool known = code <= static_cast<uint32_t>(absl::StatusCode::kUnauthenticated);
  return {known ? static_cast<absl::StatusCode>(code) : absl::StatusCode::kUnknown, safe};
}

}  // namespace

void MessageQueue::Add(std::string message) {
  bytes_ += kMessagePrefixBytes + message.size();
  parts_.push_back(MessagePrefix(message.size()));
  if (!message.empty()) parts_.push_back(std::move(message));
}

void MessageQueue::MoveTo(char* into, size_t count) {
  bytes_ -= count;
  for (size_t done = 0; done < count;) {
    const size_t copied = parts_.front().copy(into + done, count - done, taken_);
    done += copied;
    taken_ += copied;
    if (taken_ < parts_.front().size()) break;
    parts_.pop_front();
    taken_ = 0;
  }
}

void PeerProtocol::Write(uint32_t call, std::string message) {
  if (CallState* state = Find(call)) state->queue.Add(std::move(message));
}

void PeerProtocol::Finish(uint32_t call, const absl::Status& status) {
  if (CallState* state = Find(call)) state->finish = status;
}

void PeerProtocol::Cancel(uint32_t call, std::string_view why) {
  if (calls_.erase(call) > 0) AppendEnd(&control_, call, absl::CancelledError(base::ToAbsl(why)));
}

size_t PeerProtocol::unsent(uint32_t call) const {
  const auto it = calls_.find(call);
  return it == calls_.end() ? 0 : it->second.queue.bytes();
}

size_t PeerProtocol::unsent() const {
  size_t bytes = 0;
  for (const auto& [call, state] : calls_) bytes += state.queue.bytes();
  return bytes;
}

void PeerProtocol::Ping() { AppendControl(&control_, FrameType::kPing, 0); }

PeerProtocol::CallState* PeerProtocol::Find(uint32_t call) {
  const auto it = calls_.find(call);
  return it == calls_.end() ? nullptr : &it->second;
}

absl::Status PeerProtocol::Feed(std::string_view bytes) {
  // Only a frame that began in an earlier read is copied: first its header, and then its body.
  while (!partial_.empty() && !bytes.empty()) {
    const size_t body = partial_.size() < kHeadBytes ? 0 : base::ReadBigEndian32(partial_) >> 8;
    const std::string_view missing = bytes.substr(0, kHeadBytes + body - partial_.size());
    bytes.remove_prefix(missing.size());
    std::string_view rest = partial_.append(missing);
    if (absl::Status taken = ProcessFrames(&rest); !taken.ok()) return taken;
    if (rest.empty()) partial_.clear();
  }
  if (absl::Status taken = ProcessFrames(&bytes); !taken.ok()) return taken;
  partial_.append(bytes);
  if (control_.size() <= PeerLimits::kControlBytes) return absl::OkStatus();
  return absl::ResourceExhaustedError("the peer sends requests but does not read the responses");
}

absl::Status PeerProtocol::ProcessFrames(std::string_view* rest) {
  std::string_view& bytes = *rest;
  while (bytes.size() >= kHeadBytes) {
    const auto word = [bytes](size_t i) {
      return base::ReadBigEndian32(bytes.substr(i * kNumberBytes));
    };
    // No part of a frame is used before its checksum is verified (Peers N2).
    if (word(3) != base::Crc32c(bytes.substr(0, kHeadBytes - kNumberBytes))) {
      return absl::DataLossError("a frame header was damaged in transit");
    }
    const size_t length = word(0) >> 8;
    if (length > PeerLimits::kChunkBytes) return absl::InvalidArgumentError("a frame is too long");
    if (bytes.size() < kHeadBytes + length) break;
    const std::string_view body = bytes.substr(kHeadBytes, length);
    if (word(2) != base::Crc32c(body)) return absl::DataLossError("a frame was damaged in transit");
    if (absl::Status taken = ProcessFrame(word(0) & 0xff, word(1), body); !taken.ok()) {
      return taken;
    }
    bytes.remove_prefix(kHeadBytes + length);
  }
  return absl::OkStatus();
}

absl::Status PeerProtocol::ProcessFrame(uint8_t type_byte, uint32_t call, std::string_view body) {
  const auto type = FrameType(type_byte);
  CallState* const state = Find(call);
  if (type == FrameType::kData) {
    if (state == nullptr) return absl::OkStatus();
    if (body.size() > state->receive_window)
      return absl::InvalidArgumentError("data exceeds the flow control window");
    state->receive_window -= body.size();
    sink_->OnData(call, body);
    return absl::OkStatus();
  }
  if (body.size() < kNumberBytes) return absl::InvalidArgumentError("a frame is too short");
  const uint32_t number = base::ReadBigEndian32(body);
  const std::string_view text = body.substr(kNumberBytes);
  switch (type) {
    case FrameType::kOpen:
      return ProcessOpen(call, number, text);
    case FrameType::kWritesDone:
      sink_->OnWritesDone(call);
      break;
    case FrameType::kEnd:
      calls_.erase(call);
      sink_->OnEnd(call, StatusFromWire(number, text));
      break;
    case FrameType::kCredit:
      if (state != nullptr) state->send_window += number;
      break;
    case FrameType::kPing:
      AppendControl(&control_, FrameType::kPong, 0);
      break;
    case FrameType::kPong:
      sink_->OnPong();
      break;
    default:  // Skip frame types that a later release adds.
      break;
  }
  return absl::OkStatus();
}

absl::Status PeerProtocol::ProcessOpen(uint32_t call, uint32_t timeout_ms, std::string_view path) {
  if (IsOutgoingCall(call) || calls_.contains(call)) {
    return absl::InvalidArgumentError("a call uses a number that is not available");
  }
  if (calls_.size() >= PeerLimits::kMaxCalls) {
    AppendEnd(&control_, call, TooManyCalls());
    return absl::OkStatus();
  }
  calls_.try_emplace(call);
  sink_->OnOpen(
      call, path,
      timeout_ms == kNoTimeout ? absl::InfiniteDuration() : absl::Milliseconds(timeout_ms));
  return absl::OkStatus();
}

absl::StatusOr<uint32_t> PeerProtocol::Open(std::string_view path, absl::Duration timeout) {
  if (calls_.size() >= PeerLimits::kMaxCalls) return TooManyCalls();
  // Call numbers wrap around. Busy leases use them up in a week, while the first call is still
  // open.
  do {
    last_call_ += 2;
  } while (!calls_.try_emplace(last_call_).second);
  AppendControl(&control_, FrameType::kOpen, last_call_,
                std::clamp<int64_t>(absl::ToInt64Milliseconds(timeout), 0, kNoTimeout), path);
  return last_call_;
}

void PeerProtocol::Consume(uint32_t call, size_t bytes) {
  CallState* const state = Find(call);
  if (state == nullptr) return;
  state->consumed += bytes;
  if (state->consumed < PeerLimits::kWindowBytes / 8) return;
  state->receive_window += state->consumed;
  AppendControl(&control_, FrameType::kCredit, call, std::exchange(state->consumed, 0));
}

void PeerProtocol::Produce(std::string* out, size_t bytes) {
  out->append(control_);
  control_.clear();
  const size_t chunk_bytes = std::min(bytes, PeerLimits::kChunkBytes);
  // Serve the calls round-robin, until a whole round has produced nothing (Peers N3).
  for (size_t idle = 0; idle < calls_.size() && out->size() < bytes;) {
    auto next = calls_.upper_bound(last_served_);
    if (next == calls_.end()) next = calls_.begin();
    last_served_ = next->first;
    idle = ProduceChunk(next->first, next->second, chunk_bytes, out) ? 0 : idle + 1;
  }
}

bool PeerProtocol::ProduceChunk(uint32_t call, CallState& state, size_t chunk_bytes,
                                std::string* out) {
  const size_t count = std::min({state.queue.bytes(), state.send_window, chunk_bytes});
  if (count > 0) {
    const size_t at = out->size();
    out->resize(at + kHeadBytes + count);
    state.queue.MoveTo(out->data() + at + kHeadBytes, count);
    state.send_window -= count;
    FillFrameHeader(out, at, FrameType::kData, call);
    return true;
  }
  if (state.queue.bytes() > 0 || !state.finish.has_value()) return false;
  if (IsOutgoingCall(call)) {
    AppendControl(out, FrameType::kWritesDone, call);
    state.finish.reset();
  } else {
    AppendEnd(out, call, *state.finish);
    calls_.erase(call);
  }
  return true;
}

}  // namespace holdfast::server
