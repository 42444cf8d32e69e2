// Limits the memory of the large responses that wait for watchers (Wire W14).
//
// Watches that ask for the same share the events of a response, whenever they get it. So there are
// two accounts: one for the events, and one for what each watcher needs to send them. A response is
// admitted while an account is below its limit, so a response of any size gets its turn, and the
// account exceeds the limit by at most one.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "server/watch/watch_codec.h"
#include "server/watch/watch_hub.h"

namespace holdfast::server::watch {

// An event on its way to one watch.
struct Delivery {
  int64_t revision;
  SharedBytes bytes;
};

// Returns the messages of a response, without their heads. There is more than one only if the
// events have at least `fragment_bytes`.
std::vector<WatchMessage> MessagesOf(std::span<const Delivery> events, size_t fragment_bytes);

// Only one thread at a time may call TryHold. All else is thread-safe.
class ResponseMemory {
 public:
  // Keeps its bytes on the accounts until its last copy is destroyed.
  using Hold = std::shared_ptr<const void>;

  // Responses with the same key have the same events.
  struct Key {
    std::string selection;  // The range and the options of the watch.
    int64_t first_revision = 0;
    int64_t last_revision = 0;

    auto operator<=>(const Key&) const = default;
  };
  struct Request {
    Key key;
    size_t own_bytes = 0;  // As OwnBytesOf returns it.
  };
  struct Response {
    std::vector<WatchMessage> messages;
    Hold hold;
  };

  // Each account has `limit`. A watcher's own memory up to `small_bytes` never waits. `on_room` is
  // called, on any thread, when an account is no longer full. This object must outlive its holds.
  ResponseMemory(size_t limit, size_t small_bytes, std::function<void()> on_room)
      : limit_(limit), small_bytes_(small_bytes), on_room_(std::move(on_room)) {}

  // Returns the memory that one watcher needs beside the events. `is_converted` means that it makes
  // a copy of its own, such as JSON.
  static size_t OwnBytesOf(std::span<const Delivery> events, bool is_converted);

  bool IsFull() const { return IsFull(event_bytes_) || IsFull(own_bytes_); }
  bool HasRoom(const Request& request) const;
  // Returns nullopt if the response has to wait.
  std::optional<Response> TryHold(const Request& request, std::span<const Delivery> events,
                                  size_t fragment_bytes);

 private:
  using Messages = std::shared_ptr<const std::vector<WatchMessage>>;

  bool IsFull(size_t account) const;
  void Release(std::atomic<size_t>& account, size_t bytes);
  Messages Share(const Key& key, std::span<const Delivery> events, size_t fragment_bytes);

  const size_t limit_;
  const size_t small_bytes_;
  const std::function<void()> on_room_;
  std::atomic<size_t> event_bytes_ = 0;
  std::atomic<size_t> own_bytes_ = 0;
  mutable std::mutex mutex_;  // Guards shared_.
  std::map<Key, Messages::weak_type> shared_;
};

}  // namespace holdfast::server::watch
