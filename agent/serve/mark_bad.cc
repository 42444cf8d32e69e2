#include "agent/serve/mark_bad.h"

#include <fmt/format.h>

#include "agent/common/messages.h"
#include "base/user_text.h"
#include "holdfast/rollouts.pb.h"

namespace holdfast::agent {

void ServeMarkBad(const AgentContext& agent, const std::shared_ptr<Call>& call,
                  const grpc::ByteBuffer& bytes) {
  v1::MarkBadRequest request;
  if (const absl::Status bad = DecodeRequest(bytes, &request); !bad.ok()) return call->Reject(bad);
  AgentMirror* const mirror = agent.mirrors.Containing(KeySpan::OfPrefix(request.prefix()));
  if (mirror == nullptr) {
    return call->Reject(
        absl::NotFoundError(fmt::format("holdfast: this agent has no mirror that holds '{}'",
                                        base::EscapeForMessage(request.prefix()))));
  }
  const auto mark_bad = [call, mirror, why = request.why()](const absl::Status& verdict) {
    if (!verdict.ok()) return call->Reject(verdict);
    v1::MarkBadResponse response;
    response.set_rollout(static_cast<int64_t>(mirror->impl().trial_id()));
    mirror->MarkBad(why);
    call->Respond(Encode(response), {});
  };
  if (!call->listener().by_token) return mark_bad(absl::OkStatus());
  // The report applies to the whole mirror, so the caller must be permitted to read all of it.
  agent.authorizer.Authorize(TokenOf(call->context()), {mirror->AccessTo(mirror->span())},
                             mark_bad);
}

}  // namespace holdfast::agent
