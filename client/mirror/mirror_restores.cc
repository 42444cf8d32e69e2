// The part of MirrorImpl that keeps track of the revocations that a restore has lost (Accounts
// U10). It does so for every prefix, because a service opens Accounts only after the first load.
#include <optional>
#include <string>

#include "client/mirror/mirror_impl.h"

namespace holdfast::internal {

// The list is saved before the effects of the load overwrite the cache, which is its only source.
void MirrorImpl::StepToLoad(const v1::LoadHead& head, absl::FunctionRef<void()> event) {
  Step([&] {
    std::optional<Version> before;
    if (StoreOf(head) != core_.head().store || head.forked()) {
      core_.Build();
      before = core_.head();
    }
    event();
    if (!before.has_value()) return;
    const uint32_t changes = lost_revocations_.change_count();
    lost_revocations_.Find(*before, core_.head());
    if (lost_revocations_.change_count() != changes) SaveLostRevocations();
  });
}

void MirrorImpl::UpdateLostRevocations() {
  if (lost_revocations_.empty()) return;
  core_.Build();
  if (lost_revocations_.Update(core_.head())) SaveLostRevocations();
}

// Another process that shares the directory may have known more before the restore.
void MirrorImpl::SaveLostRevocations() {
  if (files_ == nullptr) return;
  lost_revocations_.Merge(LostRevocations(prefix(), files_->ReadLostRevocations()), core_.head());
  TellDiskProblem(files_->SaveLostRevocations(lost_revocations_.Encode()));
}

}  // namespace holdfast::internal
