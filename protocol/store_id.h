// The identity of a store, and the one comparison that members and clients use to decide between
// two stores (docs/internals/decisions/029-order-of-stores.md).
//
// An incarnation has three parts, which earlier releases read in the same way:
//
//   bits 63 to 36   the family, which a store inherits from the one that it replaces
//   bits 35 to 28   the generation: one more than the predecessor's, modulo 256
//   bits 27 to 0    random
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace holdfast::protocol {

// In a request: the newest stores that the client has seen, separated by commas. In the trailers
// of a response: the store that responded, if it has replaced another one.
inline constexpr char kStoreKey[] = "holdfast-store";
// Begins the message of a member that refuses a request because of kStoreKey.
inline constexpr std::string_view kStoreReplacedText = "holdfast: STORE_REPLACED";

struct StoreId {
  uint64_t cluster_id = 0;
  uint64_t incarnation = 0;  // 0: not known yet, or the store is an etcd.
  // When it replaced another store, in Unix milliseconds. 0: it replaced none, or an earlier
  // release has created it or passed its id on.
  uint64_t since_ms = 0;

  bool known() const { return incarnation != 0; }
  // The time describes a store, but does not identify it.
  bool operator==(const StoreId& other) const {
    return cluster_id == other.cluster_id && incarnation == other.incarnation;
  }

  // "CLUSTER.INCARNATION.TIME", all three in hexadecimal.
  std::string ToText() const;
  static std::optional<StoreId> Parse(std::string_view text);
};

enum class Lineage : uint8_t { kSame, kNewer, kOlder, kUnrelated };

// What `store` is in relation to `other`.
Lineage Compare(const StoreId& store, const StoreId& other);

// The id of a store that replaces `predecessor`. It is newer than that even if `now_ms` is wrong.
// If the predecessor is not known, the result begins a new family.
StoreId SuccessorOf(const StoreId& predecessor, uint64_t cluster_id, uint64_t now_ms,
                    uint64_t random);

// The first store in `list`, a value of kStoreKey, that is newer than `store`.
std::optional<StoreId> FindNewer(std::string_view list, const StoreId& store);

// For messages: "was replaced by a restore (store ...)".
std::string ReplacedBy(const StoreId& older, const StoreId& newer);

}  // namespace holdfast::protocol
