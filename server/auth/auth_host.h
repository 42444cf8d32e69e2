// What the parts of this room need of the member. All of it outlives them.
#pragma once

#include <functional>
#include <optional>

#include "absl/functional/any_invocable.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/auth/audit_log.h"
#include "server/features/features.h"
#include "server/request/admission.h"
#include "server/request/answer.h"
#include "server/request/request_pipeline.h"
#include "wire/etcd/call_terms.h"

namespace holdfast::server {

struct AuthHost : MemberContext {
  using Done = absl::AnyInvocable<void(absl::Status) &&>;

  // Auth G4: the store is being replayed, and may show a time before auth was on.
  std::function<bool()> awaits_rights = [] { return false; };
  AuditLog* audit = nullptr;       // null: none is kept
  bool founds = false;             // Auth F1: it has --root-password-file
  bool opens_member_list = false;  // Auth P9
  // The store that this member belongs to.
  std::function<protocol::StoreId()> store = [] { return protocol::StoreId(); };

  // Not OK: auth is still to be turned on, or lacks its key; until then no client is served.
  absl::Status CheckSetUp(const AuthTables& tables) const;
  // In the member's own name.
  void ProposeOwn(const auth::v1::Change& change, Done done) const;
  // Of what the member itself did or saw.
  void Audit(std::string_view event, const AuditFields& fields) const;

  void FillHeader(int64_t revision, etcdserverpb::ResponseHeader* header) const {
    FillClusterHeader(ids, node->status().term, header);
    header->set_revision(revision);
  }
  void TellAge(CallContext* context, std::optional<absl::Duration> age) const {
    AddFreshness(context, age, node->status().role == raft::Role::kLeader);
    // 0 too, so that an agent can tell a member without data from one of an earlier release.
    const protocol::StoreId applied = machine->store_id();
    applied.known() ? AddStore(context, applied)
                    : context->AddTrailingMetadata(kIncarnationKey, "0");
  }
};

}  // namespace holdfast::server
