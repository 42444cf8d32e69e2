#include "client/call/endpoint_monitor.h"

#include <algorithm>
#include <utility>

#include "base/steady.h"
#include "client/call/outcome.h"
#include "client/reach/fallback_address.h"

namespace holdfast::internal {
namespace {

// No event signals that the first choice or a later move is due, so the monitor polls this often.
constexpr absl::Duration kLookWhileChoosing = absl::Milliseconds(5);
constexpr absl::Duration kLookEvery = absl::Seconds(1);
constexpr absl::Duration kLeaderCheckHolds = absl::Seconds(3);

}  // namespace

EndpointMonitor::EndpointMonitor(Options options)
    : options_(std::move(options)),
      heard_ns_(options_.endpoints.size()),
      choosing_(probes() && options_.prefer_nearest),
      rng_(options_.seed),
      record_(options_.endpoints.size(), base::SteadyNow(), &rng_),
      lines_(options_.endpoints.size()),
      addresses_(options_.endpoints, options_.loop, options_.address_dir,
                 [this](size_t endpoint) { OnAddressChanged(endpoint); }) {
  const absl::MutexLock lock(&mutex_);
  // The probes start on the loop's thread, so that opening a client does not wait for them.
  if (probes()) timer_ = options_.loop->After(absl::ZeroDuration(), [this] { OnTimer(); });
}

void EndpointMonitor::Close() {
  addresses_.Close();
  const absl::MutexLock lock(&mutex_);
  closed_ = true;
  waiting_.clear();
  if (timer_ != nullptr) timer_->Cancel();
  for (const Line& line : lines_) {
    if (line.probe != nullptr) line.probe->Cancel();
    if (line.leader_check != nullptr) line.leader_check->Cancel();
  }
  const auto probing = [](const Line& line) {
    return line.probe != nullptr || line.leader_check != nullptr;
  };
  while (timer_ != nullptr || std::ranges::any_of(lines_, probing)) ended_.Wait(&mutex_);
  for (Line& line : lines_) DropChannel(line.channel);
}

void EndpointMonitor::AfterFirstChoice(absl::AnyInvocable<void() &&> then) {
  {
    const absl::MutexLock lock(&mutex_);
    if (choosing_) return waiting_.push_back(std::move(then));
  }
  std::move(then)();
}

void EndpointMonitor::TellChoice() {
  std::vector<absl::AnyInvocable<void() &&>> waiting;
  {
    const absl::MutexLock lock(&mutex_);
    if (!choosing_) waiting.swap(waiting_);
  }
  for (auto& then : waiting) std::move(then)();
}

void EndpointMonitor::OnHeardAt(size_t endpoint, std::optional<absl::Duration> time) {
  if (!probes()) return;
  const absl::Duration heard = time.has_value() ? *time : base::SteadyNow();
  heard_ns_[endpoint].store(absl::ToInt64Nanoseconds(heard), std::memory_order_relaxed);
  if (!IsSilent(endpoint)) return;
  const absl::MutexLock lock(&mutex_);
  Update();
}

void EndpointMonitor::OnWaiting(size_t endpoint, absl::Duration waited) {
  if (!probes() || waited < ProbeRecord::kQuietMin || IsSilent(endpoint)) return;
  const absl::Duration now = base::SteadyNow();
  // Under overload every call waits, so this check avoids taking the lock for each of them.
  if (now - absl::Nanoseconds(heard_ns_[endpoint].load()) < ProbeRecord::kQuietMin) return;
  const absl::MutexLock lock(&mutex_);
  TakeHeard(endpoint);
  record_.OnOwed(endpoint, now - waited, now);
  if (record_.NextDue() < timer_at_) Update();
}

bool EndpointMonitor::Avoid(size_t endpoint) const {
  const EndpointFlags silent(silent_.load());
  return silent[endpoint] && silent.count() < options_.endpoints.size();
}

size_t EndpointMonitor::Distance(size_t endpoint) const {
  return options_.prefer_nearest ? record_.Distance(endpoint) : 0;
}

size_t EndpointMonitor::Instead(size_t endpoint) const {
  const absl::MutexLock lock(&mutex_);
  size_t best = endpoint;
  for (size_t step = 1; step < lines_.size(); ++step) {
    const size_t other = (endpoint + step) % lines_.size();
    if (!IsSilent(other) && (best == endpoint || Distance(other) < Distance(best))) best = other;
  }
  return best;
}

std::optional<size_t> EndpointMonitor::Nearer(size_t current) {
  if (!options_.prefer_nearest) return std::nullopt;
  const absl::MutexLock lock(&mutex_);
  return NearerWithLeader(current, base::SteadyNow());
}

// A member that is partitioned from its leader still responds to probes. The check therefore uses
// AuthStatus, which needs a leader but no permission.
std::optional<size_t> EndpointMonitor::NearerWithLeader(size_t current, absl::Duration now) {
  const std::optional<size_t> nearer = record_.Nearer(current, now);
  if (!nearer.has_value()) return std::nullopt;
  Line& line = lines_[*nearer];
  if (now < line.has_leader_until) return nearer;
  if (closed_ || line.leader_check != nullptr || line.channel == nullptr) return std::nullopt;
  line.leader_check = Rpc::Start(options_.loop, line.channel,
                                 {.method = Method::kAuthStatus,
                                  .body = {},
                                  .require_leader = true,
                                  .timeout = kProbeDeadline},
                                 [this, endpoint = *nearer](const RpcReply& reply) {
                                   OnLeaderCheckEnd(endpoint, reply.status);
                                 });
  return std::nullopt;
}

void EndpointMonitor::OnLeaderCheckEnd(size_t endpoint, const grpc::Status& status) {
  const absl::MutexLock lock(&mutex_);
  lines_[endpoint].leader_check = nullptr;
  // A server that lacks the method, such as etcd 3.4, is assumed to have a leader.
  if (MayDifferElsewhere(Classify(status, {}))) {
    record_.OnCutOff(endpoint, base::SteadyNow());
  } else {
    lines_[endpoint].has_leader_until = base::SteadyNow() + kLeaderCheckHolds;
  }
  Update();
}

uint64_t EndpointMonitor::AddressVersion(size_t endpoint) const {
  const std::shared_ptr<Detour>& detour = options_.endpoints[endpoint].detour;
  return detour != nullptr ? detour->version() : 0;
}

absl::Duration EndpointMonitor::SilentFor(size_t endpoint) const {
  const absl::MutexLock lock(&mutex_);
  if (!IsSilent(endpoint)) return absl::ZeroDuration();
  return base::SteadyNow() - record_.state_since(endpoint);
}

std::optional<absl::Duration> EndpointMonitor::RoundTrip(size_t endpoint) const {
  const absl::MutexLock lock(&mutex_);
  return record_.round_trip(endpoint);
}

void EndpointMonitor::OnTimer() {
  {
    const absl::MutexLock lock(&mutex_);
    timer_ = nullptr;
    Update();
  }
  TellChoice();
}

void EndpointMonitor::TakeHeard(size_t endpoint) {
  const int64_t heard_ns = heard_ns_[endpoint].load();
  if (heard_ns != 0) record_.OnHeard(endpoint, absl::Nanoseconds(heard_ns));
}

void EndpointMonitor::Update() {
  if (closed_) return ended_.SignalAll();
  for (size_t i = 0; i < lines_.size(); ++i) TakeHeard(i);
  const absl::Duration now = base::SteadyNow();
  const EndpointFlags due = record_.Advance(now);
  for (size_t i = 0; i < lines_.size(); ++i) {
    if (due[i]) StartProbe(i);
  }
  const absl::Duration look_again = now + (choosing_ ? kLookWhileChoosing : kLookEvery);
  SteerCalls(now);
  const absl::Duration next = std::min(record_.NextDue(), look_again);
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
  std::vector<size_t> distances(lines_.size());
  for (size_t i = 0; i < lines_.size(); ++i) distances[i] = Distance(i);
  router.SetProbed(record_.silent(), distances);
  silent_ = record_.silent().to_ullong();
  if (!options_.prefer_nearest) return;
  std::optional<size_t> move;
  if (choosing_) {
    move = record_.FirstChoice(now);
  } else if (const size_t in_use = router.InUse(); in_use != in_use_) {
    in_use_ = in_use;
    return_.OnLeft(now, rng_);
  } else if (return_.Due(now)) {
    move = NearerWithLeader(in_use_, now);
    if (move.has_value()) return_.OnMoved(now);
  }
  if (!move.has_value()) return;
  in_use_ = *move;
  router.Use(in_use_);
  choosing_ = false;
}

void EndpointMonitor::StartProbe(size_t endpoint) {
  Line& line = lines_[endpoint];
  if (line.channel == nullptr) {
    line.channel = MakeChannel(options_.endpoints[endpoint], Dialing::kLessAndLess);
  }
  line.probe = Rpc::Start(options_.loop, line.channel,
                          {.method = Method::kHealthCheck, .body = {}, .timeout = kProbeDeadline},
                          [this, endpoint, sent = options_.clock->Sample()](const RpcReply& reply) {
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
    lines_[endpoint].probe = nullptr;
    if (!responded) DropChannel(lines_[endpoint].channel);
    TakeHeard(endpoint);
    if (std::exchange(lines_[endpoint].moved, false)) {
      record_.OnMoved(endpoint, base::SteadyNow());
    } else {
      record_.OnProbeEnd(endpoint, round_trip, base::SteadyNow());
    }
    Update();
  }
  TellChoice();
}

void EndpointMonitor::OnAddressChanged(size_t endpoint) {
  options_.connections->Replace(endpoint);
  if (!probes()) return;
  const absl::MutexLock lock(&mutex_);
  Line& line = lines_[endpoint];
  DropChannel(line.channel);
  if (line.probe != nullptr) {
    line.moved = true;
    return line.probe->Cancel();
  }
  record_.OnMoved(endpoint, base::SteadyNow());
  Update();
}

}  // namespace holdfast::internal
