#include "workers_kv/expiry_clock.h"

#include <algorithm>

#include "base/proto_buffer.h"
#include "base/user_text.h"
#include "etcd/rpc.pb.h"
#include "wire/etcd/call_terms.h"

namespace holdfast::workers_kv {
namespace {

// Allows for network delay, and for the drift of an extrapolated time.
constexpr absl::Duration kCarriedTimeSlack = absl::Seconds(60);
constexpr size_t kStepsBackMax = 16;

std::optional<absl::Time> TimeIn(const BackendReply& reply, std::string_view trailer) {
  const absl::StatusOr<int64_t> ms = base::ParseWhole<int64_t>(reply.Trailer(trailer));
  return ms.ok() ? std::optional(absl::FromUnixMillis(*ms)) : std::nullopt;
}

}  // namespace

ExpiryClock::Verdict ExpiryClock::Reading::Judge(int64_t expires, int64_t mod_revision) const {
  if (expires <= 0) return Verdict::kAlive;
  const auto was_hidden = [&](const StepBack& step) {
    return expires <= step.reached && mod_revision <= step.revision;
  };
  if (expires <= earliest || std::ranges::any_of(steps_back, was_hidden)) return Verdict::kExpired;
  return expires <= latest ? Verdict::kInDoubt : Verdict::kAlive;
}

ExpiryClock::Reading ExpiryClock::Read(absl::Duration uptime, absl::Time wall) const {
  const std::lock_guard lock(mutex_);
  if (!heard_.has_value()) {
    const int64_t now = absl::ToUnixSeconds(std::max(wall, boot_time_min_ + uptime));
    return {.earliest = now, .latest = now, .is_heard = false};
  }
  return {.earliest = absl::ToUnixSeconds(heard_->earliest + uptime),
          .latest = absl::ToUnixSeconds(heard_->latest + uptime),
          .steps_back = steps_back_};
}

std::optional<absl::Time> ExpiryClock::AgreedTime(absl::Duration uptime) const {
  const std::lock_guard lock(mutex_);
  if (!heard_.has_value() || heard_->earliest != heard_->latest) return std::nullopt;
  return heard_->earliest + uptime;
}

bool ExpiryClock::is_heard() const {
  const std::lock_guard lock(mutex_);
  return heard_.has_value();
}

bool ExpiryClock::was_asked() const {
  const std::lock_guard lock(mutex_);
  return was_asked_;
}

bool ExpiryClock::TakeTurnToAsk(absl::Duration uptime) {
  const std::lock_guard lock(mutex_);
  if (uptime < next_ask_) return false;
  const bool is_agreed = heard_.has_value() && heard_->earliest == heard_->latest;
  next_ask_ = uptime + (is_agreed ? kAskInterval : kRetryInterval);
  return true;
}

void ExpiryClock::Record(const BackendReply& reply, absl::Duration uptime) {
  const std::optional<absl::Time> agreed = TimeIn(reply, server::kTimeKey);
  const std::optional<absl::Time> earliest = TimeIn(reply, server::kEarliestTimeKey);
  const std::optional<absl::Time> latest = TimeIn(reply, server::kLatestTimeKey);
  const std::lock_guard lock(mutex_);
  was_asked_ = true;
  if (agreed.has_value()) {
    Adopt({*agreed - uptime, *agreed - uptime}, uptime);
    etcdserverpb::StatusResponse status;
    if (base::ParseFromBuffer(reply.response, &status))
      heard_revision_ = status.header().revision();
    return;
  }
  if (!earliest.has_value() || !latest.has_value()) return;
  const BootTimes told = {*earliest - uptime, *latest - uptime};
  // If the members' clocks disagree, an earlier agreed time that lies within their range is kept.
  const bool is_settled = heard_.has_value() && heard_->earliest == heard_->latest &&
                          heard_->earliest >= told.earliest - kCarriedTimeSlack &&
                          heard_->latest <= told.latest + kCarriedTimeSlack;
  if (!is_settled) Adopt(told, uptime);
}

void ExpiryClock::Adopt(BootTimes told, absl::Duration uptime) {
  if (heard_.has_value() && steps_back_.size() < kStepsBackMax)
    steps_back_.push_back({absl::ToUnixSeconds(heard_->earliest + uptime), heard_revision_});
  const int64_t now = absl::ToUnixSeconds(told.earliest + uptime);
  std::erase_if(steps_back_, [now](const StepBack& step) { return step.reached <= now; });
  heard_ = told;
}

void ExpiryClock::Inherit(absl::Time boot_time, bool is_exact) {
  const std::lock_guard lock(mutex_);
  boot_time_min_ = boot_time;
  if (is_exact && !heard_.has_value()) heard_ = {boot_time, boot_time};
}

}  // namespace holdfast::workers_kv
