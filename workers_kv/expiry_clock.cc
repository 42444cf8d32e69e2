#include "workers_kv/expiry_clock.h"

#include <algorithm>

#include "base/proto_buffer.h"
#include "base/user_text.h"
#include "etcd/rpc.pb.h"
#include "protocol/key_attributes.h"
#include "wire/etcd/call_terms.h"

namespace holdfast::workers_kv {
namespace {

// Allows for network delay, and for the drift of an extrapolated time.
constexpr absl::Duration kExtrapolationSlack = absl::Seconds(60);
constexpr size_t kStepsBackMax = 16;

std::optional<absl::Time> TimeIn(const BackendReply& reply, std::string_view trailer) {
  const absl::StatusOr<int64_t> ms = base::ParseInteger<int64_t>(reply.Trailer(trailer));
  return ms.ok() ? std::optional(absl::FromUnixMillis(*ms)) : std::nullopt;
}

}  // namespace

ExpiryClock::KeyState ExpiryClock::Reading::StateOf(int64_t expires, int64_t mod_revision) const {
  if (expires <= 0) return KeyState::kAlive;
  const auto was_hidden = [&](const StepBack& step) {
    return expires <= step.reached && mod_revision <= step.revision;
  };
  if (protocol::HasExpired(expires, earliest) || std::ranges::any_of(steps_back, was_hidden))
    return KeyState::kExpired;
  return protocol::HasExpired(expires, latest) ? KeyState::kInDoubt : KeyState::kAlive;
}

ExpiryClock::Reading ExpiryClock::Read(absl::Duration uptime, absl::Time wall) const {
  const std::lock_guard lock(mutex_);
  if (!reported_.has_value()) {
    const int64_t now = absl::ToUnixSeconds(std::max(wall, boot_time_min_ + uptime));
    return {.earliest = now, .latest = now, .has_cluster_time = false};
  }
  return {.earliest = absl::ToUnixSeconds(reported_->earliest + uptime),
          .latest = absl::ToUnixSeconds(reported_->latest + uptime),
          .steps_back = steps_back_};
}

std::optional<absl::Time> ExpiryClock::AgreedTime(absl::Duration uptime) const {
  const std::lock_guard lock(mutex_);
  if (!reported_.has_value() || reported_->earliest != reported_->latest) return std::nullopt;
  return reported_->earliest + uptime;
}

bool ExpiryClock::has_cluster_time() const {
  const std::lock_guard lock(mutex_);
  return reported_.has_value();
}

bool ExpiryClock::was_polled() const {
  const std::lock_guard lock(mutex_);
  return was_polled_;
}

bool ExpiryClock::TryStartPoll(absl::Duration uptime) {
  const std::lock_guard lock(mutex_);
  if (uptime < next_poll_) return false;
  const bool is_agreed = reported_.has_value() && reported_->earliest == reported_->latest;
  next_poll_ = uptime + (is_agreed ? kPollInterval : kRetryInterval);
  return true;
}

void ExpiryClock::Record(const BackendReply& reply, absl::Duration uptime) {
  const std::optional<absl::Time> agreed = TimeIn(reply, server::kTimeKey);
  const std::optional<absl::Time> earliest = TimeIn(reply, server::kEarliestTimeKey);
  const std::optional<absl::Time> latest = TimeIn(reply, server::kLatestTimeKey);
  const std::lock_guard lock(mutex_);
  was_polled_ = true;
  if (agreed.has_value()) {
    Adopt({*agreed - uptime, *agreed - uptime}, uptime);
    etcdserverpb::StatusResponse status;
    if (base::ParseFromBuffer(reply.response, &status))
      reported_revision_ = status.header().revision();
    return;
  }
  if (!earliest.has_value() || !latest.has_value()) return;
  const BootTimes reported = {*earliest - uptime, *latest - uptime};
  // If the members' clocks disagree, an earlier agreed time that lies within their range is kept.
  const bool is_settled = reported_.has_value() && reported_->earliest == reported_->latest &&
                          reported_->earliest >= reported.earliest - kExtrapolationSlack &&
                          reported_->latest <= reported.latest + kExtrapolationSlack;
  if (!is_settled) Adopt(reported, uptime);
}

void ExpiryClock::Adopt(BootTimes reported, absl::Duration uptime) {
  if (reported_.has_value() && steps_back_.size() < kStepsBackMax)
    steps_back_.push_back({absl::ToUnixSeconds(reported_->earliest + uptime), reported_revision_});
  const int64_t now = absl::ToUnixSeconds(reported.earliest + uptime);
  std::erase_if(steps_back_, [now](const StepBack& step) { return step.reached <= now; });
  reported_ = reported;
}

void ExpiryClock::RestoreBootTime(absl::Time boot_time, bool is_exact) {
  const std::lock_guard lock(mutex_);
  boot_time_min_ = boot_time;
  if (is_exact && !reported_.has_value()) reported_ = {boot_time, boot_time};
}

}  // namespace holdfast::workers_kv
