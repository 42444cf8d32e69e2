#include "workers_kv/store.h"

#include <fmt/format.h>
#include <openssl/sha.h>

#include <algorithm>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "base/proto_buffer.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "etcd/auth.pb.h"
#include "holdfast/rollouts.pb.h"
#include "wire/etcd/call_terms.h"
#include "wire/etcd/etcd_errors.h"
#include "wire/etcd/gateway_codec.h"
#include "wire/http/http_server.h"
#include "workers_kv/errors.h"
#include "workers_kv/limits.h"

namespace holdfast::workers_kv {
namespace {

namespace pb = etcdserverpb;

constexpr std::string_view kTxnMethod = "/etcdserverpb.KV/Txn";
constexpr std::string_view kRulesMethod = "/holdfast.v1.Rollouts/Status";
constexpr std::string_view kLoginMethod = "/etcdserverpb.Auth/Authenticate";

// Older data is labeled STALE. The client library uses the same threshold (Freshness W5).
constexpr absl::Duration kRecentWithin = absl::Seconds(3);
// The timeout of a call without which the request can still be served.
constexpr absl::Duration kOptionalCallTimeout = absl::Seconds(2);
// A mirror catches up within this time. The limit also ensures that a remembered revision is
// forgotten after a restore to lower revisions.
constexpr absl::Duration kRememberWritesFor = absl::Seconds(10);
constexpr size_t kNetworkThreadBytesMax = size_t{64} << 10;

std::string DigestOf(std::string_view text) {
  std::string digest(SHA256_DIGEST_LENGTH, '\0');
  SHA256(reinterpret_cast<const unsigned char*>(text.data()), text.size(),
         reinterpret_cast<unsigned char*>(digest.data()));
  return digest;
}

// gRPC metadata may contain only these characters.
bool IsPrintableAscii(std::string_view text) {
  return std::ranges::all_of(text, [](char c) { return c >= ' ' && c <= '~'; });
}

std::optional<std::string_view> AfterScheme(std::string_view header, std::string_view scheme) {
  if (!absl::StartsWithIgnoreCase(base::ToAbsl(header), base::ToAbsl(scheme))) return std::nullopt;
  return base::Trim(header.substr(scheme.size()));
}

absl::Status BadCredentials(std::string_view why) {
  return FromStoreError(absl::UnauthenticatedError(base::ToAbsl(why)), /*is_write=*/false);
}

absl::Status UnreadableResponse() { return HttpError(500, "the store's response is malformed"); }

}  // namespace

std::string_view ToString(CacheStatus status) {
  return status == CacheStatus::kHit ? "HIT" : status == CacheStatus::kMiss ? "MISS" : "STALE";
}

pb::RangeRequest RangeOf(std::string key, std::string range_end) {
  pb::RangeRequest range;
  range.set_key(std::move(key));
  range.set_range_end(std::move(range_end));
  return range;
}

void RequireExists(std::string key, bool exists, pb::TxnRequest* txn) {
  pb::Compare* const compare = txn->add_compare();
  compare->set_key(std::move(key));
  compare->set_target(pb::Compare::VERSION);
  compare->set_result(exists ? pb::Compare::GREATER : pb::Compare::EQUAL);
  compare->set_version(0);
}

pb::PutRequest* AddPut(std::string key, std::string value, pb::TxnRequest* txn) {
  pb::PutRequest* const put = txn->add_success()->mutable_request_put();
  put->set_key(std::move(key));
  put->set_value(std::move(value));
  return put;
}

void AddDelete(std::string key, std::string range_end, pb::TxnRequest* txn) {
  pb::DeleteRangeRequest* const removal = txn->add_success()->mutable_request_delete_range();
  removal->set_key(std::move(key));
  removal->set_range_end(std::move(range_end));
}

absl::Status Store::ReadCredentials(const server::HttpRequest& request) {
  const std::string_view header = request.Header("Authorization");
  if (const auto basic = AfterScheme(header, "Basic ")) {
    std::string text;
    const size_t colon =
        absl::Base64Unescape(base::ToAbsl(*basic), &text) ? text.find(':') : std::string::npos;
    if (colon == std::string::npos) return BadCredentials("malformed Basic credentials");
    login_ = Login{text.substr(0, colon), text.substr(colon + 1)};
  } else if (header.empty() && !request.Header("X-Auth-Email").empty()) {
    login_ = Login{std::string(request.Header("X-Auth-Email")),
                   std::string(request.Header("X-Auth-Key"))};
  } else {
    token_ = AfterScheme(header, "Bearer ").value_or(header);
    if (!IsPrintableAscii(*token_)) return BadCredentials("the token is not printable ASCII");
  }
  if (login_.has_value() && !(base::IsUtf8(login_->user) && base::IsUtf8(login_->password))) {
    return BadCredentials("the user or the password is not UTF-8");
  }
  // The lengths ensure that different credentials never produce the same text.
  identity_ = DigestOf(
      login_.has_value()
          ? fmt::format("login {} {}{}", login_->user.size(), login_->user, login_->password)
          : fmt::format("token {} {}{}", token_->size(), *token_, request.certificate_name));
  if (!login_.has_value()) return absl::OkStatus();
  if (auto hit = shared_->tokens.Find(identity_, UptimeOf(*shared_->runtime))) token_ = hit->value;
  return absl::OkStatus();
}

absl::Status Store::Init(const server::HttpRequest& request) {
  peer_ = request.peer;
  certificate_name_ = request.certificate_name;
  certificates_ = request.certificates;
  change_reason_ = request.Header("Holdfast-Why");
  if (!IsPrintableAscii(change_reason_)) return BadRequest("Holdfast-Why must be printable ASCII");
  if (const std::string_view text = request.Header("Holdfast-Max-Age-Ms"); !text.empty()) {
    const absl::StatusOr<int64_t> ms = base::ParseInteger<int64_t>(text, 0);
    if (!ms.ok()) return WithContext("Holdfast-Max-Age-Ms", BadRequest(base::Message(ms.status())));
    age_limit_ = absl::Milliseconds(*ms);
  }
  return ReadCredentials(request);
}

BackendCall Store::MakeCall(std::string_view method, const google::protobuf::MessageLite& request,
                            absl::Duration timeout) const {
  BackendCall call = {.method = method,
                      .request = base::SerializeToBuffer(request),
                      .options = {.caller = {.certificates = certificates_},
                                  .peer = peer_,
                                  .certificate_name = certificate_name_,
                                  .timeout = timeout,
                                  .max_response_bytes = server::kHttpResponseBytesMax}};
  if (token_.has_value() && !token_->empty()) call.options.metadata.emplace_back("token", *token_);
  return call;
}

Task<BackendReply> Store::Send(BackendCall call) {
  Completion<BackendReply> reply;
  shared_->backend(std::move(call), reply.Callback());
  co_return co_await reply;
}

Task<absl::Status> Store::LogIn() {
  login_attempted_ = true;
  token_.reset();
  pb::AuthenticateRequest request;
  request.set_name(login_->user);
  request.set_password(login_->password);
  BackendCall call = MakeCall(kLoginMethod, request, kCallTimeout);
  const BackendReply reply = co_await Send(std::move(call));
  pb::AuthenticateResponse response;
  if (reply.status != server::ErrAuthNotEnabled()) {
    if (!reply.status.ok()) co_return reply.status;
    if (!base::ParseFromBuffer(reply.response, &response) || !IsPrintableAscii(response.token())) {
      co_return absl::InternalError("the response to the login is malformed");
    }
  }
  token_ = response.token();
  shared_->tokens.Put(identity_, *token_, UptimeOf(*shared_->runtime));
  co_return absl::OkStatus();
}

Task<BackendReply> Store::Call(std::string_view method,
                               const google::protobuf::MessageLite& request, absl::Duration timeout,
                               const CallMetadata& extra, bool is_write) {
  while (true) {
    if (!token_.has_value() && login_error_.ok()) {
      const absl::Status error = co_await LogIn();
      if (!error.ok()) login_error_ = WithContext("cannot log in", FromStoreError(error, false));
    }
    // During an outage, an agent may let any client read, so a read is tried without the login.
    BackendReply reply;
    reply.status = login_error_;
    if (!login_error_.ok() && (is_write || HttpStatusOf(login_error_) != 503)) co_return reply;
    BackendCall call = MakeCall(method, request, timeout);
    call.options.metadata.insert(call.options.metadata.end(), extra.begin(), extra.end());
    reply = co_await Send(std::move(call));
    if (reply.status.ok()) co_return reply;
    reply.status = login_error_.ok() ? FromStoreError(reply.status, is_write) : login_error_;
    const bool needs_login = login_.has_value() && HasCode(reply.status, ApiCode::kUnauthenticated);
    if (!needs_login || login_attempted_) co_return reply;
    shared_->tokens.Erase(identity_);
    token_.reset();
  }
}

Task<absl::StatusOr<Store::ReadResult>> Store::ReadOnce(const std::vector<pb::RangeRequest>& ranges,
                                                        bool serializable, bool needs_leader,
                                                        absl::Duration timeout) {
  pb::TxnRequest txn;
  for (const pb::RangeRequest& range : ranges) {
    pb::RangeRequest* const added = txn.add_success()->mutable_request_range();
    *added = range;
    added->set_serializable(serializable);
  }
  CallMetadata extra;
  if (needs_leader) extra.emplace_back(server::kHasLeaderKey, "true");
  const bool single = ranges.size() == 1;
  const google::protobuf::MessageLite* request = &txn;
  if (single) request = &txn.success(0).request_range();
  const std::string_view method = single ? kRangeMethod : kTxnMethod;
  // A response stays charged to the budget until the next one replaces it.
  if (response_bytes_ > 0) reservation().Release(std::exchange(response_bytes_, 0));
  BackendReply reply = co_await Call(method, *request, timeout, extra, /*is_write=*/false);
  if (!reply.status.ok()) co_return reply.status;
  if (const size_t bytes = reply.response.Length(); bytes > kNetworkThreadBytesMax) {
    const bool has_memory = reservation().bytes() > 0 ? reservation().Reserve(bytes)
                                                      : reservation().ReserveIfFree(bytes);
    absl::Status memory_status;
    if (!has_memory) {
      // Drops the response while waiting for memory, and reads it again afterwards.
      reply.response.Clear();
      memory_status = co_await AwaitMemory(bytes);
      if (!memory_status.ok()) co_return memory_status;
      reply = co_await Call(method, *request, timeout, extra, /*is_write=*/false);
      if (!reply.status.ok()) co_return reply.status;
    }
    response_bytes_ = bytes;
    memory_status = co_await LeaveNetworkThreadFor(bytes);
    if (!memory_status.ok()) co_return memory_status;
  }

  ReadResult result;
  std::vector<pb::RangeResponse>& responses = result.records.ranges;
  pb::TxnResponse whole;
  google::protobuf::MessageLite* response = &whole;
  if (single) response = &responses.emplace_back();
  if (!base::ParseFromBuffer(reply.response, response)) co_return UnreadableResponse();
  for (pb::ResponseOp& op : *whole.mutable_responses()) {
    responses.push_back(std::move(*op.mutable_response_range()));
  }
  if (responses.size() != ranges.size()) co_return UnreadableResponse();

  result.revision = (single ? responses[0].header() : whole.header()).revision();

  // Only an agent's mirror sends this trailer.
  const std::string_view consistency = reply.Trailer("holdfast-consistency");
  result.from_mirror = !consistency.empty();
  int64_t age_ms = 0;
  const bool confirmed = result.from_mirror ? consistency == "linearizable" : !serializable;
  const bool proven = reply.Trailer(server::kProofKey) == "proven" &&
                      absl::SimpleAtoi(base::ToAbsl(reply.Trailer(server::kAgeKey)), &age_ms);
  result.age = confirmed ? absl::ZeroDuration()
               : proven  ? absl::Milliseconds(age_ms)
                         : absl::InfiniteDuration();
  const bool stale = result.age > kRecentWithin || consistency == "held";
  result.records.cache_status = stale                ? CacheStatus::kStale
                                : result.from_mirror ? CacheStatus::kHit
                                                     : CacheStatus::kMiss;
  co_return result;
}

Task<absl::StatusOr<Records>> Store::Read(const std::vector<pb::RangeRequest>& ranges,
                                          ReadConsistency consistency, absl::Duration timeout) {
  const bool serializable = consistency.max_age.has_value();
  const int64_t written =
      shared_->write_revisions
          .FindRecent(namespace_id_, UptimeOf(*shared_->runtime), kRememberWritesFor)
          .value_or(0);
  absl::StatusOr<ReadResult> result =
      co_await ReadOnce(ranges, serializable, /*needs_leader=*/false, timeout);
  if (!result.ok()) co_return result.status();
  const absl::Duration limit = consistency.any_age() ? absl::InfiniteDuration() : age_limit_;
  const bool lacks_write = !consistency.any_age() && result->revision < written;
  if (serializable && (lacks_write || result->age > std::min(*consistency.max_age, limit))) {
    // A mirror's policy decides what the second read returns. A member has no policy, so its first
    // response is used if there is no quorum.
    const bool from_member = !result->from_mirror;
    const absl::Duration second_timeout = from_member ? kOptionalCallTimeout : timeout;
    absl::StatusOr<ReadResult> second = co_await ReadOnce(
        ranges, /*serializable=*/false, /*needs_leader=*/from_member, second_timeout);
    if (!from_member || HttpStatusOf(second.status()) != 503) result = std::move(second);
    if (!result.ok()) co_return result.status();
  }
  if (result->age > limit) {
    co_return HttpError(503, "the data is not proven to be newer than Holdfast-Max-Age-Ms");
  }
  co_return std::move(result->records);
}

Task<absl::StatusOr<Records>> Store::Read(const pb::RangeRequest& range,
                                          ReadConsistency consistency) {
  const std::vector<pb::RangeRequest> ranges(1, range);
  co_return co_await Read(ranges, consistency, kCallTimeout);
}

Task<absl::StatusOr<pb::TxnResponse>> Store::Write(const pb::TxnRequest& txn) {
  CallMetadata extra;
  if (!change_reason_.empty()) extra.emplace_back("holdfast-why", change_reason_);
  const absl::Duration timeout =
      kCallTimeout + absl::FromChrono(server::UploadTimeOf(txn.ByteSizeLong()));
  const BackendReply reply = co_await Call(kTxnMethod, txn, timeout, extra, /*is_write=*/true);
  if (!reply.status.ok()) co_return reply.status;
  pb::TxnResponse response;
  if (!base::ParseFromBuffer(reply.response, &response)) {
    co_return FromStoreError(UnreadableResponse(), /*is_write=*/true);
  }
  if (!namespace_id_.empty()) {
    shared_->write_revisions.PutMax(namespace_id_, response.header().revision(),
                                    UptimeOf(*shared_->runtime), kRememberWritesFor);
  }
  co_return response;
}

Task<absl::Status> Store::CheckDeletionGuards(const std::string& prefix, int64_t keys) {
  v1::RolloutStatusRequest request;
  request.set_prefix(prefix);
  request.set_limits(true);
  request.set_serializable(true);
  const CallMetadata none;
  const BackendReply reply =
      co_await Call(kRulesMethod, request, kOptionalCallTimeout, none, /*is_write=*/false);
  v1::RolloutStatusResponse rules;
  if (!reply.status.ok() || !base::ParseFromBuffer(reply.response, &rules))
    co_return absl::OkStatus();
  for (const v1::LimitedPrefix& one : rules.limited()) {
    const v1::PrefixLimits& limits = one.limits();
    const int64_t deleted = std::min(keys, one.keys());
    if (!prefix.starts_with(limits.prefix()) || !limits.has_max_delete_percent() ||
        static_cast<double>(100 * deleted) <=
            limits.max_delete_percent() * static_cast<double>(one.keys()))
      continue;
    co_return BadRequest(fmt::format(
        "the request deletes up to {} of the {} keys of {}, and the limit is {:g}%; nothing was "
        "deleted: if it is intended, delete the keys with `holdfastctl` and --accept",
        deleted, one.keys(), base::EscapeForMessage(limits.prefix()), limits.max_delete_percent()));
  }
  co_return absl::OkStatus();
}

Task<ExpiryClock::Reading> Store::Now(bool may_wait) {
  ExpiryClock& clock = *shared_->clock;
  const absl::Duration uptime = UptimeOf(*shared_->runtime);
  const bool should_poll = clock.TryStartPoll(uptime);
  // A time that was in doubt may have been agreed since, so it must not fail a read unasked.
  const bool waits =
      may_wait && !clock.AgreedTime(uptime).has_value() && (should_poll || !clock.was_polled());
  if (should_poll || waits) {
    Completion<bool> polled;
    std::function<void(bool)> done;
    if (waits) done = polled.Callback();
    auto record = [clock = shared_->clock, runtime = shared_->runtime,
                   done = std::move(done)](const BackendReply& reply) {
      clock->Record(reply, UptimeOf(*runtime));
      if (done) done(true);
    };
    shared_->backend(MakeCall(kTimeMethod, pb::StatusRequest(), kOptionalCallTimeout), record);
    if (waits) co_await polled;
  }
  co_return clock.Read(UptimeOf(*shared_->runtime), shared_->runtime->WallTime());
}

MemoryBudget::Reservation& Store::reservation() {
  if (reservation_ == nullptr)
    reservation_ = std::make_shared<MemoryBudget::Reservation>(shared_->memory);
  return *reservation_;
}

absl::Status Store::Reserve(size_t bytes) {
  // Small requests are bounded by the number of connections, so they are never rejected because of
  // other requests.
  return bytes <= kNetworkThreadBytesMax || reservation().Reserve(bytes) ? absl::OkStatus()
                                                                         : TooBusy();
}

Task<absl::Status> Store::AwaitMemory(size_t bytes) {
  if (bytes <= kNetworkThreadBytesMax || reservation().bytes() > 0) co_return Reserve(bytes);
  if (reservation().ReserveIfFree(bytes)) co_return absl::OkStatus();
  Completion<bool> wait;
  reservation().Await(bytes, wait.Callback());
  const bool granted = co_await wait;
  co_return granted ? absl::OkStatus() : TooBusy();
}

std::shared_ptr<void> Store::TakeReservation(size_t bytes) {
  if (reservation_ != nullptr && reservation_->bytes() > bytes)
    reservation_->Release(reservation_->bytes() - bytes);
  return std::move(reservation_);
}

Task<absl::Status> Store::LeaveNetworkThreadFor(size_t bytes) {
  if (bytes <= kNetworkThreadBytesMax) co_return absl::OkStatus();
  ContinueOn worker(&shared_->worker);
  const bool moved = co_await worker;
  co_return moved ? absl::OkStatus() : TooBusy();
}

}  // namespace holdfast::workers_kv
