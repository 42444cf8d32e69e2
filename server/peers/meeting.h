// What follows when two members meet, from their stores and histories alone
// (docs/internals/recovery.md, "Replaced stores"). Pure.
#pragma once

#include <cstdint>
#include <string_view>

#include "absl/status/status.h"
#include "base/ids.h"
#include "holdfast/raft.pb.h"
#include "protocol/store_id.h"
#include "replication/membership.h"

namespace holdfast::server {

// Begins the refusal of a member that was removed, which recognizes it by this text.
inline constexpr std::string_view kRemovedText = "this member was removed from the cluster";
// Follows it for a member whose whole store was replaced, also by a restore. Releases up to 0.13.0
// go by these texts.
inline constexpr std::string_view kReplacedText = " by --force-new-cluster";

struct Meeting {
  // What this member has to conclude about itself.
  enum class Consequence : uint8_t {
    kNone,
    kReplaced,     // The peer's store has replaced this member's.
    kLostHistory,  // The cluster has continued with another history.
    kSecondStore,  // It takes itself for the whole cluster, because its disk was wiped or put back.
    kSourceIsRunning,  // It was restored at the address of a member of a running cluster.
  };
  struct Self {
    NodeId self;
    protocol::StoreId store;  // It always has the cluster id.
    const raft::Membership& membership;
    bool has_leader = false;
    // While it is known, this member waits to see whether that store calls (decision 029).
    protocol::StoreId presumed_source = {};
  };

  absl::Status refusal;  // OK: the two may exchange Raft messages.
  Consequence consequence = Consequence::kNone;
};

protocol::StoreId StoreIn(const raft::v1::Hello& hello);

// `dialed`: this member has called one of its peer URLs. `contradicts`: one of the two has proof
// that their histories differ.
Meeting Meet(const Meeting::Self& self, const raft::v1::Hello& hello, bool dialed,
             bool contradicts);

}  // namespace holdfast::server
