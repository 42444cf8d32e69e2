// What the parts of this room need of the member. All of it outlives them.
#pragma once

#include <functional>
#include <optional>

#include "absl/functional/any_invocable.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/request/admission.h"
#include "server/request/answer.h"
#include "server/request/call_terms.h"
#include "server/request/request_pipeline.h"

namespace holdfast::server {

struct AuthHost {
  MemberIds ids;
  raft::RaftNode* node = nullptr;
  KvStateMachine* machine = nullptr;
  RequestPipeline* pipeline = nullptr;
  Admission* admission = nullptr;
  // Auth G1: OK if the programs of all members know this level.
  std::function<void(uint32_t level, absl::AnyInvocable<void(absl::Status) &&>)> check_level = {};
  // Auth G4: the store is being replayed, and may show a time before auth was on.
  std::function<bool()> awaits_rights = [] { return false; };

  void FillHeader(int64_t revision, etcdserverpb::ResponseHeader* header) const {
    FillClusterHeader(ids, node->status().term, header);
    header->set_revision(revision);
  }
  void TellAge(CallContext* context, std::optional<absl::Duration> age) const {
    AddFreshness(context, age, node->status().role == raft::Role::kLeader);
  }
};

}  // namespace holdfast::server
