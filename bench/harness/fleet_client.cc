#include "bench/harness/fleet_client.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/prefix_end.h"
#include "base/version.h"
#include "bench/cluster/monotonic.h"
#include "bench/harness/auth_calls.h"
#include "bench/load/operation.h"
#include "client/mirror/mirror_set.h"
#include "etcd/rpc.pb.h"
#include "holdfast/client.pb.h"
#include "holdfast/rollouts.pb.h"

namespace holdfast::bench {
namespace {

constexpr internal::MirrorTiming kLibraryTiming;
constexpr absl::Duration kFirstReportSpread = absl::Seconds(5);

}  // namespace

FleetClient::FleetClient(FleetContext& context, uint32_t number)
    : context_(context),
      number_(number),
      schedule_(context.endpoints.size(), kLibraryTiming.turns, &context.rng),
      endpoint_(number % context.endpoints.size()),
      now_(absl::Nanoseconds(MonotonicNs())),
      connect_at_(now_ + Jittered(context.starts_in_outage ? absl::Milliseconds(1)
                                                           : kLibraryTiming.turns.interval)) {}

absl::Duration FleetClient::Jittered(absl::Duration most) {
  return absl::Microseconds(context_.rng.Below(absl::ToInt64Microseconds(most)));
}

// With the library's pauses alone, a fleet that has connected together would send no report for
// 15 s after its first ones. So the first pause is the remainder of a pause at a random moment,
// which gives the fleet the steady rate of one that has been running for long.
absl::Duration FleetClient::NextReportPause() {
  const absl::Duration mean = kLibraryTiming.report_every;
  const auto draw = [&] { return mean / 2 + Jittered(mean); };
  if (std::exchange(link_->has_reported, true)) return draw();
  while (true) {
    const absl::Duration remainder = Jittered(mean * 3 / 2);
    if (remainder < draw()) return remainder;
  }
}

bool FleetClient::IsFresh(int64_t revision, absl::Duration now) const {
  if (!link_.has_value() || !link_->is_live || position_.revision < revision) return false;
  if (context_.starts_in_outage) return proven_at_ != -kNotDue;
  return context_.is_etcd || now - proven_at_ <= kLibraryTiming.jeopardy_after;
}

absl::Duration FleetClient::Step(uint32_t events) {
  now_ = absl::Nanoseconds(MonotonicNs());
  if (!link_.has_value()) {
    if (is_leaving_) return kNotDue;
    if (now_ < connect_at_) return connect_at_;
    link_.emplace(context_.endpoints[endpoint_]);
    link_->status = link_->connection.Connect(context_.poller.get(), number_, /*own_address=*/true);
    Load();
  } else if (events != 0) {
    link_->status.Update(link_->connection.Receive(events));
  }
  if (link_->status.ok()) RunTimers();
  if (link_->status.ok()) link_->status.Update(link_->connection.Flush());
  if (link_->status.ok())
    return std::min(
        {link_->lost_at, link_->load_at, link_->mark_at, link_->report_at, link_->check_in_at});
  Disconnect();
  return connect_at_;
}

void FleetClient::RunTimers() {
  if (now_ >= link_->lost_at) link_->status = absl::UnavailableError("the member is silent");
  if (now_ >= link_->load_at) Load();
  if (now_ >= link_->mark_at) Mark();
  if (now_ >= link_->report_at) Report();
  if (now_ >= link_->check_in_at) CheckIn();
}

void FleetClient::Disconnect() {
  using EndReason = internal::ReconnectSchedule::EndReason;
  if (link_->tries_other_agent) {
    endpoint_ = (endpoint_ + 1) % context_.endpoints.size();
    connect_at_ = now_;
    return link_.reset();
  }
  const absl::Status& status = context_.last_error = link_->status;
  if (absl::IsPermissionDenied(status) || absl::IsUnauthenticated(status) ||
      absl::IsDataLoss(status))
    context_.failure.Update(status);
  const bool has_answered = link_->connection.has_answered();
  if (has_answered) ++context_.counts.broken;
  const EndReason reason = link_->is_live ? EndReason::kWasHealthy
                           : has_answered ? EndReason::kFailed
                                          : EndReason::kRefused;
  const auto next = schedule_.NextAttempt(endpoint_, reason, now_);
  endpoint_ = next.endpoint;
  connect_at_ = now_ + next.wait;
  link_.reset();
}

template <class Response, class Handler>
int32_t FleetClient::Start(const char* method, Handler handler,
                           const LightConnection::OnEnd& on_end) {
  const auto on_message = [this, handler](std::string_view bytes) {
    Response response;
    if (ParseMessage(bytes, &response)) return handler(response);
    link_->status.Update(absl::DataLossError("a response cannot be parsed"));
  };
  return link_->connection.Start(method, context_.token, on_message, on_end);
}

void FleetClient::Load() {
  link_->load_at = kNotDue;
  link_->lost_at = now_ + internal::kLoadSilenceMax;
  loaded_keys_.reset();
  const auto on_end = std::bind_front(&FleetClient::OnLoaded, this);
  if (context_.is_etcd) {
    link_->lost_at = kNotDue;  // etcd's clients wait as long as the connection exists.
    if (position_.revision != 0) return Watch();
    etcdserverpb::RangeRequest request;
    request.set_key(context_.prefix);
    request.set_range_end(base::PrefixEnd(context_.prefix));
    const auto take = [this](const etcdserverpb::RangeResponse& response) {
      loading_.revision = response.header().revision();
      loaded_keys_ = response.kvs_size();
    };
    return link_->connection.Send(Start<etcdserverpb::RangeResponse>(kKvRangeMethod, take, on_end),
                                  request, /*is_last=*/true);
  }
  v1::LoadRequest request;
  request.set_prefix(context_.prefix);
  request.set_revision(position_.revision);
  request.set_incarnation(position_.incarnation);
  request.set_epoch(position_.epoch);
  const auto take = [this](const v1::LoadResponse& part) {
    link_->lost_at = now_ + internal::kLoadSilenceMax;
    if (part.has_head()) {
      loading_ = {static_cast<int64_t>(part.head().revision()), part.head().incarnation(),
                  part.head().epoch()};
      if (part.head().kind() == v1::LoadHead::SNAPSHOT) loaded_keys_ = 0;
    }
    if (loaded_keys_.has_value()) *loaded_keys_ += part.records_size();
  };
  link_->connection.Send(Start<v1::LoadResponse>("/holdfast.v1.Mirror/Load", take, on_end), request,
                         /*is_last=*/true);
}

void FleetClient::OnLoaded(const absl::Status& status, absl::Duration retry_after) {
  if (absl::IsResourceExhausted(status)) {
    context_.last_error = status;
    const absl::Duration pause =
        kLibraryTiming.load_retry_first * (1 << std::min(link_->load_failures++, 10));
    link_->load_at = now_ + retry_after + Jittered(std::min(pause, kLibraryTiming.load_retry_max));
    link_->lost_at = kNotDue;
    return;
  }
  link_->status.Update(status);
  if (loaded_keys_.value_or(context_.keys) != context_.keys)
    link_->status.Update(absl::DataLossError(
        fmt::format("a full sync brought {} of {} keys", *loaded_keys_, context_.keys)));
  if (!link_->status.ok()) return;
  if (loaded_keys_.has_value()) ++context_.counts.full_syncs;
  position_ = loading_;
  if (first_revision_ == 0) first_revision_ = position_.revision;
  Watch();
}

void FleetClient::Watch() {
  link_->watch = Start<etcdserverpb::WatchResponse>(
      "/etcdserverpb.Watch/Watch", std::bind_front(&FleetClient::OnWatch, this),
      [this](const absl::Status& status, absl::Duration) {
        link_->status.Update(status.ok() ? absl::UnavailableError("the watch has ended") : status);
      });
  etcdserverpb::WatchRequest request;
  etcdserverpb::WatchCreateRequest& create = *request.mutable_create_request();
  create.set_key(context_.prefix);
  create.set_range_end(base::PrefixEnd(context_.prefix));
  create.set_start_revision(position_.revision + 1);
  create.set_watch_id(1);
  create.set_holdfast_decisions(!context_.is_etcd);
  link_->connection.Send(link_->watch, request, /*is_last=*/false);
  if (context_.is_etcd) return;
  Mark();
  // Independent machines do not probe in the batches in which this process has connected them.
  link_->mark_at += Jittered(kLibraryTiming.mark_every);
  link_->watching_since = now_;
  link_->report_at = link_->mark_at + Jittered(kFirstReportSpread);
}

void FleetClient::Mark() {
  link_->mark_at = std::min(link_->mark_at, now_);
  link_->mark_at +=
      absl::Floor(now_ - link_->mark_at, kLibraryTiming.mark_every) + kLibraryTiming.mark_every;
  etcdserverpb::WatchRequest request;
  request.mutable_holdfast_mark()->set_watch_id(1);
  request.mutable_holdfast_mark()->set_nonce(absl::ToInt64Nanoseconds(now_));
  if (!link_->is_live) request.mutable_holdfast_mark()->set_since_revision(position_.revision);
  link_->connection.Send(link_->watch, request, /*is_last=*/false);
}

void FleetClient::OnWatch(const etcdserverpb::WatchResponse& response) {
  FleetContext::Counts& counts = context_.counts;
  if (response.canceled()) {
    if (response.compact_revision() != 0) position_ = {};
    return link_->status.Update(
        absl::UnavailableError("the watch was canceled: " + response.cancel_reason()));
  }
  const int64_t known = position_.revision;
  for (const mvccpb::Event& event : response.events()) {
    position_.revision = event.kv().mod_revision();
    if (position_.revision <= known)
      link_->status.Update(absl::DataLossError("an event arrived twice, or out of order"));
    const std::optional<Stamp> stamp = ReadStamp(event.kv().value());
    if (!stamp.has_value()) continue;
    const int64_t latency_ns = MonotonicNs() - stamp->due_ns;
    counts.latency.Record(latency_ns);
    counts.received_ns[stamp->sequence].push_back(stamp->due_ns + latency_ns);
    counts.arrival.Record(std::max<int64_t>(0, latency_ns - link_->connection.waited_ns()));
    counts.slowest_ns[position_.revision] = latency_ns;
  }
  if (context_.is_etcd) link_->is_live = true;
  if (!response.has_holdfast_bookmark()) return;
  const etcdserverpb::WatchBookmark& bookmark = response.holdfast_bookmark();
  link_->lost_at = now_ + kLibraryTiming.lost_after;
  if (!bookmark.has_age_us() || absl::Microseconds(bookmark.age_us()) > kLibraryTiming.mark_every)
    link_->mark_at = kLibraryTiming.NextMarkWhileStale(link_->watching_since, now_, link_->mark_at);
  if (bookmark.behind()) return;
  position_.revision = std::max(position_.revision, bookmark.delivered_revision());
  position_.epoch = bookmark.epoch();
  link_->is_live = true;
  counts.oldest = std::max(counts.oldest, now_ - std::max(proven_at_, started_at_));
  if (bookmark.has_age_us())
    proven_at_ = absl::Nanoseconds(bookmark.nonce()) - absl::Microseconds(bookmark.age_us());
  if (std::exchange(link_->rollouts, bookmark.rollouts()) != bookmark.rollouts())
    link_->check_in_at = now_;
  if (context_.starts_in_outage && !std::exchange(has_tried_other_agent_, true)) {
    link_->tries_other_agent = true;
    link_->status.Update(absl::CancelledError("the other site agent may have newer data"));
  }
}

void FleetClient::Report() {
  link_->report_at = now_ + NextReportPause();
  v1::ReportRequest request;
  request.set_client_id(fmt::format("{:016x}", id_));
  request.set_name(kFleetName);
  request.set_version(base::Version());
  request.set_leaving(is_leaving_);
  if (!context_.members.empty()) request.mutable_site()->set_is_fed(true);
  for (const auto& [address, id] : context_.members) {
    v1::ReportRequest::Endpoint& endpoint = *request.add_endpoints();
    endpoint.set_address(address);
    endpoint.set_member_id(id);
  }
  v1::PrefixReport& mirror = *request.add_prefixes();
  mirror.set_prefix(context_.prefix);
  mirror.set_link("live");
  mirror.set_source("mirror");
  mirror.set_revision(position_.revision);
  mirror.set_records(context_.keys);
  const auto on_end = [this, is_last = is_leaving_](const absl::Status&, absl::Duration) {
    if (is_last) link_->status.Update(absl::CancelledError("the client has left"));
  };
  link_->connection.Send(Start<v1::ReportResponse>(
                             "/holdfast.v1.Mirror/Report", [](const auto&) {}, on_end),
                         request, /*is_last=*/true);
}

void FleetClient::Leave() {
  is_leaving_ = true;
  if (context_.is_etcd || context_.starts_in_outage || !link_.has_value() || !link_->is_live)
    return link_.reset();
  Report();
}

void FleetClient::CheckIn() {
  link_->check_in_at = kNotDue;
  if (link_->rollouts == 0 && trial_ == 0) return;
  v1::CheckInRequest request;
  request.set_name(kFleetName);
  request.set_machine(number_ + 1);
  v1::MirrorCheckIn& mirror = *request.add_mirrors();
  mirror.set_id(id_);
  mirror.set_prefix(context_.prefix);
  mirror.set_revision(position_.revision);
  mirror.set_first_revision(first_revision_);
  mirror.set_up_ms(absl::ToInt64Milliseconds(now_ - started_at_));
  if (trial_ != 0) {
    v1::MirrorCheckIn::Trial& trial = *mirror.add_trials();
    trial.set_rollout(trial_);
    trial.set_state(v1::MirrorCheckIn::Trial::SERVING);
    trial.set_served_ms(absl::ToInt64Milliseconds(now_ - trial_since_));
    trial.set_used_ms(trial.served_ms());
  }
  const auto take = [this, sent_at = now_](const v1::CheckInResponse& response) {
    link_->check_in_at =
        std::min(link_->check_in_at, sent_at + absl::Milliseconds(response.next_ms()));
    if (response.offers().empty()) {
      if (response.valid_ms() != 0) trial_ = 0;
    } else if (trial_ == 0 && !response.offers(0).changes().empty()) {
      trial_ = response.offers(0).rollout();
      trial_since_ = link_->check_in_at = now_;
      ++context_.counts.trials;
    }
  };
  const auto on_end = [this](const absl::Status& status, absl::Duration) {
    if (!status.ok()) link_->check_in_at = now_ + absl::Seconds(1);
  };
  link_->connection.Send(Start<v1::CheckInResponse>("/holdfast.v1.Rollouts/CheckIn", take, on_end),
                         request, /*is_last=*/true);
}

}  // namespace holdfast::bench
