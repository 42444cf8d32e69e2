// The handle through which a service reads a live value, which is a key that a mirror keeps parsed.
// It implements Live<T> (holdfast/live.h), and is thread-safe.
#pragma once

#include <memory>
#include <utility>

#include "client/mirror/live_keys.h"
#include "client/mirror/mirror_impl.h"
#include "holdfast/live.h"

namespace holdfast::internal {

class MirrorImpl::LiveImpl : public LiveCore {
 public:
  // `slot` must be registered with `mirror`.
  LiveImpl(std::shared_ptr<MirrorImpl> mirror, std::shared_ptr<LiveSlot> slot)
      : mirror_(std::move(mirror)), slot_(std::move(slot)) {}

  Any Current() const override;
  absl::StatusOr<Aged> Read() const override { return ReadNow(/*is_use=*/true); }
  Freshness fresh() const override;
  void OnChange(absl::AnyInvocable<void(Any)> changed) override;

 private:
  // `is_use` says whether the read counts as evidence that the service works with the value.
  absl::StatusOr<Aged> ReadNow(bool is_use) const;

  const std::shared_ptr<MirrorImpl> mirror_;
  const std::shared_ptr<LiveSlot> slot_;
};

}  // namespace holdfast::internal
