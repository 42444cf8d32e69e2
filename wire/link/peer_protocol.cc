#include "wire/link/peer_protocol.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "absl/strings/ascii.h"
#include "wire/grpc/framing.h"
#include "wire/link/limits.h"

namespace holdfast::server {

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

absl::Status TooManyCalls() {
  return absl::UnavailableError(
      fmt::format("{} calls are open on this link", PeerLimits::kMaxCalls));
}

absl::Status StatusFromWire(uint32_t code, std::string_view text) {
  std::string safe(text.substr(0, kStatusTextBytesMax));
  std::ranges::replace_if(safe, absl::ascii_iscntrl, ' ');
  const bool known = code <= static_cast<uint32_t>(absl::StatusCode::kUnauthenticated);
  return {known ? static_cast<absl::StatusCode>(code) : absl::StatusCode::kUnknown, safe};
}

}  // namespace holdfast::server
