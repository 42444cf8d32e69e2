// The effects that MirrorCore returns. The core makes all decisions about the data of a mirror (a
// client's in-memory copy of a prefix) but does no I/O, so it asks its shell, MirrorImpl, to run
// validators, publish records and write files. The shell must carry out the effects in order,
// because the guarantees depend on that (docs/internals/mirror.md, "Invariants").
//
// A validator is the service's own check of an update. A trial is the time in which a mirror serves
// the uncommitted change of a staged rollout. A live value is a key that the mirror keeps parsed.
// New data is in probation until the process has survived serving it for a while.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <variant>

#include "absl/status/status.h"
#include "client/core/rejected_records.h"
#include "client/core/rejection_cause.h"
#include "client/disk/last_good.h"
#include "client/disk/trial_file.h"
#include "client/versions/version_store.h"
#include "holdfast/snapshot.h"

namespace holdfast::internal {
namespace effect {

// Run the service's validators and parsers, and pass the result to MirrorCore::OnVerdict.
struct Validate {
  // The served records, which are empty if there are none, and the records that would replace them.
  MirrorSnapshot before;
  MirrorSnapshot records;
  // The records as readers would see them. Without data from the store, these are the default
  // values that the service has configured, with an operator's file of overrides applied.
  MirrorSnapshot shown;
  // If false, the content has already passed the validators, and only parsers run.
  bool runs_validators = false;
  // The store's records without the proposed change of a trial. They have to pass as well.
  std::optional<MirrorSnapshot> without_trial = std::nullopt;
};

// Where the live values of a Publish come from: they stay as they are, come from the last
// validation, or are parsed from the published records.
enum class LiveSource { kUnchanged, kVerdict, kParseAgain };

// Serve these records to readers from now on.
struct Publish {
  MirrorSnapshot records;
  VersionInfo info;  // The shell adds the live values.
  LiveSource live_source = LiveSource::kUnchanged;
};

// Call the callbacks of the live values that have changed, and then the mirror's own.
struct Notify {
  bool content_changed = false;
  MirrorSnapshot before = {};
  MirrorSnapshot after = {};
};

// Show in the mirror's status that this revision is rejected, and notify the service's Observer if
// that is new.
struct ReportRejection {
  uint64_t revision = 0;  // Zero ends the rejection.
  RejectionCause cause = {};
  bool is_new = false;  // True if the observer has not been notified of this revision.
};
// Make the rejected records available to readers that must see deletions, such as a logout, even
// while the update is rejected. An empty `set` clears them.
struct ReportRejectedRecords {
  RejectedRecords set;
};
// Show that the mirror has deleted its data, because the cluster has denied it access for too long.
struct ReportForgotten {};

// Record the rollout on disk.
struct BeginTrial {
  std::shared_ptr<const ProposedChange> change;
  uint64_t mirror_id = 0;  // The id under which this mirror takes part in rollouts.
};
// Notify the observer that the proposed change is being served.
struct ReportTrial {
  uint64_t rollout = 0;
};
// Notify the observer that the trial has ended, and remove the rollout's record from disk.
struct EndTrial {
  uint64_t rollout = 0;
  absl::Status why = {};  // OK, unless the mirror itself has found fault with the change.
};

// Request watch bookmarks (progress notifications) from the member until the mirror has reached
// this revision.
struct RequestBookmarks {
  uint64_t revision = 0;
};

// The service has begun to miss its heartbeat, or has ceased to.
struct RecordHang {
  bool is_hanging = false;
};

// These three effects must be written to disk before the next effect begins.
struct RecordProbation {
  // The changes that are in probation, and are blamed if the process crashes. Despite its name,
  // this type is the probation record. An empty one clears the record.
  Trial trial = {};
  StorePosition seen = {};  // The newest revision that the mirror knows of.
};
// Remove these records of earlier crashes.
struct RemoveCrashRecords {
  std::vector<std::string> paths;
};
// Append to the log of the disk cache, so that a crash cannot undo a revocation.
struct AppendToLog {
  CacheUpdate update;
};

// The remaining effects run asynchronously on the disk thread.
struct RecordFreshnessProof {
  GenerationInfo info;  // A newer bound on the age of the newest cache file's data.
};
// Record that the cache files up to this revision have passed their probation.
struct MarkCacheGood {
  uint64_t revision = 0;
};
// Remove the records of earlier crashes, so that their changes are no longer blamed.
struct ForgetCrashes {};
// Delete the cache files of the prefix.
struct RemoveCache {};

}  // namespace effect

using Effect =
    std::variant<effect::Validate, effect::Publish, effect::Notify, effect::ReportRejection,
                 effect::ReportRejectedRecords, effect::ReportForgotten, effect::ReportTrial,
                 effect::RequestBookmarks, effect::RecordHang, effect::RecordProbation,
                 effect::BeginTrial, effect::EndTrial, effect::AppendToLog,
                 effect::RecordFreshnessProof, effect::MarkCacheGood, effect::ForgetCrashes,
                 effect::RemoveCrashRecords, effect::RemoveCache>;

}  // namespace holdfast::internal
