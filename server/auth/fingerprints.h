// Remembering something about a password or a token without keeping it: by its SHA-256 or HMAC,
// which also has one size whatever a stranger sends.
//
// Threads: one at a time.
#pragma once

#include <array>
#include <cstdint>
#include <list>
#include <utility>

#include "absl/container/flat_hash_map.h"

namespace holdfast::server {

using Fingerprint = std::array<uint8_t, 32>;

// At most `max` values: the one that was not asked for the longest makes room.
template <class Value>
class RecentByFingerprint {
 public:
  explicit RecentByFingerprint(size_t max) : max_(max) {}

  Value* Find(const Fingerprint& key) {
    const auto it = places_.find(key);
    if (it == places_.end()) return nullptr;
    order_.splice(order_.end(), order_, it->second);
    return &it->second->second;
  }

  Value& FindOrAdd(const Fingerprint& key) {
    if (Value* value = Find(key)) return *value;
    if (order_.size() == max_) {
      places_.erase(order_.front().first);
      order_.pop_front();
    }
    places_[key] = order_.emplace(order_.end(), key, Value());
    return order_.back().second;
  }

  size_t size() const { return order_.size(); }

 private:
  using Order = std::list<std::pair<Fingerprint, Value>>;

  const size_t max_;
  Order order_;
  absl::flat_hash_map<Fingerprint, typename Order::iterator> places_;
};

}  // namespace holdfast::server
