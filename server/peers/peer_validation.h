// Decides in a peer handshake whether two members may exchange Raft messages, and what this member
// learns about itself. The decision depends only on their stores and their histories
// (docs/internals/recovery.md, "Replaced stores"). A store is one incarnation of a cluster, which
// lasts until a restore or a forced recovery replaces it. A history is the sequence of Raft entries
// that a member has. Histories can diverge after disks are restored to an earlier state. These are
// pure functions.
#pragma once

#include <cstdint>

#include "absl/status/status.h"
#include "base/ids.h"
#include "holdfast/raft.pb.h"
#include "protocol/store_id.h"
#include "replication/membership.h"

namespace holdfast::server {

// The result of ValidatePeer.
struct PeerValidation {
  // What this member has to conclude about itself.
  enum class Consequence : uint8_t {
    kNone,
    kReplaced,     // The peer's store has replaced this member's.
    kLostHistory,  // The cluster has continued with another history.
    // This member acts as the whole cluster, because its disk was wiped or restored to an earlier
    // state.
    kSecondStore,
    kContested,  // This member's store is unused, and the peer's older store has a leader.
  };
  // This member's side of the handshake.
  struct Self {
    NodeId self;
    protocol::StoreId store;  // The cluster id is always set.
    const raft::Membership& membership;
    bool has_leader = false;
    bool is_in_use = true;  // As in server/members/store_record.h.
  };

  absl::Status rejection;  // OK if the two may exchange Raft messages.
  Consequence consequence = Consequence::kNone;
};

// Returns the store that a peer's handshake names.
protocol::StoreId StoreIn(const raft::v1::Hello& hello);

// Validates the peer that sent `hello`. `outgoing` is true if this member opened the connection, to
// one of its peer URLs. `contradicts` is true if one of the two has proof that their histories
// differ: the peer says so in `hello`, or HistoryCheck::Contradicts
// (server/members/history_check.h) finds it here.
PeerValidation ValidatePeer(const PeerValidation::Self& self, const raft::v1::Hello& hello,
                            bool outgoing, bool contradicts);

}  // namespace holdfast::server
