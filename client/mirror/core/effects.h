// What a mirror's core asks its shell to do. The shell carries out the effects in their order,
// which the guarantees depend on (docs/internals/mirror.md, "Invariants").
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <variant>

#include "absl/status/status.h"
#include "client/disk/journal.h"
#include "client/disk/last_good.h"
#include "client/disk/trial_file.h"
#include "client/mirror/hold.h"
#include "client/mirror/refused_set.h"
#include "client/versions/version_store.h"
#include "holdfast/snapshot.h"

namespace holdfast::internal {
namespace effect {

// Run the service's validators and parsers. The answer is MirrorCore::OnVerdict.
struct Validate {
  MirrorSnapshot before;
  MirrorSnapshot records;
  // As readers would see them: without data from the store, an override lies over the defaults.
  MirrorSnapshot shown;
  bool runs_validators = false;  // Otherwise the content has passed them, and only parsers run.
  // The store's records beneath a trial, which have to pass as well.
  std::optional<MirrorSnapshot> without_trial = std::nullopt;
};

// Where the live values of a publication come from.
enum class LiveSource { kUnchanged, kVerdict, kParseAgain, kDefaults };

// Readers get these records from now on.
struct Publish {
  MirrorSnapshot records;
  VersionInfo info;  // The shell adds the live values.
  LiveSource lives = LiveSource::kUnchanged;
};

// Call the callbacks of the live values that have changed, and then the mirror's own.
struct Notify {
  bool content_changed = false;
  MirrorSnapshot before = {};
  MirrorSnapshot after = {};
};

struct ShowRejection {
  uint64_t revision = 0;  // Zero ends the rejection.
  Hold hold = {};
  bool is_new = false;  // The observer has not heard of this revision.
};
struct ShowHeldBack {
  RefusedSet set;
};
struct ShowForgotten {};

// Record the rollout on disk, and remember the live values that the change would replace.
struct BeginTrial {
  std::shared_ptr<const ProposedChange> change;
  uint64_t mirror_id = 0;
};
// Tell the observer that the change is being served.
struct ShowTrial {
  uint64_t rollout = 0;
};
// Tell the observer, and remove the record.
struct EndTrial {
  uint64_t rollout = 0;
  absl::Status why = {};
};

// Ask the member for bookmarks until the head is at this revision.
struct Hurry {
  uint64_t revision = 0;
};

// These three are on disk before the next effect begins.
struct RecordProbation {
  Trial trial = {};
};
struct RecordDecision {
  Decision decision;
};
struct AppendToJournal {
  JournalChange change;
};

// These are handed to the disk's thread.
struct RecordClaim {
  GenerationInfo info;
};
struct MarkCacheGood {
  uint64_t revision = 0;
};
struct ForgetCrashes {};
struct RemoveCache {};

}  // namespace effect

using Effect =
    std::variant<effect::Validate, effect::Publish, effect::Notify, effect::ShowRejection,
                 effect::ShowHeldBack, effect::ShowForgotten, effect::ShowTrial, effect::Hurry,
                 effect::RecordProbation, effect::RecordDecision, effect::BeginTrial,
                 effect::EndTrial, effect::AppendToJournal, effect::RecordClaim,
                 effect::MarkCacheGood, effect::ForgetCrashes, effect::RemoveCache>;

}  // namespace holdfast::internal
