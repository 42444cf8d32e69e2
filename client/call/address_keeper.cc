#include "client/call/address_keeper.h"

#include <algorithm>
#include <utility>

#include "absl/strings/match.h"
#include "absl/synchronization/notification.h"
#include "base/proto_buffer.h"
#include "base/steady.h"
#include "client/call/outcome.h"
#include "client/config/tls_files.h"
#include "client/reach/fallback_address.h"

namespace holdfast::internal {
namespace {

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

// This relies on the connect timeout being shorter than kRpcDeadline.
bool NameHasResolved(const RpcReply& reply) {
  return reply.sent || absl::StrContains(reply.status.error_message(), "failed to connect to all");
}

bool VerifiesName(const Endpoint& endpoint) {
  return endpoint.tls != nullptr && !endpoint.tls->options().insecure_skip_verify;
}

}  // namespace

bool AddressKeeper::NeedsDns(const Endpoint& endpoint) {
  if (!endpoint.target.starts_with("dns:")) return false;
  const std::string host = endpoint.name.substr(0, endpoint.name.rfind(':'));
  return host != "localhost" && !host.starts_with('[') &&
         host.find_first_not_of("0123456789.") != std::string::npos;
}

AddressKeeper::AddressKeeper(const std::vector<Endpoint>& endpoints, EventLoop* loop,
                             std::string dir, std::function<void(size_t)> on_change)
    : loop_(*loop), dir_(std::move(dir)), on_change_(std::move(on_change)) {
  const absl::MutexLock lock(&mutex_);
  for (const Endpoint& endpoint : endpoints) {
    NamedEndpoint& name = names_.emplace_back();
    name.endpoint = endpoint;
    name.check_at = endpoint.detour != nullptr ? base::SteadyNow() : absl::InfiniteDuration();
    if (endpoint.detour == nullptr) continue;
    if (!dir_.empty()) name.known = ReadAddressFile(dir_, endpoint.name);
    if (timer_ == nullptr) timer_ = loop_.After(absl::ZeroDuration(), [this] { OnTimer(); });
  }
}

void AddressKeeper::Close() {
  std::unique_ptr<ThreadScheduler> writer;
  {
    const absl::MutexLock lock(&mutex_);
    closed_ = true;
    if (timer_ != nullptr) timer_->Cancel();
    for (const NamedEndpoint& name : names_) {
      if (name.by_name.rpc != nullptr) name.by_name.rpc->Cancel();
      if (name.by_address.rpc != nullptr) name.by_address.rpc->Cancel();
    }
    while (timer_ != nullptr || std::ranges::any_of(names_, &NamedEndpoint::checking))
      ended_.Wait(&mutex_);
    writer = std::move(writer_);
  }
  if (writer == nullptr) return;
  absl::Notification written;
  writer->Post([&written] { written.Notify(); });
  written.WaitForNotification();
  writer->Stop();
}

void AddressKeeper::Check(size_t endpoint) {
  const absl::MutexLock lock(&mutex_);
  NamedEndpoint& name = names_[endpoint];
  if (name.endpoint.detour == nullptr || name.checking() || name.check_at <= name.not_before)
    return;
  name.check_at = name.not_before;
  Update();
}

void AddressKeeper::OnTimer() {
  const absl::MutexLock lock(&mutex_);
  timer_ = nullptr;
  Update();
}

void AddressKeeper::Update() {
  if (closed_) return ended_.SignalAll();
  const absl::Duration now = base::SteadyNow();
  absl::Duration next = now + kRefreshEvery;
  for (size_t i = 0; i < names_.size(); ++i) {
    NamedEndpoint& name = names_[i];
    if (now >= name.try_address_at) {
      name.try_address_at = absl::InfiniteDuration();
      StartAttempt(i, Route::kByAddress);
    }
    if (!name.checking() && now >= name.check_at) {
      name.resolves = name.address_was_quicker = false;
      if (name.known.has_value()) name.try_address_at = now + kFallbackDelay;
      StartAttempt(i, Route::kByName);
    }
    next = std::min(next, name.checking() ? name.try_address_at : name.check_at);
  }
  if (timer_ == nullptr) {
    timer_at_ = next;
    timer_ = loop_.After(next - now, [this] { OnTimer(); });
  } else if (next < timer_at_) {
    timer_at_ = next;
    timer_->Cancel();  // Cancelling runs OnTimer soon, which sets the timer again.
  }
}

void AddressKeeper::StartAttempt(size_t endpoint, Route route) {
  NamedEndpoint& name = names_[endpoint];
  Endpoint to = name.endpoint;
  to.detour = std::make_shared<FallbackAddress>();
  if (route == Route::kByAddress && name.known.has_value()) to.detour->Set(name.known->target);
  name.attempt(route).channel = MakeChannel(to, Dialing::kLessAndLess);
  SendRpc(endpoint, route, VerifiesName(to) ? Method::kHealthCheck : Method::kAuthStatus);
}

void AddressKeeper::SendRpc(size_t endpoint, Route route, Method method) {
  Attempt& attempt = names_[endpoint].attempt(route);
  attempt.rpc =
      Rpc::Start(&loop_, attempt.channel,
                 {.method = method, .body = {}, .require_leader = true, .timeout = kRpcDeadline},
                 [this, endpoint, route, method](RpcReply reply) {
                   OnReply(endpoint, route, method, std::move(reply));
                 });
}

void AddressKeeper::OnReply(size_t endpoint, Route route, Method method, RpcReply reply) {
  const std::optional<KnownAddress> found = IdentifyServer(method, reply);
  bool changed = false;
  {
    const absl::MutexLock lock(&mutex_);
    // AuthStatus needs no user, but it needs a leader, and etcd 3.4 lacks it. MemberList needs no
    // leader, but a Holdfast member with authentication enabled requires a user for it.
    if (!closed_ && !found.has_value() && reply.sent && method == Method::kAuthStatus) {
      return SendRpc(endpoint, route, Method::kMemberList);
    }
    NamedEndpoint& name = names_[endpoint];
    name.attempt(route).rpc = nullptr;
    DropChannel(name.attempt(route).channel);
    if (!closed_) {
      changed = route == Route::kByName ? EndByName(name, reply, found) : EndByAddress(name, found);
    }
    const absl::Duration now = base::SteadyNow();
    name.not_before = now + name.interval;
    if (!name.known.has_value()) {
      name.check_at = now + kLearnEvery;
    } else {
      // Without DNS the address is checked often, because it may get a new owner at any time.
      const bool by_name = name.resolves && name.endpoint.detour->target().empty();
      name.check_at = by_name ? now + kRefreshEvery : name.not_before;
    }
    Update();
  }
  if (changed) on_change_(endpoint);
}

bool AddressKeeper::EndByName(NamedEndpoint& name, const RpcReply& reply,
                              const std::optional<KnownAddress>& found) {
  // If a slow lookup only confirms the remembered address, callers keep using the address instead
  // of waiting for DNS.
  const bool confirmed = name.address_was_quicker && found == name.known;
  name.interval = found.has_value() && !confirmed ? kCheckIntervalMin
                                                  : std::min(2 * name.interval, kCheckIntervalMax);
  name.resolves = NameHasResolved(reply);
  if (!name.resolves) {
    if (name.try_address_at != absl::InfiniteDuration()) name.try_address_at = base::SteadyNow();
    return false;
  }
  // A new DNS result takes precedence, even if no server responds at the new address.
  name.try_address_at = absl::InfiniteDuration();
  if (found.has_value() && IsIpTarget(found->target)) Remember(name, *found);
  return !confirmed && name.endpoint.detour->Set("");
}

bool AddressKeeper::EndByAddress(NamedEndpoint& name, const std::optional<KnownAddress>& found) {
  const bool same = found.has_value() && name.known.has_value() &&
                    (VerifiesName(name.endpoint) || found->cluster_id == name.known->cluster_id);
  name.address_was_quicker = same && !name.resolves;
  return name.endpoint.detour->Set(name.address_was_quicker ? name.known->target : "");
}

void AddressKeeper::Remember(NamedEndpoint& name, const KnownAddress& address) {
  if (name.known == address) return;
  name.known = address;
  if (dir_.empty()) return;
  if (writer_ == nullptr) writer_ = std::make_unique<ThreadScheduler>();
  // Errors are ignored: the mirrors report a failing disk, and the address stays in memory.
  writer_->Post([dir = dir_, endpoint = name.endpoint.name, address] {
    WriteAddressFile(dir, endpoint, address).IgnoreError();
  });
}

}  // namespace holdfast::internal
