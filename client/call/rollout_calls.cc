#include "client/call/rollout_calls.h"

#include <fmt/format.h>

#include <memory>
#include <utility>

#include "base/proto_buffer.h"
#include "base/strings.h"
#include "client/call/wire.h"
#include "client/common/claim.h"
#include "holdfast/rollouts.pb.h"

namespace holdfast::internal {
namespace {

template <class Response>
void CallRollouts(Dispatcher& dispatcher, CallSpec&& spec, std::string body, Done<Response> done) {
  const auto response = std::make_shared<Response>();
  spec.write = true;
  spec.rungs = {{}};
  spec.encode = [body = std::move(body)](const Rung& /*rung*/) { return body; };
  spec.decode = [response](RpcReply& reply, AnswerHeader* header) {
    if (!base::ParseFromBuffer(reply.body, response.get())) return false;
    *header = {response->header().cluster_id(), response->header().revision()};
    return true;
  };
  dispatcher.Start(std::move(spec), [response, done = std::move(done)](
                                        const absl::StatusOr<CallAnswer>& result) mutable {
    if (!result.ok()) return std::move(done)(result.status());
    std::move(done)(std::move(*response));
  });
}

void AddKeys(const RangeQuery& deleted, v1::SteerRequest* steer) {
  v1::KeyChange* const keys = steer->add_keys();
  keys->set_key(deleted.key);
  keys->set_range_end(deleted.range_end);
}

v1::SteerRequest DeletionsIn(const std::vector<Op>& ops) {
  v1::SteerRequest steer;
  for (const Op& op : ops) {
    if (op.kind() == Op::Kind::kDelete) AddKeys(op.query(), &steer);
  }
  return steer;
}

template <class Written>
void Overrule(Dispatcher& dispatcher, v1::SteerRequest steer, const WriteOptions& options,
              Written written, Done<Written> done) {
  if (steer.keys().empty()) return std::move(done)(std::move(written));
  steer.set_action(v1::SteerRequest::OVERRULE);
  steer.set_revision(static_cast<int64_t>(written.token.revision));
  steer.set_why(options.why.empty() ? options.push : options.why);
  CallSpec spec;
  spec.what.verb = "Push";
  spec.method = Method::kSteer;
  spec.deadline = options.deadline;
  auto finish = [written = std::move(written), done = std::move(done)](
                    const absl::StatusOr<v1::SteerResponse>& response) mutable {
    // etcd has no rollouts.
    if (response.ok() || absl::IsUnimplemented(response.status()))
      return std::move(done)(std::move(written));
    absl::Status unknown = absl::UnknownError(base::ToAbsl(fmt::format(
        "the push was written, but a rollout may still bring its deleted keys back "
        "({}): delete them again",
        absl::IsFailedPrecondition(response.status()) ? "one has just written them"
                                                      : base::Message(response.status()))));
    SetMaybeCommitted(unknown);
    std::move(done)(unknown);
  };
  CallRollouts<v1::SteerResponse>(dispatcher, std::move(spec), steer.SerializeAsString(),
                                  std::move(finish));
}

}  // namespace

void Propose(Dispatcher& dispatcher, const std::vector<Op>& changes, const ProposeOptions& options,
             Done<uint64_t> done) {
  const absl::StatusOr<v1::ProposeRequest> request = ToProposal(changes, options);
  CallSpec spec;
  spec.what.verb = "Propose";
  spec.method = Method::kPropose;
  spec.invalid = request.status();
  spec.deadline = options.deadline;
  auto finish = [done =
                     std::move(done)](const absl::StatusOr<v1::ProposeResponse>& response) mutable {
    if (response.ok()) return std::move(done)(static_cast<uint64_t>(response->id()));
    if (!absl::IsUnimplemented(response.status())) return std::move(done)(response.status());
    std::move(done)(absl::UnimplementedError(
        "the server is etcd, which has no staged rollouts; nothing was written"));
  };
  CallRollouts<v1::ProposeResponse>(dispatcher, std::move(spec),
                                    request.ok() ? request->SerializeAsString() : "",
                                    std::move(finish));
}

Done<WriteResult> ThenOverruleRollouts(Dispatcher& dispatcher, const RangeQuery& deleted,
                                       const WriteOptions& options, Done<WriteResult> done) {
  v1::SteerRequest steer;
  AddKeys(deleted, &steer);
  return [&dispatcher, steer, options,
          done = std::move(done)](absl::StatusOr<WriteResult> written) mutable {
    if (!written.ok()) return std::move(done)(written.status());
    Overrule(dispatcher, std::move(steer), options, *std::move(written), std::move(done));
  };
}

Done<TxnResult> ThenOverruleRollouts(Dispatcher& dispatcher, const Txn& txn,
                                     const WriteOptions& options, Done<TxnResult> done) {
  return [&dispatcher, of_then = DeletionsIn(txn.then_ops()), of_else = DeletionsIn(txn.else_ops()),
          options, done = std::move(done)](absl::StatusOr<TxnResult> written) mutable {
    if (!written.ok()) return std::move(done)(written.status());
    v1::SteerRequest& steer = written->succeeded ? of_then : of_else;
    Overrule(dispatcher, std::move(steer), options, *std::move(written), std::move(done));
  };
}

}  // namespace holdfast::internal
