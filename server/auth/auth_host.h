// The parts of the member that the classes in server/auth/ use, with a few helpers. The base,
// MemberContext, has the member's ids and points to its runtime (time, randomness and threads),
// Raft node, state machine and request pipeline, among others. Everything that it refers to
// outlives those classes.
#pragma once

#include <functional>
#include <optional>

#include "absl/functional/any_invocable.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/auth/audit_log.h"
#include "server/request/admission.h"
#include "server/request/request_pipeline.h"
#include "server/request/response_helpers.h"
#include "wire/etcd/call_terms.h"

namespace holdfast::server {

struct AuthHost : MemberContext {
  using Done = absl::AnyInvocable<void(absl::Status) &&>;

  // Returns true while the member is still replaying its log. Its store may then show a state from
  // before auth was enabled, so it must not serve clients (Auth G4).
  std::function<bool()> is_replaying_log = [] { return false; };
  AuditLog* audit = nullptr;  // Null if there is no audit log.
  // True if the member has --root-password-file, and so enables auth in a new cluster (Auth F1).
  bool bootstraps_auth = false;
  // True with --auth-open-member-list, which lets clients list members without a login (Auth P9).
  bool opens_member_list = false;
  // Returns the id of the store that this member belongs to, which is one incarnation of a cluster.
  // A restore or a forced recovery begins a new one.
  std::function<protocol::StoreId()> store = [] { return protocol::StoreId(); };
  // Returns true while the member does not know whether its empty store is the cluster's
  // (server/start/founding.h). Every call then needs a leader.
  std::function<bool()> is_tentative = [] { return false; };

  // Returns an error if auth has yet to be bootstrapped. The member serves no clients until then.
  absl::Status CheckBootstrapped(const AuthTables& tables) const;
  // Also returns an error while the cluster has no token signing key. The member is not ready until
  // then, because other members would reject its tokens.
  absl::Status CheckSetUp(const AuthTables& tables) const;
  // Proposes `change` in the member's own name rather than in a user's. Calls `done` with the
  // result.
  void ProposeAsMember(const auth::v1::Change& change, Done done) const;
  // Records an event that the member itself caused or observed in the audit log, if there is one.
  void Audit(std::string_view event, const AuditFields& fields) const;

  void FillHeader(int64_t revision, etcdserverpb::ResponseHeader* header) const {
    FillClusterHeader(ids, node->status().term, header);
    header->set_revision(revision);
  }
  // Adds the age of this member's data and the id of its store to the call's trailing metadata.
  // `age` is an upper bound on how stale the data is, or nullopt if unknown. Call it before the
  // call finishes.
  void AddAgeTrailers(CallContext* context, std::optional<absl::Duration> age) const {
    AddFreshness(context, age, node->status().role == raft::Role::kLeader);
    // An unknown incarnation is sent as 0, which tells an agent that this member has no data.
    // A login must not bind a client to a contested store.
    const protocol::StoreId applied = machine->served_store();
    applied.known() && admission->CheckStore().ok()
        ? AddStore(context, applied)
        : context->AddTrailingMetadata(kIncarnationKey, "0");
  }
};

}  // namespace holdfast::server
