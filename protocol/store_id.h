// The identity of a store, and the comparison by which members and clients decide which of two
// stores is newer (docs/internals/decisions/029-order-of-stores.md). A store is one incarnation of
// a cluster: one line of revisions, in which a revision number always means the same data. A
// restore from a backup or a forced recovery creates a new store, which can replace the old one.
//
// The 64-bit id of an incarnation has three parts, which earlier releases read in the same way:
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

// A gRPC metadata key. In a request, it lists the newest stores that the client has seen, separated
// by commas. In the trailers of a response, it names the store that responded, if that has replaced
// another one.
inline constexpr char kStoreKey[] = "holdfast-store";
// The start of the error message with which a member rejects a request because of kStoreKey.
inline constexpr std::string_view kStoreReplacedText = "holdfast: STORE_REPLACED";

struct StoreId {
  uint64_t cluster_id = 0;
  uint64_t incarnation = 0;  // 0 if it is not known yet, or if the server is etcd.
  // When this store replaced another one, in Unix milliseconds. It is 0 if the store replaced none,
  // or if an earlier release created it or forwarded its id.
  uint64_t since_ms = 0;

  bool known() const { return incarnation != 0; }
  // Ignores `since_ms`, which describes a store but does not identify it.
  bool operator==(const StoreId& other) const {
    return cluster_id == other.cluster_id && incarnation == other.incarnation;
  }

  // Returns "CLUSTER.INCARNATION.TIME", all three in hexadecimal.
  std::string ToText() const;
  // The inverse of ToText. Returns nullopt if `text` is malformed.
  static std::optional<StoreId> Parse(std::string_view text);
};

enum class Lineage : uint8_t { kSame, kNewer, kOlder, kUnrelated };

// Returns how `store` relates to `other`: kNewer means that `store` is the newer one. kUnrelated
// means that the two cannot be ordered, for example because their families differ or only one is
// known.
Lineage Compare(const StoreId& store, const StoreId& other);

// Returns the id of a store that replaces `predecessor`. It compares as newer even if `now_ms` is
// wrong. If the predecessor is not known, the result begins a new family. `cluster_id` is that of
// the new store, `now_ms` is in Unix milliseconds, and `random` is any random number.
StoreId SuccessorOf(const StoreId& predecessor, uint64_t cluster_id, uint64_t now_ms,
                    uint64_t random);

// Returns the first store in `list`, a value of kStoreKey, that is newer than `store`.
std::optional<StoreId> FindNewer(std::string_view list, const StoreId& store);

// Returns a phrase for error messages, such as "was replaced by a restore (store ...)".
std::string ReplacedBy(const StoreId& older, const StoreId& newer);

}  // namespace holdfast::protocol
