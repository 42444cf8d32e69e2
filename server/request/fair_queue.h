// Orders waiting writes so that a small one never waits long for large ones, and no caller waits
// long for another (Wire W13).
//
// Each write belongs to a class of sizes, and the classes that have writes share the bytes equally.
// Within a class the users take turns, and so do the connections of each user. Not thread-safe.
#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <string>
#include <utility>

#include "absl/container/node_hash_map.h"
#include "server/request/write_window.h"

namespace holdfast::server {

template <class Item>
class FairQueue {
 public:
  struct Entry {
    size_t bytes = 0;
    Item item;
  };

  bool empty() const { return size_ == 0; }
  size_t size() const { return size_; }
  bool has_small() const { return !classes_.front().users.empty(); }

  // `user` is 0 for all callers without a user.
  void Push(uint64_t user, const std::string& connection, Entry entry) {
    SizeClass& its =
        classes_[std::ranges::lower_bound(kClassBytes, entry.bytes) - kClassBytes.begin()];
    // A class saves up nothing while it is empty.
    if (its.users.empty()) its.served = std::max(its.served, round_);
    its.users[user][connection].Push(std::move(entry));
    ++size_;
  }

  // REQUIRES: !empty().
  Entry Pop() {
    SizeClass& next = *std::ranges::min_element(classes_, {}, [](const SizeClass& one) {
      return one.users.empty() ? UINT64_MAX : one.served;
    });
    Entry entry = next.users.Pop();
    round_ = next.served;
    next.served += entry.bytes;
    --size_;
    return entry;
  }

  // Takes a small write out of turn, which costs its class nothing. REQUIRES: has_small().
  Entry PopSmall() {
    --size_;
    return classes_.front().users.Pop();
  }

 private:
  // The largest write of each class but the last.
  static constexpr std::array<size_t, 3> kClassBytes = {WriteWindow::kSmallWriteBytes, 16 << 10,
                                                        128 << 10};

  class Fifo {
   public:
    bool empty() const { return entries_.empty(); }
    void Push(Entry entry) { entries_.push_back(std::move(entry)); }
    Entry Pop() {
      Entry entry = std::move(entries_.front());
      entries_.pop_front();
      return entry;
    }

   private:
    std::deque<Entry> entries_;
  };

  // Takes from its queues in turn, and forgets each when it is empty.
  template <class Key, class Queue>
  class RoundRobin {
   public:
    bool empty() const { return turns_.empty(); }
    // The caller must add an entry to the result.
    Queue& operator[](const Key& key) {
      const auto [queue, is_new] = queues_.try_emplace(key);
      if (is_new) turns_.push_back(&*queue);
      return queue->second;
    }
    Entry Pop() {
      auto* const turn = turns_.front();
      turns_.pop_front();
      Entry entry = turn->second.Pop();
      if (turn->second.empty()) {
        queues_.erase(queues_.find(turn->first));
      } else {
        turns_.push_back(turn);
      }
      return entry;
    }

   private:
    absl::node_hash_map<Key, Queue> queues_;
    std::deque<std::pair<const Key, Queue>*> turns_;
  };

  struct SizeClass {
    RoundRobin<uint64_t, RoundRobin<std::string, Fifo>> users;
    uint64_t served = 0;  // In bytes.
  };

  std::array<SizeClass, kClassBytes.size() + 1> classes_;
  uint64_t round_ = 0;  // What the class of the last write had been served before it.
  size_t size_ = 0;
};

}  // namespace holdfast::server
