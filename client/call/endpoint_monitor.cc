#include "client/call/endpoint_monitor.h"

#include <algorithm>
#include <utility>

#include "base/steady.h"
#include "client/call/outcome.h"
#include "client/config/host_address.h"

namespace holdfast::internal {
namespace {

// No event signals that the first choice or a later move is due, so the monitor polls this often.
constexpr absl::Duration kPollIntervalWhileChoosing = absl::Milliseconds(5);
constexpr absl::Duration kMonitorPollInterval = absl::Seconds(1);
constexpr absl::Duration kLeaderCheckValidFor = absl::Seconds(3);
// During a rest, a connection is closed when it has been unused for this long.
constexpr absl::Duration kRestingConnectionIdleMax = absl::Seconds(6);

ProbeRecord NewProbeRecord(const EndpointMonitor::Options& options, base::Rng* rng) {
  const absl::Duration now = base::SteadyNow();
  ProbeRecord record(options.configured, now, rng);
  for (size_t i = options.configured; i < options.endpoints.size(); ++i)
    record.SetLearned(i, !options.endpoints[i].is_vacant(), now);
  return record;
}

}  // namespace

EndpointMonitor::EndpointMonitor(Options options)
    : options_(std::move(options)),
      count_(options_.endpoints.size() - VacanciesOf(options_.endpoints).count()),
      sends_probes_(count_ > 1 || options_.probes_single_endpoint),
      resolving_(std::ranges::any_of(options_.endpoints,
                                     [](const Endpoint& one) { return one.address != nullptr; })),
      choosing_(resolving_ || (sends_probes() && options_.prefer_nearest)),
      endpoints_(options_.endpoints),
      rng_(options_.seed),
      record_(NewProbeRecord(options_, &rng_)),
      probe_channels_(options_.endpoints.size()),
      addresses_(options_.endpoints, options_.loop, options_.address_dir,
                 {.on_change = [this](size_t endpoint) { OnAddressChanged(endpoint); },
                  .on_first_addresses = [this] { OnFirstAddresses(); }}) {
  const absl::MutexLock lock(&mutex_);
  // The probes start on the loop's thread, so that opening a client does not wait for them.
  if (sends_probes() && timer_ == nullptr)
    timer_ = options_.loop->After(absl::ZeroDuration(), [this] { OnTimer(); });
}

void EndpointMonitor::Close() {
  addresses_.Close();
  const absl::MutexLock lock(&mutex_);
  closed_ = true;
  waiting_.clear();
  if (timer_ != nullptr) timer_->Cancel();
  for (const ProbeChannel& channel_state : probe_channels_) {
    if (channel_state.probe != nullptr) channel_state.probe->Cancel();
    if (channel_state.leader_check != nullptr) channel_state.leader_check->Cancel();
  }
  const auto probing = [](const ProbeChannel& channel_state) {
    return channel_state.probe != nullptr || channel_state.leader_check != nullptr;
  };
  while (timer_ != nullptr || std::ranges::any_of(probe_channels_, probing)) ended_.Wait(&mutex_);
  for (ProbeChannel& channel_state : probe_channels_) channel_state.channel = nullptr;
}

void EndpointMonitor::SetLearned(size_t index, const Endpoint& endpoint) {
  addresses_.SetLearned(index, endpoint);
  const absl::MutexLock lock(&mutex_);
  endpoints_.resize(std::max(endpoints_.size(), index + 1));
  probe_channels_.resize(endpoints_.size());
  endpoints_[index] = endpoint;
  count_ = endpoints_.size() - VacanciesOf(endpoints_).count();
  sends_probes_ = true;
  last_response_ns_[index] = 0;
  member_ids_[index] = 0;
  ProbeChannel& channel_state = probe_channels_[index];
  channel_state.channel = nullptr;
  channel_state.has_leader_until = -absl::InfiniteDuration();
  channel_state.was_connected = false;
  ++channel_state.replacements;
  channel_state.moved = channel_state.probe != nullptr;
  if (channel_state.moved) channel_state.probe->Cancel();
  if (channel_state.leader_check != nullptr) channel_state.leader_check->Cancel();
  record_.SetLearned(index, !endpoint.is_vacant(), base::SteadyNow());
  options_.router->SetPresent(index, !endpoint.is_vacant());
  Update();
}

std::optional<size_t> EndpointMonitor::BestToAsk(const EndpointFlags& asked) const {
  const absl::MutexLock lock(&mutex_);
  std::optional<size_t> best;
  for (size_t i = 0; i < endpoints_.size(); ++i) {
    if (asked[i] || endpoints_[i].is_vacant() || record_.HasFailed(i)) continue;
    if (!best.has_value() || Distance(i) < Distance(*best)) best = i;
  }
  return best;
}

std::shared_ptr<grpc::Channel> EndpointMonitor::ProbeChannelTo(size_t endpoint) const {
  const absl::MutexLock lock(&mutex_);
  return probe_channels_[endpoint].channel;
}

void EndpointMonitor::Rest(std::optional<absl::Duration> interval) {
  const absl::MutexLock lock(&mutex_);
  is_resting_ = interval.has_value();
  record_.SetMeasureInterval(interval.value_or(ProbeRecord::kMeasureEvery), base::SteadyNow());
}

void EndpointMonitor::MeasureSoon() {
  const absl::MutexLock lock(&mutex_);
  record_.MeasureSoon(base::SteadyNow());
}

void EndpointMonitor::AskForLeader(std::span<const uint64_t> leaderless) {
  const absl::MutexLock lock(&mutex_);
  for (size_t i = 0; i < endpoints_.size(); ++i) {
    if (!endpoints_[i].is_vacant() && !std::ranges::contains(leaderless, member_ids_[i].load()))
      StartLeaderCheck(i);
  }
}

EndpointMonitor::LeaderSearch EndpointMonitor::FindLeader() const {
  const absl::MutexLock lock(&mutex_);
  const absl::Duration now = base::SteadyNow();
  LeaderSearch search;
  for (size_t i = 0; i < probe_channels_.size(); ++i) {
    search.is_pending |= probe_channels_[i].leader_check != nullptr;
    if (now < probe_channels_[i].has_leader_until &&
        (!search.found.has_value() || Distance(i) < Distance(*search.found)))
      search.found = i;
  }
  return search;
}

bool EndpointMonitor::HasFailed(size_t endpoint) const {
  const absl::MutexLock lock(&mutex_);
  return record_.HasFailed(endpoint);
}

void EndpointMonitor::AfterFirstChoice(absl::AnyInvocable<void() &&> then) {
  {
    const absl::MutexLock lock(&mutex_);
    if (choosing_) return waiting_.push_back(std::move(then));
  }
  std::move(then)();
}

void EndpointMonitor::NotifyFirstChoice() {
  std::vector<absl::AnyInvocable<void() &&>> waiting;
  {
    const absl::MutexLock lock(&mutex_);
    if (!choosing_) waiting.swap(waiting_);
  }
  for (auto& then : waiting) std::move(then)();
}

void EndpointMonitor::OnResponseAt(size_t endpoint, std::optional<absl::Duration> time) {
  if (!sends_probes()) return;
  const absl::Duration responded_at = time.has_value() ? *time : base::SteadyNow();
  last_response_ns_[endpoint].store(absl::ToInt64Nanoseconds(responded_at),
                                    std::memory_order_relaxed);
  if (!IsUnresponsive(endpoint)) return;
  const absl::MutexLock lock(&mutex_);
  Update();
}

void EndpointMonitor::OnWaiting(size_t endpoint, absl::Duration waited) {
  if (!sends_probes() || waited < ProbeRecord::kQuietMin || IsUnresponsive(endpoint)) return;
  const absl::Duration now = base::SteadyNow();
  // Under overload every call waits, so this check avoids taking the lock for each of them.
  if (now - absl::Nanoseconds(last_response_ns_[endpoint].load()) < ProbeRecord::kQuietMin) return;
  const absl::MutexLock lock(&mutex_);
  RecordLastResponse(endpoint);
  record_.OnRequestWaiting(endpoint, now - waited, now);
  if (record_.NextDue() < timer_at_) Update();
}

void EndpointMonitor::OnNotConnected(size_t endpoint) {
  addresses_.Check(endpoint);
  if (!sends_probes()) return;
  const absl::MutexLock lock(&mutex_);
  record_.OnNotConnected(endpoint, base::SteadyNow());
  if (record_.NextDue() < timer_at_) Update();
}

bool EndpointMonitor::ShouldAvoid(size_t endpoint) const {
  const EndpointFlags unresponsive(unresponsive_.load());
  return unresponsive[endpoint] && unresponsive.count() < count_;
}

bool EndpointMonitor::Responds(size_t endpoint) const {
  const absl::MutexLock lock(&mutex_);
  return record_.state(endpoint) == ProbeRecord::State::kResponds;
}

// A learned endpoint comes after the configured ones, but before any whose probes fail.
size_t EndpointMonitor::Distance(size_t endpoint) const {
  const size_t distance = options_.prefer_nearest ? record_.Distance(endpoint) : 0;
  if (count_ == options_.configured) return distance;
  const size_t tier = record_.HasFailed(endpoint) ? 2 : endpoint >= options_.configured ? 1 : 0;
  return tier * (kEndpointsMax + 1) + distance;
}

size_t EndpointMonitor::AlternativeTo(size_t endpoint) const {
  const absl::MutexLock lock(&mutex_);
  size_t best = endpoint;
  for (size_t step = 1; step < probe_channels_.size(); ++step) {
    const size_t other = (endpoint + step) % probe_channels_.size();
    if (endpoints_[other].is_vacant()) continue;
    if (!IsUnresponsive(other) && (best == endpoint || Distance(other) < Distance(best)))
      best = other;
  }
  return best;
}

std::optional<size_t> EndpointMonitor::FindNearer(size_t current) {
  if (!options_.prefer_nearest) return std::nullopt;
  const absl::MutexLock lock(&mutex_);
  return NearerWithLeader(current, base::SteadyNow());
}

// A member that is partitioned from its leader still responds to probes. The check therefore uses
// AuthStatus, which needs a leader but no permission. A member of another store fails it too.
std::optional<size_t> EndpointMonitor::NearerWithLeader(size_t current, absl::Duration now) {
  const std::optional<size_t> nearer = record_.FindNearer(current, now);
  if (!nearer.has_value()) return std::nullopt;
  if (now < probe_channels_[*nearer].has_leader_until) return nearer;
  StartLeaderCheck(*nearer);
  return std::nullopt;
}

void EndpointMonitor::StartLeaderCheck(size_t endpoint) {
  if (closed_ || probe_channels_[endpoint].leader_check != nullptr) return;
  probe_channels_[endpoint].leader_check = Rpc::Start(
      options_.loop, UseChannel(endpoint),
      {.method = Method::kAuthStatus,
       .body = {},
       .require_leader = true,
       .timeout = kProbeDeadline,
       .stores = options_.stores},
      [this, endpoint](const RpcReply& reply) { OnLeaderCheckEnd(endpoint, reply.status); });
}

const std::shared_ptr<grpc::Channel>& EndpointMonitor::UseChannel(size_t endpoint) {
  ProbeChannel& channel_state = probe_channels_[endpoint];
  channel_state.used_at = base::SteadyNow();
  if (channel_state.channel == nullptr)
    channel_state.channel = MakeChannel(endpoints_[endpoint], Dialing::kLessAndLess);
  return channel_state.channel;
}

void EndpointMonitor::CloseIfUnused(size_t endpoint) {
  ProbeChannel& channel_state = probe_channels_[endpoint];
  if (channel_state.probe != nullptr || channel_state.leader_check != nullptr) return;
  channel_state.channel = nullptr;
  channel_state.was_connected = false;
  record_.OnClosed(endpoint);
}

void EndpointMonitor::OnLeaderCheckEnd(size_t endpoint, const grpc::Status& status) {
  const absl::MutexLock lock(&mutex_);
  probe_channels_[endpoint].leader_check = nullptr;
  const Outcome outcome = Classify(status, {});
  if (is_resting_) {
    // No call or mirror may be talking to the members, which alone decide about the store.
    options_.stores->OnError(endpoint, status.error_message());
    if (!Reached(outcome) || !sends_probes()) CloseIfUnused(endpoint);
  }
  // A server that lacks the method, such as etcd 3.4, is assumed to have a leader.
  if (MayDifferElsewhere(outcome)) {
    probe_channels_[endpoint].has_leader_until = -absl::InfiniteDuration();
    record_.OnNoLeader(endpoint, base::SteadyNow());
  } else {
    probe_channels_[endpoint].has_leader_until = base::SteadyNow() + kLeaderCheckValidFor;
  }
  if (closed_ || sends_probes()) Update();
}

uint64_t EndpointMonitor::AddressVersion(size_t endpoint) const {
  const auto version_of = [](const Endpoint& one) {
    return one.address != nullptr ? one.address->version() : 0;
  };
  if (endpoint < options_.configured) return version_of(options_.endpoints[endpoint]);
  constexpr int kAddressVersionBits = 32;
  const absl::MutexLock lock(&mutex_);
  return (probe_channels_[endpoint].replacements << kAddressVersionBits) +
         version_of(endpoints_[endpoint]);
}

absl::Duration EndpointMonitor::UnresponsiveFor(size_t endpoint) const {
  const absl::MutexLock lock(&mutex_);
  if (!IsUnresponsive(endpoint)) return absl::ZeroDuration();
  return base::SteadyNow() - record_.state_since(endpoint);
}

std::optional<absl::Duration> EndpointMonitor::RoundTrip(size_t endpoint) const {
  const absl::MutexLock lock(&mutex_);
  return record_.round_trip(endpoint);
}

void EndpointMonitor::OnTimer() {
  bool has_lost_connection = false;
  {
    const absl::MutexLock lock(&mutex_);
    timer_ = nullptr;
    has_lost_connection = !closed_ && HasLostConnection();
    Update();
  }
  NotifyFirstChoice();
  if (has_lost_connection) options_.on_connection_lost();
}

// This costs no traffic, and shows a member's exit long before the next probe would.
bool EndpointMonitor::HasLostConnection() {
  bool has_lost = false;
  for (ProbeChannel& one : probe_channels_) {
    const bool is_connected = one.channel != nullptr &&
                              one.channel->GetState(/*try_to_connect=*/false) == GRPC_CHANNEL_READY;
    has_lost |= std::exchange(one.was_connected, is_connected) && !is_connected;
  }
  return has_lost;
}

void EndpointMonitor::RecordLastResponse(size_t endpoint) {
  const int64_t response_ns = last_response_ns_[endpoint].load();
  if (response_ns != 0) record_.OnTraffic(endpoint, absl::Nanoseconds(response_ns));
}

void EndpointMonitor::Update() {
  if (closed_) return ended_.SignalAll();
  if (resolving_) return;
  for (size_t i = 0; i < probe_channels_.size(); ++i) RecordLastResponse(i);
  const absl::Duration now = base::SteadyNow();
  const EndpointFlags due = record_.Advance(now);
  for (size_t i = 0; i < probe_channels_.size(); ++i) {
    if (due[i]) StartProbe(i);
    if (is_resting_ && now - probe_channels_[i].used_at > kRestingConnectionIdleMax)
      CloseIfUnused(i);
    if (record_.state(i) != ProbeRecord::State::kUnknown)
      options_.stores->NoteReachable(i, record_.state(i) == ProbeRecord::State::kResponds);
  }
  const absl::Duration next_poll =
      now + (choosing_ ? kPollIntervalWhileChoosing : kMonitorPollInterval);
  SteerCalls(now);
  const absl::Duration next = std::min(record_.NextDue(), next_poll);
  if (timer_ == nullptr) {
    timer_at_ = next;
    timer_ = options_.loop->After(next - now, [this] { OnTimer(); });
  } else if (next < timer_at_) {
    timer_at_ = next;
    timer_->Cancel();  // Cancelling runs OnTimer soon, which sets the timer again.
  }
}

void EndpointMonitor::SteerCalls(absl::Duration now) {
  Router& router = *options_.router;
  std::vector<size_t> distances(probe_channels_.size());
  for (size_t i = 0; i < probe_channels_.size(); ++i) distances[i] = Distance(i);
  router.SetProbed(record_.unresponsive(), distances);
  unresponsive_ = record_.unresponsive().to_ullong();
  if (!options_.prefer_nearest) return;
  std::optional<size_t> move;
  if (choosing_) {
    move = record_.FirstChoice(now);
  } else if (const size_t in_use = router.InUse(); in_use != in_use_) {
    in_use_ = in_use;
    return_timer_.OnLeft(now, rng_);
  } else if (return_timer_.Due(now)) {
    move = NearerWithLeader(in_use_, now);
    if (move.has_value()) return_timer_.OnMoved(now);
  }
  if (!move.has_value()) return;
  in_use_ = *move;
  router.Use(in_use_);
  choosing_ = false;
}

void EndpointMonitor::StartProbe(size_t endpoint) {
  ProbeChannel& channel_state = probe_channels_[endpoint];
  if (channel_state.moved) return;  // The end of the cancelled probe makes this one due again.
  channel_state.probe =
      Rpc::Start(options_.loop, UseChannel(endpoint),
                 {.method = Method::kHealthCheck, .body = {}, .timeout = kProbeDeadline},
                 [this, endpoint, sent = options_.clock->Sample()](const RpcReply& reply) {
                   if (reply.member_id != 0) member_ids_[endpoint] = reply.member_id;
                   OnProbeEnd(endpoint, sent, reply.status);
                 });
}

void EndpointMonitor::OnProbeEnd(size_t endpoint, const base::ClockSample& sent,
                                 const grpc::Status& status) {
  // A server without the health service returns an error, which also counts as a response.
  const bool responded = Reached(Classify(status, {}));
  std::optional<absl::Duration> round_trip;
  if (responded) {
    const absl::Duration took = absl::Nanoseconds(options_.clock->Sample().boot_ns - sent.boot_ns);
    round_trip = std::clamp(took, absl::ZeroDuration(), kProbeDeadline);
    options_.connections->OnResponds(endpoint);
  } else {
    addresses_.Check(endpoint);
  }
  {
    const absl::MutexLock lock(&mutex_);
    probe_channels_[endpoint].probe = nullptr;
    if (!responded) probe_channels_[endpoint].channel = nullptr;
    RecordLastResponse(endpoint);
    if (std::exchange(probe_channels_[endpoint].moved, false)) {
      record_.OnAddressChanged(endpoint, base::SteadyNow());
    } else {
      record_.OnProbeEnd(endpoint, round_trip, base::SteadyNow());
    }
    Update();
  }
  NotifyFirstChoice();
}

void EndpointMonitor::OnFirstAddresses() {
  {
    const absl::MutexLock lock(&mutex_);
    resolving_ = false;
    choosing_ = sends_probes() && options_.prefer_nearest;
    record_.Restart(base::SteadyNow());
    if (sends_probes()) Update();
  }
  NotifyFirstChoice();
}

void EndpointMonitor::OnAddressChanged(size_t endpoint) {
  options_.connections->Replace(endpoint);
  if (!sends_probes()) return;
  const absl::MutexLock lock(&mutex_);
  ProbeChannel& channel_state = probe_channels_[endpoint];
  channel_state.channel = nullptr;
  if (channel_state.probe != nullptr) {
    channel_state.moved = true;
    return channel_state.probe->Cancel();
  }
  record_.OnAddressChanged(endpoint, base::SteadyNow());
  Update();
}

}  // namespace holdfast::internal
