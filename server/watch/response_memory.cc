#include "server/watch/response_memory.h"

#include <algorithm>

#include "base/memory_pressure.h"

namespace holdfast::server::watch {
namespace {

// What a reference to an event takes on its way through the transport.
constexpr size_t kReferenceBytes = 192;
// The transport copies a message up to this size anyway.
constexpr size_t kCopiedByTransportBytes = size_t{16} << 10;
// A conversion proceeds in pieces of this size or of one event, and holds a few copies of each.
constexpr size_t kConvertedPieceBytes = size_t{64} << 10;
constexpr size_t kCopiesInConversion = 4;

size_t BytesOf(std::span<const Delivery> events) {
  size_t bytes = 0;
  for (const Delivery& event : events) bytes += event.bytes->size();
  return bytes;
}

// Very small events take less memory as one string than the references to them would.
bool AreJoined(size_t events, size_t bytes) {
  return bytes > kCopiedByTransportBytes && bytes < events * kReferenceBytes;
}

WatchMessage MessageOf(std::span<const Delivery> events, size_t bytes) {
  WatchMessage message;
  message.event_bytes = bytes;
  if (!AreJoined(events.size(), bytes)) {
    message.events.reserve(events.size());
    for (const Delivery& event : events) message.events.push_back(event.bytes);
    return message;
  }
  auto joined = std::make_shared<std::string>();
  joined->reserve(bytes);
  for (const Delivery& event : events) *joined += *event.bytes;
  message.events.push_back(std::move(joined));
  return message;
}

}  // namespace

std::vector<WatchMessage> MessagesOf(std::span<const Delivery> events, size_t fragment_bytes) {
  std::vector<WatchMessage> messages;
  while (!events.empty()) {
    size_t count = 1;
    size_t bytes = events.front().bytes->size();
    while (count < events.size() && bytes + events[count].bytes->size() < fragment_bytes)
      bytes += events[count++].bytes->size();
    messages.push_back(MessageOf(events.first(count), bytes));
    events = events.subspan(count);
  }
  return messages;
}

size_t ResponseMemory::OwnBytesOf(std::span<const Delivery> events, bool is_converted) {
  const size_t bytes = BytesOf(events);
  const size_t references = AreJoined(events.size(), bytes) ? 1 : events.size();
  size_t piece = std::min(bytes, kConvertedPieceBytes);
  for (const Delivery& event : events) piece = std::max(piece, event.bytes->size());
  return references * kReferenceBytes + (is_converted ? kCopiesInConversion * piece : 0);
}

bool ResponseMemory::IsFull(size_t account) const {
  return account >= base::MemoryPressure::Usable(limit_);
}

bool ResponseMemory::HasRoom(const Request& request) const {
  if (request.own_bytes > small_bytes_ && IsFull(own_bytes_)) return false;
  const std::lock_guard lock(mutex_);
  return !IsFull(event_bytes_) || shared_.contains(request.key);
}

std::optional<ResponseMemory::Response> ResponseMemory::TryHold(const Request& request,
                                                                std::span<const Delivery> events,
                                                                size_t fragment_bytes) {
  if (!HasRoom(request)) return std::nullopt;
  const Messages messages = Share(request.key, events, fragment_bytes);
  own_bytes_ += request.own_bytes;
  return Response{.messages = *messages,
                  .hold = {this, [this, bytes = request.own_bytes, messages](const void* /*self*/) {
                             Release(own_bytes_, bytes);
                           }}};
}

ResponseMemory::Messages ResponseMemory::Share(const Key& key, std::span<const Delivery> events,
                                               size_t fragment_bytes) {
  const std::lock_guard lock(mutex_);
  Messages::weak_type& entry = shared_[key];
  if (Messages known = entry.lock()) return known;
  const size_t bytes = BytesOf(events);
  event_bytes_ += bytes;
  const auto release = [this, key, bytes](const std::vector<WatchMessage>* messages) {
    delete messages;
    {
      const std::lock_guard guard(mutex_);
      // Another thread may have made the same response again meanwhile.
      const auto it = shared_.find(key);
      if (it != shared_.end() && it->second.expired()) shared_.erase(it);
    }
    Release(event_bytes_, bytes);
  };
  Messages messages(new std::vector<WatchMessage>(MessagesOf(events, fragment_bytes)), release);
  entry = messages;
  return messages;
}

void ResponseMemory::Release(std::atomic<size_t>& account, size_t bytes) {
  const size_t before = account.fetch_sub(bytes);
  if (IsFull(before) && !IsFull(before - bytes)) on_room_();
}

}  // namespace holdfast::server::watch
