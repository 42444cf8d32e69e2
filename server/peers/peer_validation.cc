#include "server/peers/peer_validation.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "protocol/reasons.h"
#include "protocol/store_order.h"

namespace holdfast::server {
namespace {

using Consequence = PeerValidation::Consequence;

// A sole voter has itself added every member that its cluster ever had. If an unknown member
// connects to it, it must have lost that part of its log, because its disk was wiped or restored to
// an earlier state.
bool ShowsSecondStore(const PeerValidation::Self& self, const raft::v1::Hello& hello) {
  const raft::Membership& membership = self.membership;
  const NodeId connecting_member(hello.from());
  const bool sole =
      !membership.joint() && membership.voters.size() == 1 && membership.IsVoter(self.self);
  if (!sole || membership.Contains(connecting_member) || membership.Removed(connecting_member))
    return false;
  if (hello.incarnation() == 0) return false;
  const bool same_store = self.store.incarnation == hello.incarnation();
  // The connecting member may have been removed long ago, or belong to a store that this member has
  // left.
  if (!membership.removed.empty() &&
      (!same_store || membership.removed.size() >= raft::Membership::kMaxRemoved)) {
    return false;
  }
  // A learner may have joined by an entry that was never committed.
  return !hello.learner() || (self.store.known() && !same_store);
}

// Two majorities of the same voters have a member in common, so only one history can have a leader.
// A leader of other voters proves nothing. An example is a member whose disk was restored to a time
// when it was alone.
bool PeerHasTheLeader(const PeerValidation::Self& self, const raft::v1::Hello& hello) {
  const std::set<NodeId>& voters = self.membership.voters;
  const auto shared = static_cast<size_t>(std::ranges::count_if(voters, [&hello](NodeId voter) {
    return std::ranges::count(hello.led_voters(), voter.value) > 0;
  }));
  return !self.has_leader && 2 * shared > voters.size();
}

}  // namespace

protocol::StoreId StoreIn(const raft::v1::Hello& hello) {
  return protocol::StoreId::Parse(hello.store())
      .value_or(protocol::StoreId{hello.cluster_id(), hello.incarnation()});
}

PeerValidation ValidatePeer(const PeerValidation::Self& self, const raft::v1::Hello& hello,
                            bool outgoing, bool contradicts) {
  const protocol::StoreId theirs = StoreIn(hello);
  const NodeId peer(hello.from());
  const bool same_cluster = theirs.cluster_id == self.store.cluster_id;
  const bool is_member = same_cluster && self.membership.Contains(peer);
  const protocol::Lineage lineage = protocol::Compare(theirs, self.store);
  // A store restored from a backup counts as replacing this one only if it responds where this
  // member expects a peer. An incoming connection from it only shows that an address leads to the
  // wrong place. A presumed replacement gives way in either case.
  if (lineage == protocol::Lineage::kNewer &&
      (same_cluster || outgoing || protocol::IsPresumed(self.store))) {
    return {
        absl::FailedPreconditionError(fmt::format("the store of member {:x} {}", self.self.value,
                                                  protocol::ReplacedBy(self.store, theirs))),
        Consequence::kReplaced};
  }
  if (lineage == protocol::Lineage::kOlder && !self.is_in_use) {
    return {absl::FailedPreconditionError(
                fmt::format("member {:x} belongs to a new store that is not in use yet, and member "
                            "{:x} to its source (docs/run/two-stores.md)",
                            self.self.value, peer.value)),
            hello.led_voters_size() > 0 ? Consequence::kContested : Consequence::kNone};
  }
  if (lineage == protocol::Lineage::kOlder && !outgoing) {
    return {absl::PermissionDeniedError(fmt::format(
        "{}{} or a restore, says member {:x}", PhraseOf(protocol::Reason::kMemberRemoved),
        PhraseOf(protocol::Reason::kRemovedWithItsStore), self.self.value))};
  }
  if (!same_cluster) {
    return {absl::FailedPreconditionError(
        fmt::format("member {:x} belongs to cluster {:x}, member {:x} to cluster {:x}: "
                    "check the peer URLs and the initial cluster of both",
                    peer.value, theirs.cluster_id, self.self.value, self.store.cluster_id))};
  }
  if (!outgoing && ShowsSecondStore(self, hello)) {
    return {absl::UnavailableError("this member has lost its data"), Consequence::kSecondStore};
  }
  if (theirs.known() && self.store.known() && lineage != protocol::Lineage::kSame) {
    return {absl::FailedPreconditionError(fmt::format(
        "member {:x} belongs to incarnation {:x} of the cluster, member {:x} to incarnation {:x}: "
        "they are members of different stores (docs/run/recover.md)",
        peer.value, theirs.incarnation, self.self.value, self.store.incarnation))};
  }
  if (contradicts) {
    return {absl::FailedPreconditionError(fmt::format(
                "members {:x} and {:x} have different histories, because some disks were put back "
                "to an earlier state: the one that has no leader is rebuilt (docs/run/recover.md)",
                peer.value, self.self.value)),
            PeerHasTheLeader(self, hello) ? Consequence::kLostHistory : Consequence::kNone};
  }
  // The peer may turn out to belong to a store that this one has replaced.
  if (!outgoing && !theirs.known() && self.store.since_ms != 0 && !is_member &&
      !self.membership.Removed(peer)) {
    return {absl::UnavailableError(
        fmt::format("member {:x} does not know yet which store it belongs to", peer.value))};
  }
  return {};
}

}  // namespace holdfast::server
