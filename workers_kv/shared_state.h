// What the requests of one Workers KV handler share. Threads: all.
#pragma once

#include <atomic>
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
#include "workers_kv/layout.h"

namespace holdfast::workers_kv {

// Remembers what the store has answered. When it is full, it drops an arbitrary entry.
template <class Value>
class AnswerCache {
 public:
  static constexpr size_t kEntriesMax = 10'000;

  struct Hit {
    Value value;
    bool refresh;  // This caller should ask the store again, and then call Put or Erase.
  };
  // `now` is a time since boot.
  std::optional<Hit> Find(const std::string& key, absl::Duration now,
                          absl::Duration refresh_after = absl::InfiniteDuration()) {
    const std::lock_guard lock(mutex_);
    const auto it = entries_.find(key);
    if (it == entries_.end()) return std::nullopt;
    const absl::Duration age = now - it->second.asked_at;
    const bool refresh = age >= refresh_after;
    // After a long pause the value may be far out of date, so nobody uses it without asking.
    if (refresh && age < 2 * refresh_after) it->second.asked_at = now;
    return Hit{it->second.value, refresh};
  }
  void Put(const std::string& key, Value value, absl::Duration now) {
    const std::lock_guard lock(mutex_);
    EntryOf(key) = {std::move(value), now};
  }
  // Returns nullopt also if the entry is `life` old.
  std::optional<Value> FindRecent(const std::string& key, absl::Duration now, absl::Duration life) {
    const std::lock_guard lock(mutex_);
    const auto it = entries_.find(key);
    if (it == entries_.end() || now - it->second.asked_at >= life) return std::nullopt;
    return it->second.value;
  }
  // Keeps the larger value, unless the old one is `life` old.
  void Raise(const std::string& key, Value value, absl::Duration now, absl::Duration life) {
    const std::lock_guard lock(mutex_);
    Entry& entry = EntryOf(key);
    if (value >= entry.value || now - entry.asked_at >= life) entry = {value, now};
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
    absl::Duration asked_at;
  };
  Entry& EntryOf(const std::string& key) {
    if (entries_.size() >= kEntriesMax && !entries_.contains(key)) entries_.erase(entries_.begin());
    return entries_[key];
  }

  std::mutex mutex_;
  std::unordered_map<std::string, Entry> entries_;
};

// The cluster's wall clock as last heard, kept as an offset to this machine's time since boot.
class ClusterTimeReading {
 public:
  static constexpr absl::Duration kAskInterval = absl::Seconds(10);
  static constexpr absl::Duration kRetryInterval = absl::Seconds(1);

  std::optional<absl::Time> At(absl::Duration uptime) {
    const std::lock_guard lock(mutex_);
    return boot_time_.has_value() ? std::optional(*boot_time_ + uptime) : std::nullopt;
  }
  // Returns true once in each interval.
  bool TakeTurnToAsk(absl::Duration uptime) {
    const std::lock_guard lock(mutex_);
    if (uptime < next_ask_) return false;
    next_ask_ = uptime + (boot_time_.has_value() ? kAskInterval : kRetryInterval);
    return true;
  }
  // nullopt: a question has ended without a time.
  void Record(std::optional<absl::Time> cluster_time, absl::Duration uptime) {
    const std::lock_guard lock(mutex_);
    if (cluster_time.has_value()) boot_time_ = *cluster_time - uptime;
    was_asked_ = true;
  }
  bool was_asked() const { return was_asked_; }

 private:
  std::mutex mutex_;
  std::optional<absl::Time> boot_time_;
  absl::Duration next_ask_;
  std::atomic<bool> was_asked_ = false;
};

inline absl::Duration UptimeOf(const base::Clock& clock) {
  return absl::Nanoseconds(clock.Sample().boot_ns);
}

struct SharedState {
  static constexpr size_t kWaitingJobsMax = 4096;

  SharedState(base::Runtime* its_runtime, Backend its_backend)
      : runtime(its_runtime), backend(std::move(its_backend)) {}

  base::Runtime* const runtime;
  const Backend backend;
  AnswerCache<std::string> tokens;    // By the digest of a user's name and password.
  AnswerCache<Namespace> namespaces;  // By the caller's identity and the name that it used.
  AnswerCache<int64_t> written;       // By a namespace's id: the revision of the last write to it.
  // A call that asks for the time may outlast the handler.
  std::shared_ptr<ClusterTimeReading> time = std::make_shared<ClusterTimeReading>();
  std::atomic<size_t> in_flight_bytes = 0;
  // Parses and assembles large bodies, which would delay the other users of a network thread.
  base::Pool worker{runtime, "hf-workers-kv", /*threads=*/1, kWaitingJobsMax};
};

}  // namespace holdfast::workers_kv
