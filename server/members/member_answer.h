// How calls about the membership are answered: the same for etcd's and for ours.
#pragma once

#include <utility>

#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/members/member_changer.h"
#include "server/request/admission.h"
#include "server/request/response_helpers.h"
#include "wire/etcd/call_terms.h"
#include "wire/grpc/call_context.h"
#include "wire/grpc/grpc_status.h"

namespace holdfast::server {

// Everything pointed at outlives the services, each of which has one of these. Threads: all.
struct MemberAnswers : MemberContext {
  MemberChanger* changer = nullptr;
  bool peer_tls = false;  // this member can dial https:// peer URLs

  // Header and members.
  template <class Response>
  void Fill(const raft::Membership& membership, Response* response) const {
    FillClusterHeader(ids, node->status().term, response->mutable_header());
    FillMembers(membership, response->mutable_members());
  }
  // Everybody in `membership`; names and client URLs are what each has published.
  void FillMembers(const raft::Membership& membership,
                   google::protobuf::RepeatedPtrField<etcdserverpb::Member>* members) const;

  // Makes the change, then answers with all members, and with the new one where there is one.
  template <class Response>
  UnaryReactor* Change(const raft::MemberChange& change, CallContext* context,
                       Response* response) const {
    if (absl::Status status = admission->Admit(*context, Admission::Call::kAdmin); !status.ok()) {
      return FinishWith(context, ToGrpc(status));
    }
    UnaryReactor* reactor = context->DefaultReactor();
    changer->Change(change, [answers = *this, id = change.id.value, response,
                             reactor](MemberChanger::Result membership) {
      if (membership.ok()) {
        answers.Fill(*membership, response);
        if constexpr (requires { response->mutable_member(); }) {
          for (const etcdserverpb::Member& one : response->members()) {
            if (one.id() == id) *response->mutable_member() = one;
          }
        }
      }
      reactor->Finish(ToGrpc(membership.status()));
    });
    return reactor;
  }
};

}  // namespace holdfast::server
