#include "server/auth/auth_handler.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/password.h"
#include "server/rights/auth_change.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

// This value of holdfast-max-age-ms also accepts an unknown age. It requests a stale read, because
// these calls have no `serializable` field.
constexpr absl::Duration kAnyAge = absl::Milliseconds(INT64_MAX);
constexpr absl::Duration kFreshnessProofWait = absl::Milliseconds(500);

}  // namespace

void AuthHandler::FinishCall(const Call& call, const absl::Status& status) const {
  host_.FillHeader(host_.machine->applied_state().revision, call.header);
  call.reactor->Finish(ToGrpc(status));
}

AuthHandler::Reactor* AuthHandler::Change(CallContext* context, const auth::v1::Change& change,
                                          Header* header) {
  const Call call = {context, context->DefaultReactor(), header};
  Submit(call, change);
  return call.reactor;
}

absl::Status CheckPassword(const base::Secret& password, size_t min_length) {
  const std::string_view text = password.Reveal();
  const auto begins_character = [](unsigned char byte) { return (byte & 0xc0) != 0x80; };
  if (std::cmp_less(std::count_if(text.begin(), text.end(), begins_character), min_length)) {
    return absl::InvalidArgumentError(fmt::format(
        "holdfast: the password must have at least {} characters (--password-min-length)",
        min_length));
  }
  return base::CheckNewPassword(text);
}

AuthHandler::Reactor* AuthHandler::ChangeWithPassword(CallContext* context, auth::v1::Change change,
                                                      base::Secret password,
                                                      const std::string& hash, Header* header) {
  const Call call = {context, context->DefaultReactor(), header};
  const bool may_be_empty = !hash.empty() || change.no_password() || password_min_length_ == 0;
  auto submit = [this, call,
                 change = std::move(change)](absl::StatusOr<std::string> new_hash) mutable {
    if (!new_hash.ok()) return FinishCall(call, new_hash.status());
    change.set_password_hash(*std::move(new_hash));
    Submit(call, change);
  };
  if (password.empty() && may_be_empty) {
    submit(hash.empty() ? hash : base::ImportPasswordHash(hash));
  } else if (const absl::Status status = CheckPassword(password, password_min_length_);
             !status.ok()) {
    FinishCall(call, status);
  } else {
    pool_->Hash(std::move(password), std::move(submit));
  }
  return call.reactor;
}

void AuthHandler::Submit(const Call& call, const auth::v1::Change& change) {
  const absl::Status admitted = host_.admission->Admit(*call.context, Admission::Call::kAdmin);
  if (!admitted.ok()) return FinishCall(call, admitted);
  command::v1::Command command;
  command.set_auth(change.SerializeAsString());
  Sign(call.context->caller(), &command);
  host_.pipeline->Propose(std::move(command), [this, call](const ApplyResult& result) {
    if (result.status.ok()) {
      host_.FillHeader(static_cast<const Header&>(*result.response).revision(), call.header);
    }
    call.reactor->Finish(ToGrpc(result.status));
  });
}

AuthHandler::Reactor* AuthHandler::Query(CallContext* context, QueryKind query_kind, Header* header,
                                         Fill fill) {
  absl::StatusOr<ReadTerms> read_options = ParseReadTerms(*context);
  absl::Status admitted = host_.admission->Admit(*context, Admission::Call::kAdmin);
  admitted.Update(read_options.status());
  if (!admitted.ok()) return FinishWith(context, ToGrpc(admitted));
  const bool is_local = query_kind == QueryKind::kLocal || query_kind == QueryKind::kLocalListing;
  const bool linearizable = !read_options->max_age.has_value() && !is_local;
  if (read_options->max_age == kAnyAge) read_options->max_age.reset();

  const Call call = {context, context->DefaultReactor(), header};
  auto run_query = [this, call, query_kind, read_options = *read_options, fill = std::move(fill)] {
    if (query_kind == QueryKind::kShort || query_kind == QueryKind::kLocal)
      return RunQuery(call, read_options, fill);
    const absl::Status posted = listings_.Post([=, this] { RunQuery(call, read_options, fill); });
    if (!posted.ok()) FinishCall(call, posted);
  };
  if (linearizable) {
    host_.pipeline->LinearizableRead([this, call, run_query](const absl::Status& status) {
      status.ok() ? run_query() : FinishCall(call, status);
    });
  } else if (read_options->TooOld(host_.admission->Age())) {
    host_.pipeline->FreshClaim(*read_options->max_age, kFreshnessProofWait, std::move(run_query));
  } else {
    run_query();
  }
  return call.reactor;
}

void AuthHandler::RunQuery(const Call& call, const ReadTerms& read_options,
                           const Fill& fill) const {
  // Takes the freshness proof before reading the tables, and computes its age after the work.
  const std::optional<raft::Claim> proof = host_.node->claim();
  absl::Status status = fill(host_.admission->RightsOf(call.context->caller(), *host_.machine));
  std::optional<absl::Duration> age;
  if (proof.has_value()) age = proof->AgeAt(host_.runtime->Sample());
  if (read_options.TooOld(age)) status = TooStale(age, *read_options.max_age);
  host_.AddAgeTrailers(call.context, age);
  FinishCall(call, status);
}

}  // namespace holdfast::server
