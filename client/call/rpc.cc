#include "client/call/rpc.h"

#include <algorithm>
#include <charconv>

#include <fmt/format.h>

#include "base/percent.h"
#include "client/call/grpc_time.h"
#include "protocol/member_probes.h"
#include "protocol/prefix_limits.h"
#include "protocol/store_family.h"

namespace holdfast::internal {
namespace {

constexpr char kAgeKey[] = "holdfast-age-ms";
constexpr char kProofKey[] = "holdfast-proof";
constexpr char kSourceKey[] = "holdfast-source";
constexpr char kConsistencyKey[] = "holdfast-consistency";
constexpr char kIncarnationKey[] = "holdfast-incarnation";
constexpr char kDeduplicatedKey[] = "holdfast-deduplicated";
constexpr char kRetryAfterKey[] = "holdfast-retry-after-ms";
constexpr char kRequireLeaderKey[] = "hasleader";
constexpr char kSessionKey[] = "holdfast-session";
constexpr char kTokenKey[] = "token";
constexpr char kMaxAgeKey[] = "holdfast-max-age-ms";
constexpr char kWhyKey[] = "holdfast-why";

std::optional<std::string_view> Find(
    const std::multimap<grpc::string_ref, grpc::string_ref>& metadata, const char* key) {
  const auto it = metadata.find(key);
  if (it == metadata.end()) return std::nullopt;
  return std::string_view(it->second.data(), it->second.size());
}

}  // namespace

const char* PathOf(Method method) {
  switch (method) {
    case Method::kRange:
      return "/etcdserverpb.KV/Range";
    case Method::kPut:
      return "/etcdserverpb.KV/Put";
    case Method::kDeleteRange:
      return "/etcdserverpb.KV/DeleteRange";
    case Method::kTxn:
      return "/etcdserverpb.KV/Txn";
    case Method::kSessionOpen:
      return "/holdfast.v1.Sessions/Open";
    case Method::kSessionClose:
      return "/holdfast.v1.Sessions/Close";
    case Method::kPropose:
      return "/holdfast.v1.Rollouts/Propose";
    case Method::kSteer:
      return "/holdfast.v1.Rollouts/Steer";
    case Method::kAuthenticate:
      return "/etcdserverpb.Auth/Authenticate";
    case Method::kHealthCheck:
      return "/grpc.health.v1.Health/Check";
    case Method::kAuthStatus:
      return "/etcdserverpb.Auth/AuthStatus";
    case Method::kMemberList:
      return "/etcdserverpb.Cluster/MemberList";
  }
  return "";
}

void AddToken(const AuthToken& token, grpc::ClientContext& context) {
  if (token == nullptr || token->empty()) return;
  context.AddMetadata(kTokenKey, std::string(token->Reveal()));
}

void AddSeenStores(const SeenStores* stores, grpc::ClientContext& context) {
  const std::string header = stores == nullptr ? "" : stores->Header();
  if (!header.empty()) context.AddMetadata(protocol::kStoreKey, header);
  const std::string own = stores == nullptr ? "" : stores->OwnHeader();
  if (!own.empty()) context.AddMetadata(protocol::kOwnStoreKey, own);
}

protocol::StoreId StoreTold(const grpc::ClientContext& context) {
  const auto& trailing = context.GetServerTrailingMetadata();
  return protocol::StoreId::Parse(Find(trailing, protocol::kStoreKey).value_or(""))
      .value_or(
          protocol::StoreId{.incarnation = ParseIncarnation(Find(trailing, kIncarnationKey))});
}

std::string Stamp::ToText() const {
  return fmt::format("{:x}-{}-{}-{:x}", session, sequence, lowest_unacknowledged, digest);
}

void AgeReport::FillClaim(Claim* claim) const {
  claim->extra = age.value_or(estimated_age.value_or(absl::InfiniteDuration()));
  claim->proof = age.has_value()             ? Proof::kProven
                 : estimated_age.has_value() ? Proof::kEstimated
                                             : Proof::kUnknown;
  claim->source = source;
  claim->superseded = held;
  claim->trial = trial;
}

AgeReport ParseAgeReport(std::optional<std::string_view> age_ms,
                         std::optional<std::string_view> proof,
                         std::optional<std::string_view> source,
                         std::optional<std::string_view> consistency) {
  AgeReport report;
  for (const Source known : {Source::kLeader, Source::kFollower, Source::kMirror, Source::kDisk,
                             Source::kDefault, Source::kOverride}) {
    if (source == ToString(known)) report.source = known;
  }
  report.unconfirmed = consistency.has_value() && consistency != "linearizable";
  report.held = consistency == "held";
  report.trial = consistency == "trial";
  if (!age_ms.has_value() || (proof != "proven" && proof != "estimated")) return report;
  int64_t ms = 0;
  const char* end = age_ms->data() + age_ms->size();
  const auto [stop, error] = std::from_chars(age_ms->data(), end, ms);
  if (error != std::errc() || stop != end || ms < 0 || ms > kAgeMsMax) return report;
  (proof == "proven" ? report.age : report.estimated_age) = absl::Milliseconds(ms);
  return report;
}

std::optional<absl::Duration> ParseRetryAfter(std::optional<std::string_view> ms) {
  if (!ms.has_value()) return std::nullopt;
  int64_t number = 0;
  const char* end = ms->data() + ms->size();
  const auto [stop, error] = std::from_chars(ms->data(), end, number);
  if (error != std::errc() || stop != end || number < 0) return std::nullopt;
  return std::min(absl::Milliseconds(number), kRetryAfterMax);
}

uint64_t ParseIncarnation(std::optional<std::string_view> hex) {
  if (!hex.has_value()) return 0;
  uint64_t incarnation = 0;
  const char* end = hex->data() + hex->size();
  const auto [stop, error] = std::from_chars(hex->data(), end, incarnation, 16);
  return error == std::errc() && stop == end ? incarnation : 0;
}

std::shared_ptr<Rpc> Rpc::Start(EventLoop* loop, const std::shared_ptr<grpc::Channel>& channel,
                                RpcRequest request, Done done) {
  // A READY connection takes the request in one batch. Otherwise the message waits until a
  // connection has taken the call, which makes "refused" a proof that nothing was sent.
  const bool connected = channel->GetState(/*try_to_connect=*/true) == GRPC_CHANNEL_READY;
  std::shared_ptr<Rpc> rpc(new Rpc(loop, channel, std::move(request), std::move(done)));
  rpc->self_ = rpc;
  rpc->KeepDeadline();
  if (connected) {
    rpc->StartOnConnection();
  } else {
    rpc->StartHeldBack();
  }
  return rpc;
}

Rpc::Rpc(EventLoop* loop, const std::shared_ptr<grpc::Channel>& channel, RpcRequest request,
         Done done)
    : loop_(loop), stub_(channel), request_(std::move(request)), done_(std::move(done)) {
  context_.set_deadline(GrpcDeadlineIn(request_.timeout));
  if (request_.require_leader) context_.AddMetadata(kRequireLeaderKey, "true");
  if (request_.follows_members) context_.AddMetadata(kFollowKey, "1");
  if (request_.max_age.has_value()) {
    context_.AddMetadata(kMaxAgeKey, std::to_string(absl::ToInt64Milliseconds(*request_.max_age)));
  }
  if (request_.stamp.has_value()) context_.AddMetadata(kSessionKey, request_.stamp->ToText());
  if (!request_.why.empty())
    context_.AddMetadata(kWhyKey, base::PercentEncodedForGrpc(request_.why));
  AddToken(request_.token, context_);
  AddSeenStores(request_.stores, context_);
}

// Beside gRPC's own, which tells the server, and which a wall clock that is set back stops.
void Rpc::KeepDeadline() {
  deadline_ = loop_->timers().After(std::min(request_.timeout, kLongestWait), [this] {
    late_ = true;
    context_.TryCancel();
  });
}

grpc::ByteBuffer Rpc::TakeBody() {
  const grpc::Slice slice(request_.body);
  if (request_.method == Method::kAuthenticate) base::Wipe(&request_.body);
  request_.body.clear();
  return grpc::ByteBuffer(&slice, 1);
}

void Rpc::StartOnConnection() {
  unary_ = stub_.PrepareUnaryCall(&context_, PathOf(request_.method), TakeBody(), loop_->queue());
  unary_->StartCall();
  unary_->Finish(&reply_.body, &reply_.status, finished_.tag());
}

void Rpc::StartHeldBack() {
  reply_.sent = false;
  stream_ = stub_.PrepareCall(&context_, PathOf(request_.method), loop_->queue());
  stream_->StartCall(started_.tag());
}

void Rpc::OnStarted(bool ok) {
  if (!ok) {
    stream_->Finish(&reply_.status, finished_.tag());
    return;
  }
  reply_.sent = true;
  pending_ = 2;
  // Both before either completes: a server may end the call without reading.
  stream_->WriteLast(TakeBody(), grpc::WriteOptions(), written_.tag());
  stream_->Read(&reply_.body, read_.tag());
}

void Rpc::OnWritten(bool) {
  if (--pending_ == 0) stream_->Finish(&reply_.status, finished_.tag());
}

void Rpc::OnRead(bool ok) {
  if (!ok) reply_.body.Clear();
  if (--pending_ == 0) stream_->Finish(&reply_.status, finished_.tag());
}

void Rpc::OnFinished(bool) {
  const std::shared_ptr<Rpc> self = std::move(self_);
  loop_->timers().Cancel(deadline_);
  if (late_ && reply_.status.error_code() == grpc::StatusCode::CANCELLED) {
    reply_.status = grpc::Status(grpc::StatusCode::DEADLINE_EXCEEDED, "Deadline Exceeded");
  }
  const auto& trailing = context_.GetServerTrailingMetadata();
  reply_.age = ParseAgeReport(Find(trailing, kAgeKey), Find(trailing, kProofKey),
                              Find(trailing, kSourceKey), Find(trailing, kConsistencyKey));
  reply_.store = StoreTold(context_);
  if (const auto told = Find(trailing, kDeduplicatedKey); told == "0" || told == "1") {
    reply_.deduplicated = told == "1";
  }
  reply_.retry_after = ParseRetryAfter(Find(trailing, kRetryAfterKey));
  if (reply_.retry_after.has_value())
    reply_.rate_limit = Find(trailing, protocol::kRateLimitKey).value_or("");
  if (request_.method >= Method::kHealthCheck) reply_.peer = context_.peer();
  if (request_.method == Method::kHealthCheck) {
    if (const auto id = Find(trailing, protocol::kMemberIdKey); id.has_value())
      std::from_chars(id->data(), id->data() + id->size(), reply_.member_id, /*base=*/16);
  }
  std::move(done_)(std::move(reply_));
}

}  // namespace holdfast::internal
