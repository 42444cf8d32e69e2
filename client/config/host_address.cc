#include "client/config/host_address.h"

#include <pthread.h>

#include <algorithm>
#include <atomic>
#include <system_error>
#include <utility>

#include <fmt/format.h>

#include "absl/strings/str_replace.h"
#include "absl/time/clock.h"
#include "base/steady.h"
#include "base/strings.h"
#include "client/process/threads.h"

namespace holdfast::internal {
namespace {

constexpr int kQuickLookupMs = 100;

std::atomic<int> running_lookups = 0;

[[maybe_unused]] const int forgets_lookups_in_child =
    pthread_atfork(nullptr, nullptr, [] { running_lookups = 0; });

bool IsIpv6(const std::string& address) { return address.find(':') != std::string::npos; }

}  // namespace

std::string TargetOf(const std::vector<std::string>& addresses, int port) {
  // A target has one family. gRPC connects to a mapped address even on a machine without IPv6.
  const bool has_ipv6 = std::ranges::any_of(addresses, IsIpv6);
  std::string target = has_ipv6 ? "ipv6:" : "ipv4:";
  for (const std::string& address : addresses) {
    if (&address != &addresses.front()) target += ',';
    const std::string escaped = absl::StrReplaceAll(address, {{"%", "%25"}});
    target += has_ipv6 ? fmt::format("[{}{}]:{}", IsIpv6(address) ? "" : "::ffff:", escaped, port)
                       : fmt::format("{}:{}", address, port);
  }
  return target;
}

absl::Status StartLookupThread(std::function<void()> look_up) {
  ++running_lookups;
  try {
    StartThread("hf-lookup", [look_up = std::move(look_up)] {
      look_up();
      --running_lookups;
    }).detach();
  } catch (const std::system_error& error) {
    --running_lookups;
    return absl::ResourceExhaustedError(fmt::format("cannot start a thread: {}", error.what()));
  }
  return absl::OkStatus();
}

void AwaitQuickLookups() {
  for (int ms = 0; ms < kQuickLookupMs && running_lookups > 0; ++ms)
    absl::SleepFor(absl::Milliseconds(1));
}

HostAddress::HostAddress(std::string host, int port, Resolver resolver)
    : host_(std::move(host)), port_(port), resolver_(std::move(resolver)) {}

HostAddress::State HostAddress::state() const {
  const std::lock_guard lock(mutex_);
  return state_;
}

uint64_t HostAddress::version() const {
  const std::lock_guard lock(mutex_);
  return state_.version;
}

std::string HostAddress::WhyNoTarget() const {
  const std::lock_guard lock(mutex_);
  return fmt::format("{}{}: {}", kNoTargetText, host_,
                     state_.failure.empty() ? "DNS has not responded yet" : state_.failure);
}

void HostAddress::StartLookup() {
  {
    const std::lock_guard lock(mutex_);
    wants_lookup_ = false;
    if (std::exchange(state_.is_looking_up, true)) return;
    lookup_began_at_ = base::SteadyNow();
  }
  const absl::Status started = StartLookupThread([self = shared_from_this()] {
    self->EndLookup(self->resolver_(self->host_));
    const std::lock_guard lock(self->listener_mutex_);
    if (self->listener_ != nullptr) self->listener_();
  });
  if (!started.ok()) EndLookup(started);
}

void HostAddress::EndLookup(const base::HostAddresses& result) {
  const std::lock_guard lock(mutex_);
  state_.is_looking_up = false;
  state_.failure = base::Message(result.status());
  lookup_ended_at_ = base::SteadyNow();
  lookup_ended_.notify_all();
  if (!result.ok()) return;
  ++state_.successes;
  state_.is_remembered = false;
  std::vector<std::string> addresses = *result;
  addresses.resize(std::min(addresses.size(), base::AddressBook::kAddressesMax));
  std::string target = TargetOf(addresses, port_);
  // Many name servers rotate the order, which is no reason to replace a connection.
  std::ranges::sort(addresses);
  if (std::exchange(sorted_addresses_, addresses) == addresses || target == state_.target) return;
  state_.target = std::move(target);
  ++state_.version;
}

void HostAddress::AwaitLookup(absl::Duration limit) {
  std::unique_lock lock(mutex_);
  const absl::Duration left = lookup_began_at_ + limit - base::SteadyNow();
  lookup_ended_.wait_for(lock, absl::ToChronoNanoseconds(std::min(left, absl::Hours(1))),
                         [this] { return !state_.is_looking_up; });
}

void HostAddress::SetListener(std::function<void()> listener) {
  const std::lock_guard lock(listener_mutex_);
  listener_ = std::move(listener);
}

void HostAddress::SetRemembered(const std::string& target, uint64_t successes) {
  const std::lock_guard lock(mutex_);
  if (state_.successes > successes) return;
  // A connection that was opened while the name resolved may stay.
  if (target != state_.target && (state_.is_remembered || !target.empty())) ++state_.version;
  state_.target = target;
  state_.is_remembered = !target.empty();
  sorted_addresses_.clear();
}

void HostAddress::NoteConnecting() {
  const std::lock_guard lock(mutex_);
  if (!state_.is_looking_up && base::SteadyNow() - lookup_ended_at_ > kResultValidFor)
    wants_lookup_ = true;
}

bool HostAddress::WantsLookup() const {
  const std::lock_guard lock(mutex_);
  return wants_lookup_;
}

}  // namespace holdfast::internal
