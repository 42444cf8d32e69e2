#include "client/call/connections.h"

#include <algorithm>
#include <utility>

#include "client/call/channel.h"
#include "client/config/tls_files.h"

namespace holdfast::internal {
namespace {

bool HasFailed(grpc::Channel& channel) {
  return channel.GetState(/*try_to_connect=*/false) == GRPC_CHANNEL_TRANSIENT_FAILURE;
}

}  // namespace

bool Redial::OnUnreachable(size_t endpoint, absl::Duration now) {
  if (out_since_[endpoint].has_value()) return false;
  out_since_[endpoint] = now;
  return true;
}

std::optional<absl::Duration> Redial::OutFor(size_t endpoint, absl::Duration now) const {
  if (!out_since_[endpoint].has_value()) return std::nullopt;
  return now - *out_since_[endpoint];
}

bool Redial::Take(size_t endpoint, absl::Duration now) {
  const std::optional<absl::Duration> out = OutFor(endpoint, now);
  if (!out.has_value() || *out < kOwnFor) return false;
  if (last_.has_value() && now - *last_ < std::clamp(*out / 10, kMin, kMax)) return false;
  last_ = now;
  return true;
}

Connections::Connections(std::vector<Endpoint> endpoints, std::shared_ptr<const base::Clock> clock)
    : clock_(std::move(clock)),
      endpoints_(std::move(endpoints)),
      redial_(endpoints_.size()),
      slots_(endpoints_.size()) {
  for (size_t i = 0; i < slots_.size(); ++i) {
    slots_[i] = NewSlot(i, /*patient=*/false);
    if (endpoints_[i].tls != nullptr) uses_tls_ = true;
  }
}

void Connections::SetLearned(size_t index, const Endpoint& endpoint) {
  const absl::MutexLock lock(&mutex_);
  endpoints_.resize(std::max(endpoints_.size(), index + 1));
  slots_.resize(endpoints_.size());
  redial_.Resize(endpoints_.size());
  endpoints_[index] = endpoint;
  if (endpoint.tls != nullptr) uses_tls_ = true;
  redial_.OnReached(index);
  Renew(index, /*patient=*/false);
}

Connections::Slot Connections::NewSlot(size_t endpoint, bool patient) const {
  const Endpoint& to = endpoints_[endpoint];
  if (to.is_vacant()) return {};
  Slot slot{.channel = nullptr, .patient = patient};
  if (to.tls != nullptr) slot.made_with = to.tls->Read().material;
  slot.channel = MakeChannel(to, patient ? Dialing::kPatiently : Dialing::kLessAndLess);
  return slot;
}

void Connections::Renew(size_t endpoint, bool patient) {
  slots_[endpoint] = NewSlot(endpoint, patient);
}

void Connections::Rest(size_t endpoint) {
  Slot unused = NewSlot(endpoint, /*patient=*/false);
  unused.resting = true;
  unused.made_with = slots_[endpoint].made_with;  // Newer TLS files have not been tried yet.
  unused.cause = std::move(slots_[endpoint].cause);
  slots_[endpoint] = std::move(unused);
}

void Connections::TakeNewFiles(size_t endpoint) {
  const absl::Duration now = Now();
  std::shared_ptr<TlsFiles> tls;
  {
    const absl::MutexLock lock(&mutex_);
    Slot& slot = slots_[endpoint];
    if (now < slot.read_files_at || endpoints_[endpoint].tls == nullptr) return;
    slot.read_files_at = now + kReadFilesEvery;
    if (slot.channel->GetState(/*try_to_connect=*/false) == GRPC_CHANNEL_READY) return;
    tls = endpoints_[endpoint].tls;
  }
  const TlsFiles::State files = tls->Read();
  const absl::MutexLock lock(&mutex_);
  if (files.material != slots_[endpoint].made_with) Renew(endpoint, /*patient=*/false);
}

// gRPC gives an attempt as long as it would wait before the next one: minutes, late in an outage.
bool Connections::Rests(Slot& slot, absl::Duration now) {
  if (slot.resting) return true;
  const grpc_connectivity_state state = slot.channel->GetState(/*try_to_connect=*/false);
  if (state != GRPC_CHANNEL_CONNECTING) {
    slot.connecting_since.reset();
    return state == GRPC_CHANNEL_TRANSIENT_FAILURE;
  }
  if (!slot.connecting_since.has_value()) slot.connecting_since = now;
  return now - *slot.connecting_since > kConnectMax;
}

std::shared_ptr<grpc::Channel> Connections::ForTry(size_t endpoint) {
  if (uses_tls_.load(std::memory_order_relaxed)) TakeNewFiles(endpoint);
  absl::MutexLock lock(&mutex_);
  Slot& slot = slots_[endpoint];
  slot.was_used = true;
  if (!redial_.IsOut(endpoint) || slot.channel == nullptr) return slot.channel;
  const absl::Duration now = Now();
  const std::optional<absl::Duration> out = redial_.OutFor(endpoint, now);
  if (!out.has_value() || *out < Redial::kOwnFor || !Rests(slot, now)) return slot.channel;
  if (!redial_.Take(endpoint, now)) {
    // The channel failed when no call was waiting, and gRPC has been retrying it since then.
    if (slot.patient && HasFailed(*slot.channel)) Rest(endpoint);
    return nullptr;
  }
  // A fresh one connects at once; calls on the old one keep it.
  Renew(endpoint, /*patient=*/true);
  ++redials_;
  return slot.channel;
}

void Connections::OnTry(size_t endpoint, bool reached) {
  absl::MutexLock lock(&mutex_);
  if (reached) return redial_.OnReached(endpoint);
  Slot& slot = slots_[endpoint];
  if (redial_.OnUnreachable(endpoint, Now())) {
    slot.resting = false;
    // A new outage of what the last one had made patient: it may be short.
    if (slot.patient) Renew(endpoint, /*patient=*/false);
  } else if (slot.patient && HasFailed(*slot.channel)) {
    Rest(endpoint);
  }
}

void Connections::OnResponds(size_t endpoint) {
  const absl::MutexLock lock(&mutex_);
  redial_.OnReached(endpoint);
  const std::shared_ptr<grpc::Channel>& channel = slots_[endpoint].channel;
  if (channel != nullptr && HasFailed(*channel)) Renew(endpoint, /*patient=*/false);
}

void Connections::Replace(size_t endpoint) {
  const absl::MutexLock lock(&mutex_);
  Renew(endpoint, /*patient=*/false);
}

bool Connections::CloseIfIdle(size_t endpoint) {
  const absl::MutexLock lock(&mutex_);
  if (endpoint >= slots_.size()) return false;
  Slot& slot = slots_[endpoint];
  if (std::exchange(slot.was_used, false) || slot.channel == nullptr) return false;
  if (slot.channel->GetState(/*try_to_connect=*/false) == GRPC_CHANNEL_READY)
    Renew(endpoint, /*patient=*/false);
  return true;
}

void Connections::SetCause(size_t endpoint, std::string cause) {
  const absl::MutexLock lock(&mutex_);
  slots_[endpoint].cause = std::move(cause);
}

std::string Connections::Cause(size_t endpoint) const {
  const absl::MutexLock lock(&mutex_);
  return redial_.IsOut(endpoint) ? slots_[endpoint].cause : "";
}

std::optional<absl::Duration> Connections::OutFor(size_t endpoint) const {
  absl::MutexLock lock(&mutex_);
  return redial_.OutFor(endpoint, Now());
}

uint64_t Connections::redials() const {
  absl::MutexLock lock(&mutex_);
  return redials_;
}

}  // namespace holdfast::internal
