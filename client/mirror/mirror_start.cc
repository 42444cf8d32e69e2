// How a mirror starts from its disk cache. This runs on the thread that opens the client, and the
// validators have no time limit.
#include <climits>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "client/core/guards.h"
#include "client/disk/cache_directory.h"
#include "client/mirror/cache_endpoints.h"
#include "client/mirror/mirror_impl.h"

namespace holdfast::internal {
namespace {

// A cache file on which this many processes have crashed is served only if the policy has no
// defaults to serve instead.
constexpr int kCrashesMax = 2;

}  // namespace

absl::StatusOr<Loaded> LoadBestCacheFile(LastGood& files,
                                         absl::FunctionRef<int(const Loaded&)> crashes_on,
                                         const LastGood::Rejected& check) {
  bool has_held_file = false;
  // Each pass allows the next higher risk.
  for (int allowed = 0;;) {
    int next = INT_MAX;
    absl::StatusOr<Loaded> loaded = files.Load([&](Loaded& file) {
      const int crashes = crashes_on(file);
      has_held_file |= crashes > 0;
      const int risk = crashes > 0 ? 1 + crashes : has_held_file && !file.good ? 1 : 0;
      if (risk <= allowed) return check(file);
      next = std::min(next, risk);
      return absl::FailedPreconditionError(
          crashes > 0 ? fmt::format("{} process(es) crashed while it was in probation", crashes)
                      : "it has not passed its probation, and newer data is quarantined");
    });
    if (loaded.ok() || next == INT_MAX) return loaded;
    allowed = next;
  }
}

void MirrorImpl::LoadFromDisk(LastGood::Options options, const std::vector<Endpoint>& endpoints) {
  if (options.dir.empty()) return SetDiskFailure(NoCacheDirError());
  const CacheChoice choice = ChooseCache(options.dir, prefix(), endpoints);
  if (choice.dir != options.dir) options.parent_dir = std::exchange(options.dir, choice.dir);
  cache_dir_ = choice.dir;
  auto files = LastGood::Open(options);
  if (!files.ok()) return SetDiskFailure(files.status());
  files_ = *std::move(files);
  SetDiskFailure(files_->CheckWritable());
  const std::vector<DeadTrial> crashes = files_->Crashes();
  for (const DeadTrial& crash : crashes) {
    follows_crashed_trial_ |= crash.trial.rollout.rollout != 0;
    if (!crash.trial.BlamesData()) rollout_records_.push_back(crash.path);
  }
  Step([&] { core_.NoteCrashes(crashes, options.surroundings.wall().now); });
  RestoreTime(files_->ReadTime().value_or(CarriedTime()));
  ReadOverrides();
  lost_revocations_ = LostRevocations(prefix(), files_->ReadLostRevocations());
  Version bare;
  const auto check = [&](Loaded& copy) {
    absl::Status status = CheckCacheEndpoints(options.dir, copy.info.store.incarnation, endpoints);
    if (status.ok()) status = TryCopy(copy, &bare);
    if (status.ok()) return status;
    // The records make room for those of the next file.
    bare = {};
    core_.TryCacheFile(Loaded(), {});
    return status;
  };
  const auto crashes_on = [&](const Loaded& copy) {
    const int count = core_.CrashesOn(copy);
    if (count > 0 && CheckCacheEndpoints(options.dir, copy.info.store.incarnation, endpoints).ok())
      core_.NoteSkippedCacheFile(copy);
    return count;
  };
  absl::StatusOr<Loaded> loaded = LoadBestCacheFile(*files_, crashes_on, check);
  if (!loaded.ok()) {
    core_.TryCacheFile(Loaded(), {});
    if (core_.TryOverride()) {
      if (ValidateHead(MirrorSnapshot()).ok()) core_.ServeHead();
      Step([this] { core_.StartWithOverride(); });
    }
    const bool has_no_files =
        absl::IsNotFound(loaded.status()) &&
        ListCacheFiles(choice.dir, CacheStem(prefix())).value_or(CacheFiles()).generations.empty();
    TellDiskProblem(has_no_files || !choice.notice.ok() ? choice.notice : loaded.status());
    return;
  }
  // An earlier process may have served a revocation, and been unable to remove this file. On a full
  // disk, it could have.
  if (core_.KeepsRevocations() && disk_failing_ && !absl::IsResourceExhausted(disk_failure_)) {
    loaded->info.claim = {.source = Source::kDisk};
  } else if (loaded->info.claim.proof == Proof::kUnknown) {
    estimate_age_ = loaded->claim_now;
  }
  Step([&] { core_.StartWithCacheFile(*loaded, bare); });
  if (disk_failing_) core_.OnWriteFailed();  // The next attempt shows whether that has ended.
  if (loaded->passed_over.empty()) return;
  TellDiskProblem(absl::DataLossError(
      fmt::format("serving an older cache file: {}", fmt::join(loaded->passed_over, "; "))));
}

void MirrorImpl::Succeed(const MirrorImpl& predecessor) {
  if (lost_revocations_.empty())
    lost_revocations_ = LostRevocations(prefix(), predecessor.lost_revocations_.Encode());
  // Even data that is too old to be served lets the client open, and follow its other prefixes.
  Export old;
  old.records.shown = predecessor.store_.Current(&old.info);
  old.records.hidden = old.info.hidden;
  if (!old.info.usable || old.info.revision == 0) return;
  Loaded copy;
  copy.withdrawals = predecessor.core_.DescribeWithdrawals();
  old.info.claim.source = Source::kDisk;  // The store has not fed this mirror yet.
  if (core_.has_records()) {
    if (core_.head().store == old.info.store && core_.head().revision < old.info.revision &&
        copy.withdrawals.withdrawn == nullptr && copy.withdrawals.enforced == nullptr)
      inherited_ = std::move(old);
    return;
  }
  copy.info = {.store = old.info.store, .revision = old.info.revision, .claim = old.info.claim};
  // A hold lasts until the cluster sends the update again only if it has enforced keys.
  copy.info.claim.superseded &= copy.withdrawals.enforced != nullptr;
  old.records.ScanFrom("", [&copy](const EntryView& record) {
    copy.entries.Add(record);
    return true;
  });
  // A worker that runs as another user than its parent cannot read the override file.
  if (absl::IsPermissionDenied(disk_failure_)) core_.InheritOverride(predecessor.core_);
  Version bare;
  if (!TryCopy(copy, &bare).ok()) return core_.TryCacheFile(Loaded(), {});
  Step([&] { core_.StartWithCacheFile(copy, bare); });
}

void MirrorImpl::TakeInheritedUpdate() {
  const std::optional<Export> old = std::exchange(inherited_, std::nullopt);
  if (!old.has_value()) return;
  v1::LoadHead head;
  head.set_revision(old->info.revision);
  head.set_cluster_id(old->info.store.cluster_id);
  head.set_incarnation(old->info.store.incarnation);
  head.set_since_ms(old->info.store.since_ms);
  head.set_epoch(old->info.epoch);
  RecordBatch records;
  old->records.ScanFrom("", [&records](const EntryView& record) {
    records.Add(record);
    return true;
  });
  TakeSnapshot(head, std::move(records));
  TakeClaim(old->info.revision, old->info.epoch, old->info.claim);
}

void MirrorImpl::ReadOverrides() {
  const absl::StatusOr<std::optional<Override>> own = files_->PollOverride();
  TellDiskProblem(own.status());
  const absl::StatusOr<std::string> bytes = files_->ReadOverrideOfAgent();
  TellDiskProblem(bytes.status());
  v1::LoadHead::Override of_agent;
  if (bytes.ok() && !of_agent.ParseFromString(*bytes)) of_agent.Clear();
  core_.UseCache(UsableOverride(own.value_or(std::nullopt).value_or(Override())), of_agent);
}

// A cache file is validated as it would be served, so an override can correct it. If only the
// override is invalid, the file is served without it, and the first review reports why. `bare`
// receives the file's data without the override. The entries are moved out of `copy`.
absl::Status MirrorImpl::TryCopy(Loaded& copy, Version* bare) {
  if (const int crashes = core_.CrashesOn(copy);
      crashes >= kCrashesMax && !policy().defaults().empty()) {
    return absl::FailedPreconditionError(fmt::format(
        "{} processes crashed while it was in probation, so the defaults are preferred", crashes));
  }
  core_.TryCacheFile(copy, std::exchange(copy.entries, {}));
  *bare = core_.head();
  absl::Status status = ValidateHead(MirrorSnapshot());
  if (!core_.TryOverride()) return status;
  if (!ValidateHead(status.ok() ? bare->records : MirrorSnapshot()).ok()) return status;
  core_.ServeHead();
  return absl::OkStatus();
}

absl::Status MirrorImpl::ValidateHead(const MirrorSnapshot& before) const {
  const Version& head = core_.head();
  if (absl::Status status = CheckSize(policy(), head.records); !status.ok()) return status;
  return Judge::Run(0, policy().validators(), {}, before, head.shown()).status;
}

}  // namespace holdfast::internal
