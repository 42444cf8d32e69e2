// A fingerprint is the SHA-256 or HMAC of a password or a token. It lets a member cache facts about
// a secret without storing the secret, and has a fixed size whatever a client sends.
#pragma once

#include <array>
#include <cstdint>
#include <list>
#include <utility>

#include "absl/container/flat_hash_map.h"

namespace holdfast::server {

using Fingerprint = std::array<uint8_t, 32>;

// An LRU cache from fingerprints to values. It holds at most `max` values, and evicts the least
// recently used one. Not thread-safe.
template <class Value>
class FingerprintCache {
 public:
  // REQUIRES: max > 0.
  explicit FingerprintCache(size_t max) : max_(max) {}

  // Returns null if `key` is absent, and otherwise marks it as recently used. The results of Find
  // and FindOrAdd stay valid until their entry is evicted.
  Value* Find(const Fingerprint& key) {
    const auto it = index_.find(key);
    if (it == index_.end()) return nullptr;
    order_.splice(order_.end(), order_, it->second);
    return &it->second->second;
  }

  Value& FindOrAdd(const Fingerprint& key) {
    if (Value* value = Find(key)) return *value;
    if (order_.size() == max_) {
      index_.erase(order_.front().first);
      order_.pop_front();
    }
    index_[key] = order_.emplace(order_.end(), key, Value());
    return order_.back().second;
  }

  size_t size() const { return order_.size(); }

 private:
  using Order = std::list<std::pair<Fingerprint, Value>>;

  const size_t max_;
  Order order_;
  absl::flat_hash_map<Fingerprint, typename Order::iterator> index_;
};

}  // namespace holdfast::server
