#include "client/call/address_keeper.h"

#include <algorithm>
#include <utility>

#include "base/proto_buffer.h"
#include "base/steady.h"
#include "client/call/channel.h"
#include "client/call/outcome.h"
#include "client/config/host_address.h"
#include "client/config/tls_files.h"

namespace holdfast::internal {
namespace {

// No event signals that a connection has used an old result, so the keeper polls this often.
constexpr absl::Duration kKeeperPollInterval = absl::Seconds(1);

// Returns the address and cluster id of the server that sent the reply, or nullopt if the reply
// does not identify it.
std::optional<KnownAddress> IdentifyServer(Method method, RpcReply& reply) {
  if (method == Method::kHealthCheck) {  // TLS has verified the name.
    if (!Reached(Classify(reply.status, {}))) return std::nullopt;
    return KnownAddress{reply.peer, 0};
  }
  etcdserverpb::CompactionResponse head;  // Every response begins with a header, as this one does.
  if (!reply.status.ok() || !base::ParseFromBuffer(reply.body, &head)) return std::nullopt;
  if (head.header().cluster_id() == 0) return std::nullopt;
  return KnownAddress{reply.peer, head.header().cluster_id()};
}

bool VerifiesName(const Endpoint& endpoint) {
  return endpoint.tls != nullptr && !endpoint.tls->options().insecure_skip_verify;
}

bool NeedsDns(const Endpoint& endpoint) { return endpoint.address->host() != "localhost"; }

}  // namespace

AddressKeeper::AddressKeeper(const std::vector<Endpoint>& endpoints, EventLoop* loop,
                             std::string dir, Callbacks callbacks)
    : loop_(*loop), dir_(std::move(dir)), callbacks_(std::move(callbacks)) {
  for (const Endpoint& endpoint : endpoints) Listen(endpoint);
  const absl::MutexLock lock(&mutex_);
  for (const Endpoint& endpoint : endpoints) names_.push_back(NewName(endpoint));
  if (addresses_.empty()) return;
  first_wait_ends_at_ = base::SteadyNow() + kFirstAddressWaitMax;
  timer_ = loop_.After(absl::ZeroDuration(), [this] { OnTimer(); });
}

void AddressKeeper::Listen(const Endpoint& endpoint) {
  if (endpoint.address == nullptr) return;
  addresses_.push_back(endpoint.address);
  endpoint.address->SetListener([this] {
    const absl::MutexLock lock(&mutex_);
    Hurry();
  });
}

AddressKeeper::NamedEndpoint AddressKeeper::NewName(const Endpoint& endpoint) const {
  NamedEndpoint name;
  name.endpoint = endpoint;
  if (endpoint.address == nullptr) return name;
  name.check_at = base::SteadyNow();
  name.successes = endpoint.address->state().successes;
  if (!dir_.empty() && NeedsDns(endpoint)) name.known = ReadAddressFile(dir_, endpoint.name);
  return name;
}

void AddressKeeper::SetLearned(size_t index, const Endpoint& endpoint) {
  Listen(endpoint);
  NamedEndpoint name = NewName(endpoint);
  {
    const absl::MutexLock lock(&mutex_);
    if (index >= names_.size()) names_.resize(index + 1);
    std::swap(name, names_[index]);
    for (const Attempt* const attempt : {&name.by_name, &name.by_address}) {
      if (attempt->rpc == nullptr) continue;
      attempt->rpc->Cancel();
      ++abandoned_rpcs_;
    }
    Hurry();
    if (timer_ == nullptr && endpoint.address != nullptr)
      timer_ = loop_.After(absl::ZeroDuration(), [this] { OnTimer(); });
  }
  if (name.endpoint.address == nullptr) return;
  name.endpoint.address->SetListener(nullptr);
  std::erase(addresses_, name.endpoint.address);
}

void AddressKeeper::Close() {
  for (const std::shared_ptr<HostAddress>& address : addresses_) address->SetListener(nullptr);
  std::unique_ptr<ThreadScheduler> writer;
  {
    const absl::MutexLock lock(&mutex_);
    closed_ = true;
    Hurry();
    for (const NamedEndpoint& name : names_) {
      if (name.by_name.rpc != nullptr) name.by_name.rpc->Cancel();
      if (name.by_address.rpc != nullptr) name.by_address.rpc->Cancel();
    }
    while (timer_ != nullptr || abandoned_rpcs_ > 0 ||
           std::ranges::any_of(names_, &NamedEndpoint::has_rpc))
      ended_.Wait(&mutex_);
    writer = std::move(writer_);
  }
  if (writer != nullptr) writer->FinishAndStop();
}

void AddressKeeper::Check(size_t endpoint) {
  const absl::MutexLock lock(&mutex_);
  NamedEndpoint& name = names_[endpoint];
  if (name.endpoint.address == nullptr || name.checking() || name.check_at <= name.not_before)
    return;
  name.check_at = name.not_before;
  Hurry();
}

void AddressKeeper::Hurry() {
  if (timer_ != nullptr) timer_->Cancel();  // That runs OnTimer, which sets the timer again.
}

void AddressKeeper::OnTimer() {
  std::vector<size_t> changed;
  bool has_first_addresses = false;
  {
    const absl::MutexLock lock(&mutex_);
    timer_ = nullptr;
    if (closed_) return ended_.SignalAll();
    const absl::Duration now = base::SteadyNow();
    absl::Duration next = now + kKeeperPollInterval;
    for (size_t i = 0; i < names_.size(); ++i) {
      if (names_[i].endpoint.address != nullptr) next = std::min(next, Advance(i, now));
    }
    if (first_wait_ends_at_.has_value()) {
      const absl::Duration end = EndOfFirstWait(now);
      has_first_addresses = now >= end;
      first_wait_ends_at_ = has_first_addresses ? std::nullopt : std::optional(end);
      next = std::min(next, first_wait_ends_at_.value_or(next));
    }
    // This comes last, so that every address that has ended the wait is announced before that.
    for (size_t i = 0; i < names_.size(); ++i) {
      if (names_[i].endpoint.address == nullptr) continue;
      const uint64_t version = names_[i].endpoint.address->version();
      if (std::exchange(names_[i].announced_version, version) != version) changed.push_back(i);
    }
    timer_ = loop_.After(next - now, [this] { OnTimer(); });
  }
  for (const size_t endpoint : changed) callbacks_.on_change(endpoint);
  if (has_first_addresses) callbacks_.on_first_addresses();
}

absl::Duration AddressKeeper::Advance(size_t endpoint, absl::Duration now) {
  NamedEndpoint& name = names_[endpoint];
  HostAddress& address = *name.endpoint.address;
  if (address.WantsLookup()) name.check_at = std::min(name.check_at, name.not_before);
  if (!name.checking() && now >= name.check_at) {
    name.fall_back_at = now + kFallbackDelay;
    address.StartLookup();
  }
  const HostAddress::State state = address.state();
  const bool is_waiting = name.fall_back_at != absl::InfiniteDuration();
  if (state.successes > name.successes && !name.has_rpc()) {
    // A new result takes precedence, even if no server responds at the new address.
    name.successes = state.successes;
    name.fall_back_at = absl::InfiniteDuration();
    if (NeedsDns(name.endpoint)) {
      StartAttempt(endpoint, Route::kByName, state.target);
    } else {
      EndCheck(name, /*works=*/true);
    }
  } else if (is_waiting && (!state.is_looking_up || now >= name.fall_back_at)) {
    name.fall_back_at = absl::InfiniteDuration();
    if (name.known.has_value()) {
      StartAttempt(endpoint, Route::kByAddress, name.known->target);
    } else {
      if (!state.is_looking_up) address.SetRemembered("", name.successes);
      EndCheck(name, /*works=*/false);
    }
  }
  return name.checking() ? name.fall_back_at : name.check_at;
}

absl::Duration AddressKeeper::EndOfFirstWait(absl::Duration now) {
  bool has_address = false;
  bool expects_address = false;
  for (const NamedEndpoint& name : names_) {
    if (name.endpoint.is_vacant()) continue;
    const HostAddress* const address = name.endpoint.address.get();
    const auto state = address != nullptr ? std::optional(address->state()) : std::nullopt;
    if (!state.has_value() || !state->target.empty()) {
      has_address = true;
    } else if (state->is_looking_up || name.checking()) {
      expects_address = true;
    }
  }
  if (!expects_address) return now;
  const absl::Duration end = first_wait_ends_at_.value_or(now);
  return has_address ? std::min(end, now + kOtherAddressesWaitMax) : end;
}

void AddressKeeper::StartAttempt(size_t endpoint, Route route, const std::string& target) {
  NamedEndpoint& name = names_[endpoint];
  const Endpoint to = {.name = name.endpoint.name, .target = target, .tls = name.endpoint.tls};
  name.attempt(route).channel = MakeChannel(to, Dialing::kLessAndLess);
  SendRpc(endpoint, route, VerifiesName(to) ? Method::kHealthCheck : Method::kAuthStatus);
}

void AddressKeeper::SendRpc(size_t endpoint, Route route, Method method) {
  Attempt& attempt = names_[endpoint].attempt(route);
  attempt.rpc = Rpc::Start(
      &loop_, attempt.channel,
      {.method = method, .body = {}, .require_leader = true, .timeout = kRpcDeadline},
      [this, endpoint, address = names_[endpoint].endpoint.address, route, method](RpcReply reply) {
        OnReply(endpoint, address, route, method, std::move(reply));
      });
}

void AddressKeeper::OnReply(size_t endpoint, const std::shared_ptr<HostAddress>& address,
                            Route route, Method method, RpcReply reply) {
  const std::optional<KnownAddress> found = IdentifyServer(method, reply);
  const absl::MutexLock lock(&mutex_);
  if (names_[endpoint].endpoint.address != address) {
    --abandoned_rpcs_;
    return ended_.SignalAll();
  }
  // AuthStatus needs no user, but it needs a leader, and etcd 3.4 lacks it. MemberList needs no
  // leader, but a Holdfast member with authentication enabled requires a user for it.
  if (!closed_ && !found.has_value() && reply.sent && method == Method::kAuthStatus) {
    return SendRpc(endpoint, route, Method::kMemberList);
  }
  NamedEndpoint& name = names_[endpoint];
  name.attempt(route) = {};
  if (closed_) return ended_.SignalAll();
  if (route == Route::kByAddress && name.known.has_value()) {
    const bool is_same = found.has_value() && (VerifiesName(name.endpoint) ||
                                               found->cluster_id == name.known->cluster_id);
    name.endpoint.address->SetRemembered(is_same ? name.known->target : "", name.successes);
  } else if (found.has_value() && IsIpTarget(found->target)) {
    Remember(name, *found);
  }
  EndCheck(name, route == Route::kByName && found.has_value());
  Hurry();
}

void AddressKeeper::EndCheck(NamedEndpoint& name, bool works) {
  const absl::Duration now = base::SteadyNow();
  name.interval = works ? kCheckIntervalMin : std::min(2 * name.interval, kCheckIntervalMax);
  name.not_before = now + name.interval;
  const HostAddress::State state = name.endpoint.address->state();
  // Without DNS the address is checked often, because it may get a new owner at any time.
  name.check_at = state.target.empty() || state.is_remembered ? name.not_before
                  : works || name.known.has_value()           ? now + kRefreshEvery
                                                              : now + kLearnEvery;
}

void AddressKeeper::Remember(NamedEndpoint& name, const KnownAddress& address) {
  if (name.known == address) return;
  name.known = address;
  if (dir_.empty()) return;
  if (writer_ == nullptr) writer_ = std::make_unique<ThreadScheduler>("hf-addresses");
  // Errors are ignored: the mirrors report a failing disk, and the address stays in memory.
  writer_->Post([dir = dir_, endpoint = name.endpoint.name, address] {
    WriteAddressFile(dir, endpoint, address).IgnoreError();
  });
}

}  // namespace holdfast::internal
