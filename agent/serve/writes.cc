#include "agent/serve/writes.h"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "absl/strings/match.h"
#include "agent/common/messages.h"
#include "agent/serve/forward.h"
#include "agent/serve/reads.h"
#include "agent/serve/trailers.h"
#include "base/strings.h"
#include "client/common/claim.h"
#include "holdfast/error.h"
#include "protocol/etcd_texts.h"
#include "wire/etcd/call_terms.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::agent {
namespace {

namespace pb = etcdserverpb;

// The maximum timeout of a write in a write session, even if the caller would wait longer. It
// equals etcd's request timeout.
constexpr absl::Duration kSessionWriteTimeMax = absl::Seconds(7);

void AddWritten(const pb::PutRequest& put, std::vector<KeySpan>* keys) {
  keys->push_back(KeySpan::Of(put.key(), ""));
}

void AddWritten(const pb::DeleteRangeRequest& removal, std::vector<KeySpan>* keys) {
  keys->push_back(KeySpan::Of(removal.key(), removal.range_end()));
}

void AddWritten(const pb::TxnRequest& txn, std::vector<KeySpan>* keys) {
  for (const auto* const branch : {&txn.success(), &txn.failure()}) {
    for (const pb::RequestOp& op : *branch) {
      if (op.has_request_put()) AddWritten(op.request_put(), keys);
      if (op.has_request_delete_range()) AddWritten(op.request_delete_range(), keys);
      if (op.has_request_txn()) AddWritten(op.request_txn(), keys);
    }
  }
}

// Makes each compare fail that could otherwise confirm a value which the cluster does not have
// (Agent W9). Returns true if it has changed one.
bool FailRestampedCompares(AgentMirrors& mirrors, pb::TxnRequest* txn) {
  bool has_changed = false;
  for (pb::Compare& compare : *txn->mutable_compare()) {
    if (compare.target() != pb::Compare::MOD || !compare.range_end().empty()) continue;
    // Clients write "unchanged since R" as equal to R, or as less than R + 1.
    const bool is_less = compare.result() == pb::Compare::LESS && compare.mod_revision() > 0;
    if (!is_less && compare.result() != pb::Compare::EQUAL) continue;
    const AgentMirror* const mirror = mirrors.Containing(KeySpan::Of(compare.key(), ""));
    if (mirror == nullptr || !mirrors.hub().MayHaveRestamped(mirror->topic(), compare.key(),
                                                             compare.mod_revision() - is_less)) {
      continue;
    }
    compare.set_mod_revision(-1);
    has_changed = true;
  }
  for (auto* const branch : {txn->mutable_success(), txn->mutable_failure()}) {
    for (pb::RequestOp& op : *branch) {
      if (op.has_request_txn())
        has_changed |= FailRestampedCompares(mirrors, op.mutable_request_txn());
    }
  }
  return has_changed;
}

// Converts an error of the client library to the one that a server would return.
grpc::Status ToServerStatus(const absl::Status& error) {
  if (MaybeCommitted(error)) return server::ToGrpc(server::ErrTimeout());
  const auto code = static_cast<grpc::StatusCode>(error.code());
  if (const auto server_message = internal::ServerSaid(error)) return {code, *server_message};
  if (absl::IsUnavailable(error)) {
    if (absl::StrContains(error.message(), protocol::etcd::kNoLeader))
      return server::ToGrpc(server::ErrNoLeader());
    return NotSent(error.code(), base::Message(error)).status;
  }
  // AlreadyExists means that the write took effect but its response was lost. That code would mean
  // to the caller that it had no effect.
  return {absl::IsAlreadyExists(error) ? grpc::StatusCode::UNAVAILABLE : code,
          fmt::format("holdfast: {}", base::Message(error))};
}

// Sends the write in the agent's write session, so that it is applied exactly once even across a
// change of leader (Agent R5).
template <class Response>
void WriteInSession(const AgentContext& agent, const Call& call, internal::Method method,
                    std::string&& body, OnReply then) {
  MemberClient::Ticket ticket = agent.members.Admit(body.size());
  if (ticket == nullptr) return std::move(then)(MemberClient::OverloadedReply());
  const auto response = std::make_shared<Response>();
  const auto decode = [response](internal::RpcReply& reply, internal::AnswerHeader* header) {
    if (!ExtractResponse(reply, response.get())) return false;
    *header = {response->header().cluster_id(), response->header().revision()};
    return true;
  };
  agent.engine.sessions().Start(
      {.what = {.verb = "The write"},
       .method = method,
       .body = std::move(body),
       .deadline = std::min(call.context().TimeLeft(), kSessionWriteTimeMax),
       .decode = decode,
       .awaits_leader = !server::WantsLeader(call.context())},
      [response, ticket = std::move(ticket),
       then = std::move(then)](const internal::Call::Verdict& result) mutable {
        if (const absl::Status& error = result.status(); !error.ok()) {
          return std::move(then)({.status = ToServerStatus(error),
                                  .sent = MaybeCommitted(error) || !absl::IsUnavailable(error)});
        }
        Reply reply = {.status = {}, .body = Encode(*response)};
        AddStoreTrailers(result->store, &reply.trailers);
        std::move(then)(std::move(reply));
      });
}

void RespondWhenMirrored(const std::shared_ptr<Call>& call,
                         const std::vector<AgentMirror*>& changed,
                         const std::vector<KeySpan>& written, const Reply& reply) {
  pb::CompactionResponse head;  // Every response begins with its header, like this type.
  if (changed.empty() || !reply.status.ok() || !Decode(reply.body, &head))
    return Relay(*call, reply);
  // The response is sent when the last reference is released.
  const std::shared_ptr<const void> responder(nullptr,
                                              [call, reply](const void*) { Relay(*call, reply); });
  for (AgentMirror* const mirror : changed) {
    const int64_t revision = head.header().revision();
    mirror->catch_up().AwaitWrite(
        revision, [responder, mirror, written, revision](CatchUp::Verdict verdict) {
          // A mirror that rejects a replaced store may be at a higher revision of the old one.
          if (verdict != CatchUp::Verdict::kCurrent || mirror->impl().fresh().superseded())
            mirror->NoteLateWrite(written, revision);
        });
  }
}

template <class Response, class Request>
void Write(const AgentContext& agent, const std::shared_ptr<Call>& call, grpc::ByteBuffer bytes,
           internal::Method method) {
  Request request;
  if (const absl::Status bad = DecodeRequest(bytes, &request); !bad.ok()) return call->Reject(bad);
  std::vector<KeySpan> written;
  AddWritten(request, &written);
  if constexpr (std::is_same_v<Request, pb::TxnRequest>) {
    if (written.empty()) return ServeReadOnlyTxn(agent, call, bytes, std::move(request));
    if (call->is_of_plain_client() && FailRestampedCompares(agent.mirrors, &request))
      bytes = Encode(request);
  }
  std::vector<AgentMirror*> changed;
  for (const auto& mirror : agent.mirrors.all()) {
    const auto touches = [&mirror](const KeySpan& keys) { return mirror->span().Overlaps(keys); };
    if (std::ranges::any_of(written, touches)) changed.push_back(mirror.get());
  }
  OnReply then = [call, changed = std::move(changed), written = std::move(written)](
                     const Reply& reply) { RespondWhenMirrored(call, changed, written, reply); };
  // A caller that sends a request id has its own write session. Also, a member has to learn which
  // stores the caller has seen, and the agent's session would name only the agent's.
  const server::CallContext& context = call->context();
  if (call->listener().identity == Identity::kAgent && !context.Metadata(server::kSessionKey) &&
      !agent.members.stores().MayBeBehind(context.Metadata(protocol::kStoreKey).value_or(""))) {
    return WriteInSession<Response>(agent, *call, method, request.SerializeAsString(),
                                    std::move(then));
  }
  ForwardUnary(agent, call, call->ToEnvelope(agent.runtime), bytes, std::move(then));
}

}  // namespace

void ServePut(const AgentContext& agent, const std::shared_ptr<Call>& call,
              const grpc::ByteBuffer& bytes) {
  Write<pb::PutResponse, pb::PutRequest>(agent, call, bytes, internal::Method::kPut);
}

void ServeDeleteRange(const AgentContext& agent, const std::shared_ptr<Call>& call,
                      const grpc::ByteBuffer& bytes) {
  Write<pb::DeleteRangeResponse, pb::DeleteRangeRequest>(agent, call, bytes,
                                                         internal::Method::kDeleteRange);
}

void ServeTxn(const AgentContext& agent, const std::shared_ptr<Call>& call,
              const grpc::ByteBuffer& bytes) {
  Write<pb::TxnResponse, pb::TxnRequest>(agent, call, bytes, internal::Method::kTxn);
}

}  // namespace holdfast::agent
