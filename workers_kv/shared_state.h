// The state that all requests of one Workers KV handler share: the backend that sends their etcd
// calls, the caches and a worker thread. Thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <unordered_map>
#include <utility>

#include "absl/time/time.h"
#include "base/clock.h"
#include "base/pool.h"
#include "base/runtime.h"
#include "workers_kv/backend.h"
#include "workers_kv/expiry_clock.h"
#include "workers_kv/layout.h"
#include "workers_kv/memory_budget.h"

namespace holdfast::workers_kv {

// Caches results from the store. When it is full, it evicts an arbitrary entry.
template <class Value>
class ResponseCache {
 public:
  static constexpr size_t kEntriesMax = 10'000;

  struct Hit {
    Value value;
    bool refresh;  // If true, the caller should query the store again, and then call Put or Erase.
  };
  // Returns the cached value. Once it is `refresh_after` old, the hit asks the caller to refresh
  // it. Returns nullopt if there is no entry. In all methods, `now` is the time since this machine
  // booted, as UptimeOf returns it.
  std::optional<Hit> Find(const std::string& key, absl::Duration now,
                          absl::Duration refresh_after = absl::InfiniteDuration()) {
    const std::lock_guard lock(mutex_);
    const auto it = entries_.find(key);
    if (it == entries_.end()) return std::nullopt;
    const absl::Duration age = now - it->second.refreshed_at;
    const bool refresh = age >= refresh_after;
    // Normally one caller refreshes the value while the others keep using it. After a long idle
    // time it may be far out of date, so every caller must refresh it.
    if (refresh && age < 2 * refresh_after) it->second.refreshed_at = now;
    return Hit{it->second.value, refresh};
  }
  void Put(const std::string& key, Value value, absl::Duration now) {
    const std::lock_guard lock(mutex_);
    EntryOf(key) = {std::move(value), now};
  }
  // Returns nullopt if the entry is missing, or at least `ttl` old.
  std::optional<Value> FindRecent(const std::string& key, absl::Duration now, absl::Duration ttl) {
    const std::lock_guard lock(mutex_);
    const auto it = entries_.find(key);
    if (it == entries_.end() || now - it->second.refreshed_at >= ttl) return std::nullopt;
    return it->second.value;
  }
  // Stores `value`, unless the entry has a larger value and is less than `ttl` old.
  void PutMax(const std::string& key, Value value, absl::Duration now, absl::Duration ttl) {
    const std::lock_guard lock(mutex_);
    Entry& entry = EntryOf(key);
    if (value >= entry.value || now - entry.refreshed_at >= ttl) entry = {value, now};
  }
  void Erase(const std::string& key) {
    const std::lock_guard lock(mutex_);
    entries_.erase(key);
  }
  void EraseIf(const std::function<bool(const Value&)>& matches) {
    const std::lock_guard lock(mutex_);
    std::erase_if(entries_, [&](const auto& entry) { return matches(entry.second.value); });
  }

 private:
  struct Entry {
    Value value;
    absl::Duration refreshed_at;
  };
  Entry& EntryOf(const std::string& key) {
    if (entries_.size() >= kEntriesMax && !entries_.contains(key)) entries_.erase(entries_.begin());
    return entries_[key];
  }

  std::mutex mutex_;
  std::unordered_map<std::string, Entry> entries_;
};

inline absl::Duration UptimeOf(const base::Clock& clock) {
  return absl::Nanoseconds(clock.Sample().boot_ns);
}

struct SharedState {
  // The length of the queue of `worker`. A request that finds it full gets a 429.
  static constexpr size_t kWaitingJobsMax = 4096;

  base::Runtime* const runtime;
  const Backend backend;
  // These are shared pointers because a query of the cluster's time, by which `clock` hides expired
  // keys, may outlast the handler, and so may a response's memory reservation.
  const std::shared_ptr<ExpiryClock> clock;
  const std::shared_ptr<MemoryBudget> memory;
  // Login tokens, by the digest of a user's name and password.
  ResponseCache<std::string> tokens = {};
  // Namespaces, by the caller's identity and the name that it used.
  ResponseCache<Namespace> namespaces = {};
  // The revision of the last write to each namespace, by the namespace's id. Reads use it to detect
  // data that lacks a write which this handler has acknowledged.
  ResponseCache<int64_t> write_revisions = {};
  // Parses and assembles large bodies, which would delay the other users of a network thread.
  base::Pool worker{runtime, "hf-workers-kv", /*threads=*/1, kWaitingJobsMax};
};

}  // namespace holdfast::workers_kv
