// The stores that a client has seen, and the one place where it decides whether it may use a store
// (docs/internals/recovery.md, "Replaced stores"). Calls, mirrors, the agent and holdfastctl all
// ask here before they use a response, and send Header() with each request, so that a member of a
// replaced store refuses it.
//
// Once one store has replaced another, the list is also kept in the file DIR/stores. That is the
// only time at which a call writes to the disk. If it fails, the list is kept in memory alone.
//
// Threads: any.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "protocol/store_id.h"

namespace holdfast::internal {

class SeenStores {
 public:
  // Beyond this many, replaced stores are forgotten first, and then the one seen longest ago.
  static constexpr size_t kStoresMax = 16;

  // `dir` may be shared with other clients. Empty: nothing is kept on the disk.
  explicit SeenStores(std::string dir = "");

  // FailedPrecondition, with the reason, if a store that was seen has replaced this one.
  absl::Status Check(const protocol::StoreId& store) const;
  // The same, and the store counts as seen from now on, unless its cluster id is missing.
  absl::Status Admit(const protocol::StoreId& store);
  // For a store that a file of an earlier run names, perhaps without its time.
  void Recall(const protocol::StoreId& store);
  // Adds the cluster id and the time, which caches and earlier releases leave out, if they are
  // known.
  protocol::StoreId Complete(const protocol::StoreId& store) const;

  // The value for protocol::kStoreKey; empty if no store was seen.
  std::string Header() const;
  // Whether another client's header may name a store that is newer than all of these.
  bool MayBeBehind(std::string_view header) const;
  // Changes when a stream that was opened with an earlier header may lead to a replaced store.
  uint64_t version() const { return version_.load(std::memory_order_acquire); }

 private:
  struct Seen {
    protocol::StoreId id;
    bool replaced = false;
  };

  // These require mutex_. Add returns whether the store may have replaced another one.
  protocol::StoreId CompleteLocked(const protocol::StoreId& store) const;
  absl::Status CheckLocked(const protocol::StoreId& store) const;
  bool Add(const protocol::StoreId& store);
  void Load();
  void Save();

  const std::string dir_;
  std::atomic<uint64_t> version_ = 0;
  mutable std::mutex mutex_;
  std::vector<Seen> stores_;  // In the order in which they were seen.
};

}  // namespace holdfast::internal
