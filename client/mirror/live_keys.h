// The live values of one mirror, which is a client's in-memory copy of a prefix. A live value is a
// key that the mirror keeps parsed with a parser from the service, so that readers get the parsed
// object. AnyValue is a shared pointer to such an object, of any type.
//
// A parsed value is published together with the records that it came from, so the value and its age
// always match, however fast either changes. Published and LiveValues are thread-safe. Everything
// else belongs to the mirror's scheduler thread.
#pragma once

#include <algorithm>
#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/functional/function_ref.h"
#include "client/mirror/judge.h"
#include "client/mirror/published.h"
#include "holdfast/freshness.h"
#include "holdfast/snapshot.h"
#include "protocol/record_digest.h"

namespace holdfast::internal {

// The state of one live value.
struct LiveSlot {
  // `k` is the key and `p` its parser. `first` is the initial value, and `c` is the digest of the
  // record that it was parsed from.
  LiveSlot(std::string_view k, ParseAny p, AnyValue first, protocol::RecordDigest c)
      : key(k), parse(std::move(p)), content(c), latest(first), value(std::move(first)) {}
  const std::string key;
  const ParseAny parse;
  protocol::RecordDigest content;  // The digest of the parsed record. Scheduler thread only.
  AnyValue latest;                 // Scheduler thread only.
  // The two fields above as they were before the last trial of this key, in which the mirror served
  // a staged rollout's uncommitted change. Scheduler thread only.
  protocol::RecordDigest content_before_trial;
  AnyValue before_trial;  // Null if there was no such trial.
  // False while a default stands in for the store's value, which is not parsed yet.
  bool is_from_store = true;
  Published value;                     // The same value as `latest`, for readers on any thread.
  std::atomic<bool> was_read = false;  // Since the last trial was published.
  // The value that a Policy::FailOpenAfter serves once the data is too old. May be null.
  AnyValue default_value;
  // The default that it was opened with, if any. It is null under a fail-closed policy, where the
  // deletion of the key may be a revocation.
  AnyValue own_default;
  // The first value, if that stands in for a missing or invalid one, and where it comes from.
  AnyValue stand_in;
  Source stand_in_source = Source::kDisk;
  // Change callbacks. Scheduler thread only.
  std::vector<absl::AnyInvocable<void(AnyValue)>> changed;
};

// A live value whose key does not exist.
struct MissingLiveKey {
  // What follows from that, from the least to the most serious.
  enum class Outcome { kNone, kUsesDefault, kKeepsValue, kCannotRestart };
  Outcome outcome = Outcome::kNone;
  std::string key;
};

// The parsed values that are published with one version of the records.
struct LiveValues {
  std::vector<std::pair<const void*, AnyValue>> values;  // Sorted by the address of the slot.

  // Returns the value of a slot, or null if its record is not parsed yet. `slot` is the address of
  // a LiveSlot.
  AnyValue Of(const void* slot) const {
    const auto at = std::lower_bound(
        values.begin(), values.end(), slot,
        [](const auto& value, const void* s) { return std::less<>()(value.first, s); });
    return at != values.end() && at->first == slot ? at->second : nullptr;
  }
};

// Holds all slots of a mirror, and keeps them in step with the served records.
class LiveKeys {
 public:
  // Returns true if `records` has content for a live key that differs from the parsed content. A
  // key that `records` does not have counts as unchanged.
  bool ChangedIn(const MirrorSnapshot& records) const;

  void ForEach(absl::FunctionRef<void(LiveSlot&)> visit) const {
    for (const auto& live : slots_) {
      if (live.use_count() > 1) visit(*live);  // Otherwise the service has dropped it.
    }
  }
  // Returns the keys for a validation run, which identifies them by index. No slot may be removed
  // until that run has returned its verdict.
  std::vector<ParsedKey> ToParse();
  // Returns true if a slot was added after the last ToParse.
  bool AddedSinceToParse() const { return slots_.size() != slots_to_parse_; }

  // Adds a slot. Returns false if its value was parsed from a record that has been replaced, and it
  // has no default to use instead. `validating` says that a validation is running. Unless it is
  // true, the slots that nobody else holds are removed.
  bool Add(const std::shared_ptr<LiveSlot>& live, const MirrorSnapshot& served, bool validating);
  // Stores the values that a validation has parsed from `served`. Returns the slots whose callbacks
  // must be called.
  std::vector<std::shared_ptr<LiveSlot>> StoreParsed(const std::vector<Verdict::Parsed>& parsed,
                                                     const MirrorSnapshot& served);
  // Switches the slots that have a default to it, because `served` no longer has the store's
  // values. Returns the slots whose callbacks must be called.
  std::vector<std::shared_ptr<LiveSlot>> UseDefaults(const MirrorSnapshot& served);
  // Call this when a trial begins. It saves the values of the keys that the trial changes, for
  // which `is_named` returns true.
  void RememberBeforeTrial(absl::FunctionRef<bool(std::string_view key)> is_named);
  // Returns the values from before the trial that match `served` again, including those of keys
  // that `served` does not have. Pass them to StoreParsed. All saved values are forgotten.
  std::vector<Verdict::Parsed> TakeValuesBeforeTrial(const MirrorSnapshot& served);
  // Returns the values as of the last Add or StoreParsed, or null if there are none.
  const std::shared_ptr<const LiveValues>& values() const { return values_; }

 private:
  void RebuildValues(const MirrorSnapshot& served);

  std::vector<std::shared_ptr<LiveSlot>> slots_;
  std::shared_ptr<const LiveValues> values_;
  bool all_from_store_ = true;  // True if no slot uses a default.
  size_t slots_to_parse_ = 0;
};

}  // namespace holdfast::internal
