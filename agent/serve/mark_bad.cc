#include "agent/serve/mark_bad.h"

#include <fmt/format.h>

#include "agent/messages.h"
#include "base/user_text.h"
#include "holdfast/rollouts.pb.h"

namespace holdfast::agent {

void ServeMarkBad(const Parts& parts, const std::shared_ptr<Call>& call,
                  const grpc::ByteBuffer& bytes) {
  v1::MarkBadRequest request;
  if (const absl::Status bad = DecodeRequest(bytes, &request); !bad.ok()) return call->Refuse(bad);
  Copy* const copy = parts.copies.Holding(KeySpan::OfPrefix(request.prefix()));
  if (copy == nullptr) {
    return call->Refuse(absl::NotFoundError(fmt::format(
        "holdfast: this agent has no mirror that holds '{}'", base::Legible(request.prefix()))));
  }
  const auto mark = [call, copy, why = request.why()](const absl::Status& verdict) {
    if (!verdict.ok()) return call->Refuse(verdict);
    v1::MarkBadResponse response;
    response.set_rollout(static_cast<int64_t>(copy->mirror().trial_id()));
    copy->MarkBad(why);
    call->Answer(Encode(response), {});
  };
  if (!call->listener().by_token) return mark(absl::OkStatus());
  // The report applies to the whole mirror, so the caller must be permitted to read all of it.
  parts.readers.Judge(TokenOf(call->context()), {copy->Wants(copy->span())}, mark);
}

}  // namespace holdfast::agent
