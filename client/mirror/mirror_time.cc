// The part of MirrorImpl that keeps the cluster's time, and tells the service's callbacks when time
// alone has changed what reads return (Expiry E4).
#include <algorithm>

#include "client/mirror/mirror_impl.h"

namespace holdfast::internal {
namespace {

constexpr absl::Duration kSaveTimeEvery = absl::Seconds(30);
// A smaller correction of the time is published and saved only together with something else.
constexpr absl::Duration kTimeCorrectionMin = absl::Seconds(1);

bool IsCorrection(absl::Time known, absl::Time now) {
  return known != now && absl::AbsDuration(now - known) >= kTimeCorrectionMin;
}

}  // namespace

// While the data is stale, the time never goes back, so that a hidden key does not return.
void MirrorImpl::TakeTime(absl::Time time, const Claim& claim) {
  const absl::Time at_boot = time - Uptime();
  const bool only_advances = time_.is_exact && !IsFresh(claim);
  time_ = {only_advances ? std::max(time_.at_boot, at_boot) : at_boot, /*is_exact=*/true};
}

void MirrorImpl::RestoreTime(const CarriedTime& earlier) {
  if (!time_.is_exact && (earlier.is_exact || earlier.at_boot > time_.at_boot)) time_ = earlier;
}

// A clock that no time daemon vouches for could end every session early.
void MirrorImpl::ConsultWallClock() {
  if (time_.is_exact || options_.wall == nullptr) return;
  const WallReading wall = options_.wall();
  if (wall.synchronized) RestoreTime({.at_boot = wall.now - Uptime()});
}

void MirrorImpl::SaveTimeIfDue() {
  const absl::Duration now = options_.scheduler->Now();
  if (keeper_ == nullptr || !time_.is_exact) return;
  if (now < save_time_at_ && !IsCorrection(saved_time_, time_.at_boot)) return;
  save_time_at_ = now + kSaveTimeEvery;
  saved_time_ = time_.at_boot;
  keeper_->SaveTime(slot_, saved_time_);
}

void MirrorImpl::FollowTime() {
  const bool has_expiries = VersionStore::HasExpiries(published_);
  if (has_expiries) SaveTimeIfDue();
  if (has_expiries || policy().rule() == Policy::Rule::kFailOpen) {
    const VersionInfo info = store_.info();
    if (IsCorrection(info.time_at_boot, time_.at_boot) || ExpiredUntil(info) != expired_until_ ||
        ServesDefaults(info) != serves_defaults_) {
      Publish(published_, info);
    }
  }
  Run(effect::Notify{});
}

}  // namespace holdfast::internal
