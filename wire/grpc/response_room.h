// The finished responses that one connection has not yet sent, and the calls that wait for them to
// leave (Wire W10).
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <list>
#include <optional>
#include <utility>

#include "wire/event_loop.h"

namespace holdfast::server {

class ResponseRoom {
 public:
  using Place = std::list<EventLoop::Task>::iterator;

  explicit ResponseRoom(size_t bytes) : limit_(bytes) {}

  // These three are for any thread.
  bool HasRoom() const { return unsent_.load() < limit_; }
  // Returns what to give back. One large response does not stop the calls beside it.
  size_t Take(size_t bytes) {
    const size_t weight = std::min(bytes, limit_ / 3 + 1);
    unsent_ += weight;
    return weight;
  }
  void GiveBack(size_t weight) { unsent_ -= weight; }

  // The rest is for the connection's loop.
  Place Wait(EventLoop::Task resume) { return waiting_.insert(waiting_.end(), std::move(resume)); }
  EventLoop::Task Remove(Place place) {
    EventLoop::Task resume = std::move(*place);
    waiting_.erase(place);
    return resume;
  }
  // Resumes the calls that have waited longest, if there is room. It is called whenever a call ends
  // or begins to wait. A resumed call does one of those in turn, so nobody is forgotten, and with
  // two at a time the number of running calls grows until the room is used.
  void ResumeSome() {
    for (int i = 0; i < 2 && !waiting_.empty() && HasRoom(); ++i) Remove(waiting_.begin())();
  }

 private:
  const size_t limit_;
  std::atomic<size_t> unsent_ = 0;
  std::list<EventLoop::Task> waiting_;
};

}  // namespace holdfast::server
