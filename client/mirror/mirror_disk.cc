// MirrorImpl and the disk: last-known-good copies, trials, the operator's file.
#include <algorithm>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/strings.h"
#include "client/common/claim.h"
#include "client/mirror/guards.h"
#include "client/mirror/mirror_impl.h"

namespace holdfast::internal {
namespace {

constexpr absl::Duration kDiskRetryEvery = absl::Seconds(30);
// A copy that so many processes died of is served only if there is nothing else at all.
constexpr int kCrashesMax = 2;

}  // namespace

// --- start ---

// The head is this copy, and no operator's file over it; of no generation: nothing.
void MirrorImpl::BeginWith(const Loaded& copy) {
  overlay_.Lay({}, head_.records);
  overlay_.Clear();
  for (const Entry& entry : copy.entries) overlay_.Put(ToView(entry));
  head_ = {.records = store_.Build(copy.info.revision),
           .build = head_.build + 1,
           .revision = std::max(copy.info.revision, copy.info.claim.revision),
           .store = copy.info.store,
           .from_disk = copy.generation > 0};
  excuses_ = Excuses();
}

// Judges a copy as it would be served: what the operator's file puts right is right. If only the
// file is wrong, the copy is served without it, and the engine says why.
absl::Status MirrorImpl::JudgeCopy(const Loaded& copy, const LastGood::Override& file,
                                   Version* bare) {
  BeginWith(copy);
  if (copy.crashes >= kCrashesMax && !options_.policy.defaults().empty()) {
    return absl::FailedPreconditionError(
        fmt::format("{} processes crashed while it was in probation, so the defaults are preferred",
                    copy.crashes));
  }
  absl::Status status = JudgeHead(MirrorSnapshot());
  TakeHead();
  *bare = head_;
  if (!file.present) return status;
  LayOver(file);
  if (!JudgeHead(status.ok() ? accepted_.records : MirrorSnapshot()).ok()) return status;
  TakeHead();
  return absl::OkStatus();
}

// On this thread, before the engine knows of the mirror: with no limit of time.
absl::Status MirrorImpl::JudgeHead(const MirrorSnapshot& before) const {
  if (absl::Status status = CheckSize(options_.policy, head_.records); !status.ok()) return status;
  return Judge::Run(0, options_.policy.validators(), {}, before, head_.shown()).status;
}

void MirrorImpl::TakeHead() {
  accepted_ = head_;
  judged_build_ = head_.build;
}

absl::Status MirrorImpl::LoadFromDisk(std::unique_ptr<LastGood> files) {
  const absl::Duration now = options_.scheduler->Now();
  files_ = std::move(files);
  for (const RolloutMark& crash : files_->CrashedRollouts()) {
    rollouts_.NoteCrash(crash);
    follows_crashed_trial_ = true;
  }
  if (auto first = files_->PollOverride(); !first.ok()) {
    TellDiskProblem(first.status());
  } else if (first->has_value()) {
    own_file_ = **std::move(first);
  }
  v1::LoadHead::Override of_agent;
  if (const absl::StatusOr<std::string> bytes = files_->ReadOverrideOfAgent(); !bytes.ok()) {
    TellDiskProblem(bytes.status());
  } else if (of_agent.ParseFromString(*bytes)) {
    ReadOverrideOfAgent(of_agent);
  }
  const Override file = Combine(agents_file_, own_file_);
  Version bare;  // the copy without it
  const absl::StatusOr<Loaded> loaded =
      files_->Load([&](const Loaded& copy) { return JudgeCopy(copy, file, &bare); });
  if (!loaded.ok()) {
    BeginWith(Loaded());
    TakeHead();
    if (file.present) {
      LayOver(file);
      if (JudgeHead(MirrorSnapshot()).ok()) TakeHead();
      Publish();
    }
    return absl::IsNotFound(loaded.status()) ? absl::OkStatus() : loaded.status();
  }
  if (!loaded->has_journal) written_build_ = accepted_.build;
  loaded_revision_ = accepted_.revision;
  claim_ = loaded->info.claim;
  if (claim_.proof == Proof::kUnknown) claim_of_disk_ = loaded->claim_now;
  if (fails_closed() && !loaded->withdrawn.empty()) {
    withdrawn_ =
        std::make_shared<WithdrawnKeys>(loaded->withdrawn.begin(), loaded->withdrawn.end());
    withdrawn_until_ = loaded->withdrawn_until;
  }
  written_revision_ = loaded->info.revision;
  usable_ = true;
  held_before_.Restore(now, loaded->info.held_before);
  probation_.Begin(*loaded, bare, now);
  for (const Crash& crash : loaded->past_crashes)
    quarantine_.AddCrash(crash, options_.policy.probation(), now);
  Publish();
  if (loaded->passed_over.empty()) return absl::OkStatus();
  return absl::DataLossError(base::ToAbsl(
      fmt::format("serving an older cache file: {}", fmt::join(loaded->passed_over, "; "))));
}

// After a reboot the time daemon may synchronize the clock later than this process starts.
void MirrorImpl::EstimateAge() {
  if (claim_of_disk_ == nullptr) return;
  if (claim_.proof == Proof::kUnknown) {
    const Claim claim = claim_of_disk_();
    if (claim.proof == Proof::kUnknown) return;
    claim_ = claim;
    Publish();
  }
  claim_of_disk_ = nullptr;
}

// --- probation ---

void MirrorImpl::NoteTrial() {
  if (files_ == nullptr || without_probation()) return;
  const std::optional<Trial> trial = probation_.NextTrial(accepted_);
  if (!trial.has_value()) return;
  if (absl::Status status = files_->NoteTrial(trial->changes, trial->set); !status.ok()) {
    TellDiskProblem(status);
  }
}

void MirrorImpl::OnGood(uint64_t revision) {
  if (!claim_of_good_.has_value() && accepted_.SameHistory(head_)) claim_of_good_ = Claim();
  NoteTrial();
  if (keeper_ == nullptr) return;
  keeper_->MarkGood(slot_, revision);
  // The quarantined changes, or what has replaced them, have proven good.
  const bool is_settled =
      refused_revision_ == 0 && revision >= last_refused_revision_ && !accepted_.from_disk;
  if (is_settled && quarantine_.Clear()) keeper_->ForgetSuspects(slot_);
}

void MirrorImpl::EndProbation() {
  // As Probation::Advance.
  if (!usable_ || accepted_.layer != nullptr || accepted_.trial != nullptr) return;
  probation_.Pass(accepted_);
  OnGood(accepted_.revision);
}

void MirrorImpl::MarkGood(uint64_t revision) {
  options_.scheduler->Post([self = shared_from_this(), revision] {
    if (self->accepted_.revision >= revision) self->EndProbation();
  });
}

GenerationInfo MirrorImpl::Generation() const {
  return {.store = accepted_.store, .revision = accepted_.revision, .claim = claim_};
}

// An operator's values are never written. What lies beneath them has not been tried, and is written
// only where an older copy could undo a revocation.
void MirrorImpl::WriteSoon() {
  if (keeper_ == nullptr || !writes_accepted() || !usable_) return;
  if (accepted_.build == written_build_) return;
  if (withdrawal_unwritten_ && withdrawn_ != nullptr) return;
  // The files hold this already, with times from which an age may still be estimated.
  if (accepted_.from_disk && accepted_.revision == loaded_revision_) return;
  next_disk_try_ = options_.scheduler->Now() + kDiskRetryEvery;
  GenerationInfo info = Generation();
  info.held_before = held_before_.Sets(options_.scheduler->Now());
  // A proposed change holds up probation, but must not begin one where there is none.
  const bool is_good =
      probation_.IsGood(accepted_.records) || (accepted_.trial != nullptr && without_probation());
  keeper_->Write(slot_, {accepted_.build, accepted_.of_store(), std::move(info),
                         !keeps_revocations() && !is_good});
}

// The newest claim for what lies on disk, if it is what is served.
void MirrorImpl::NoteClaim() {
  if (keeper_ == nullptr || written_build_ != accepted_.build) return;
  if (!writes_accepted() || claim_.proof == Proof::kUnknown) return;
  GenerationInfo info = Generation();
  info.claim.revision = info.revision;
  info.revision = written_revision_;
  keeper_->NoteClaim(slot_, std::move(info));
}

void MirrorImpl::OnWritten(uint64_t build, uint64_t revision, const absl::Status& status) {
  if (absl::IsAlreadyExists(status)) return;  // another process writes; Tick tries again
  disk_failing_ = !status.ok();
  if (!status.ok() && forgotten_) removal_failed_ = true;
  if (!status.ok()) return TellDiskProblem(status);
  written_build_ = std::max(written_build_, build);
  written_revision_ = revision;
  if (keeper_ != nullptr && written_build_ == accepted_.build) {
    NoteClaim();
    // Its content may have passed while it was being written.
    if (probation_.IsGood(accepted_.records)) keeper_->MarkGood(slot_, revision);
  }
  if (options_.observer != nullptr) options_.observer->OnLastGoodWritten(options_.prefix, revision);
}

void MirrorImpl::Close() {
  WriteSoon();
  keeper_ = nullptr;
}

void MirrorImpl::TellDiskProblem(const absl::Status& status) {
  if (options_.observer != nullptr) options_.observer->OnDiskProblem(options_.prefix, status);
}

// --- the operator's file ---

void MirrorImpl::OnOverride(absl::StatusOr<LastGood::Override> changed) {
  if (!changed.ok()) return TellDiskProblem(changed.status());
  own_file_ = *std::move(changed);
  LayOver(Combine(agents_file_, own_file_));
  Consider();
}

void MirrorImpl::ReadOverrideOfAgent(const v1::LoadHead::Override& told) {
  agents_file_id_ = told.id();
  auto withdrawn = std::make_shared<WithdrawnKeys>();
  for (const std::string& key : told.withdrawn()) {
    if (key.empty() || key.starts_with(prefix())) withdrawn->insert(key);
  }
  agents_withdrawn_ = withdrawn->empty() ? nullptr : std::move(withdrawn);
  Override file = {.present = false, .put = {}, .deleted = {}, .note = told.note()};
  for (const mvccpb::KeyValue& kv : told.put()) {
    if (kv.key().starts_with(prefix())) file.put.push_back({.key = kv.key(), .value = kv.value()});
  }
  for (const std::string& key : told.deleted()) {
    if (key.starts_with(prefix())) file.deleted.push_back(key);
  }
  std::ranges::sort(file.put, {}, &Entry::key);
  std::ranges::sort(file.deleted);
  file.present = !file.put.empty() || !file.deleted.empty();
  agents_file_ = std::move(file);
}

void MirrorImpl::TakeOverrideOfAgent(const v1::LoadHead::Override& told) {
  if (told.id() == agents_file_id_) return;
  if (files_ != nullptr) {
    const absl::Status status = files_->NoteOverrideOfAgent(told.SerializeAsString());
    if (!status.ok()) TellDiskProblem(status);
  }
  const bool had_file = agents_file_.present;
  ReadOverrideOfAgent(told);
  if (had_file || agents_file_.present) LayOver(Combine(agents_file_, own_file_));
  // Keys that are no longer withdrawn are served again only with the records of this load.
  if (agents_withdrawn_ != nullptr && usable_) Publish();
}

void MirrorImpl::LayOver(const Override& file) {
  EndTrial();
  Build();
  head_.layer = overlay_.Lay(file, head_.records);
  head_changed_ = true;  // if only in whose words
  Build();
}

}  // namespace holdfast::internal
