// The effects of a mirror on its disk cache, and the events that come from there.
#include <utility>

#include <fmt/format.h>

#include "base/strings.h"
#include "client/mirror/mirror_impl.h"

namespace holdfast::internal {

void MirrorImpl::AttachDisk(DiskKeeper* keeper) {
  const auto written = [weak = weak_from_this()](uint64_t build, uint64_t revision,
                                                 const absl::Status& status) {
    if (const auto self = weak.lock()) self->OnWritten(build, revision, status);
  };
  const auto override_changed = [weak = weak_from_this()](absl::StatusOr<Override> file) {
    const auto self = weak.lock();
    if (self == nullptr) return;
    if (!file.ok()) return self->TellDiskProblem(file.status());
    Override usable = self->UsableOverride(*std::move(file));
    self->Step([&] { self->core_.OnOwnOverride(std::move(usable)); });
  };
  const auto problem = [weak = weak_from_this()](const absl::Status& status) {
    if (const auto self = weak.lock()) self->TellDiskProblem(status);
  };
  const auto needs_repair = [weak = weak_from_this()] {
    if (const auto self = weak.lock()) self->Step([&] { self->core_.OnCacheNeedsRepair(); });
  };
  keeper_ = keeper;
  slot_ = keeper->Add(files_.get(), {written, override_changed, problem, needs_repair});
}

Override MirrorImpl::UsableOverride(Override file) {
  if (!file.present || !core_.is_neutral()) return file;
  TellDiskProblem(absl::FailedPreconditionError(
      "a site agent ignores its override: clear it, and write it on the machines that need it"));
  return {};
}

void MirrorImpl::TellDiskProblem(const absl::Status& status) {
  if (status.ok()) return;
  if (!disk_failing_) disk_notice_ = base::Message(status);
  if (options_.observer != nullptr) options_.observer->OnDiskProblem(prefix(), status);
}

void MirrorImpl::SetDiskFailure(const absl::Status& status) {
  disk_failure_ = status;
  disk_failing_ = !status.ok();
  TellDiskProblem(status);
}

void MirrorImpl::Run(const effect::RecordHang& hang) {
  if (files_ != nullptr) files_->NoteHang(hang.is_hanging);
}

void MirrorImpl::Run(const effect::RecordProbation& record) {
  if (files_ == nullptr) return;
  files_->NoteSeen(record.seen);
  TellDiskProblem(files_->NoteTrial(record.trial.changes, record.trial.set));
}

void MirrorImpl::RecordRollout(const RolloutMark& mark) {
  if (files_ != nullptr) TellDiskProblem(files_->NoteRollout(mark));
}

void MirrorImpl::TakeOverrideOfAgent(const v1::LoadHead::Override& told) {
  if (told.id() == core_.override_of_agent()) return;
  if (files_ != nullptr) TellDiskProblem(files_->NoteOverrideOfAgent(told.SerializeAsString()));
  Step([&] { core_.OnAgentOverride(told); });
}

void MirrorImpl::Run(effect::AppendToLog& append) {
  if (keeper_ == nullptr) return;
  const absl::Status status = files_->NoteChange(std::move(append.update));
  if (status.ok()) return;
  core_.OnCacheNeedsRepair();
  SetDiskFailure(absl::Status(
      status.code(), fmt::format("{}; the outdated disk cache is removed", base::Message(status))));
}

void MirrorImpl::Run(effect::RecordFreshnessProof& record) {
  if (keeper_ != nullptr) keeper_->NoteClaim(slot_, std::move(record.info));
}

void MirrorImpl::Run(const effect::MarkCacheGood& good) {
  if (keeper_ != nullptr) keeper_->MarkGood(slot_, good.revision);
}

void MirrorImpl::Run(const effect::ForgetCrashes&) {
  if (keeper_ != nullptr) keeper_->ForgetSuspects(slot_);
}

void MirrorImpl::Run(const effect::RemoveCache&) {
  last_valid_.Clear();
  lost_revocations_ = LostRevocations(prefix());
  if (keeper_ != nullptr) keeper_->RemoveAll(slot_);
}

void MirrorImpl::WriteCacheFile() {
  if (keeper_ == nullptr) return;
  if (std::optional<MirrorCore::CacheFile> file = core_.TakeCacheFile())
    keeper_->Write(slot_, {file->build, std::move(file->update), std::move(file->ended_override)});
}

void MirrorImpl::WriteSoon(bool at_served_revision) {
  Step([&] {
    if (at_served_revision) core_.OutdateEarlierCacheFile();
    core_.RequestCacheFile();
  });
}

void MirrorImpl::SetCacheLost(bool is_lost) {
  const absl::Status lost = absl::NotFoundError("its files are gone, so they are written again");
  // Another process that shares the directory may have written them.
  if (!is_lost && disk_failure_ == lost) SetDiskFailure(absl::OkStatus());
  if (!is_lost || disk_failing_) return;
  SetDiskFailure(lost);
  Step([this] { core_.OnWriteFailed(); });
}

void MirrorImpl::OnWritten(uint64_t build, uint64_t revision, const absl::Status& status) {
  if (absl::IsAlreadyExists(status)) return;  // Tick tries again.
  SetDiskFailure(status);
  Step([&] { status.ok() ? core_.OnWritten(build, revision) : core_.OnWriteFailed(); });
  if (status.ok() && options_.observer != nullptr)
    options_.observer->OnLastGoodWritten(prefix(), revision);
}

void MirrorImpl::Close() {
  WriteSoon();
  keeper_ = nullptr;
}

}  // namespace holdfast::internal
