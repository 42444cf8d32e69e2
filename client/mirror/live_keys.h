// The live values of one mirror, which is a client's in-memory copy of a prefix. A live value is a
// key that the mirror keeps parsed with a parser from the service, so that readers get the parsed
// object. AnyValue is a shared pointer to such an object, of any type.
//
// A parsed value is published together with the records that it came from, so the value and its age
// always match, however fast either changes. Published and LiveValues are thread-safe. Everything
// else belongs to the mirror's scheduler thread.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/functional/function_ref.h"
#include "client/mirror/judge.h"
#include "client/mirror/published.h"
#include "client/versions/store_records.h"
#include "holdfast/freshness.h"
#include "holdfast/snapshot.h"
#include "protocol/record_digest.h"

namespace holdfast::internal {

// A value, and the digest of the record that it was parsed from, which is zero for a default.
struct ParsedRecord {
  protocol::RecordDigest content = {};
  AnyValue value = nullptr;
};

// The state of one live value. Readers on other threads use only the atomic fields, `value`, and
// those that are constant once the slot is registered.
struct LiveSlot {
  LiveSlot(std::string_view name, ParseAny parser, const ParsedRecord& first, Source source)
      : key(name),
        parse(std::move(parser)),
        parsed(first),
        kept(first),
        kept_source(source),
        latest(first.value),
        value(first.value) {}
  const std::string key;
  const ParseAny parse;
  // The value that the policy's defaults have for the key. May be null.
  AnyValue default_value;
  // The default that it was opened with, if any. It is null under a fail-closed policy, where the
  // deletion of the key may be a revocation.
  AnyValue own_default;

  ParsedRecord parsed;  // The last record that the parser has accepted.
  // The last valid value of the store itself, and not of an override or a trial. It stands in for a
  // record that is missing or invalid.
  ParsedRecord kept;
  Source kept_source;
  bool awaits_parser = false;  // The served record has not passed the parser.

  AnyValue latest;  // What a read returned when the mirror last published.
  Published value;  // The same value, for readers on any thread.
  // True if time alone can change what a read returns, so that `value` may be outdated.
  std::atomic<bool> depends_on_time = false;
  std::atomic<bool> was_read = false;  // Since the last trial was published.
  std::vector<absl::AnyInvocable<void(AnyValue)>> changed;
  bool has_unreported_change = false;  // `changed` has not been called with `latest`.
};

// A live value whose key does not exist.
struct MissingLiveKey {
  // What follows from that, from the least to the most serious.
  enum class Outcome { kNone, kUsesDefault, kNewMachineCannotStart };
  Outcome outcome = Outcome::kNone;
  std::string key;
};

// The parsed values that are published with one version of the records.
struct LiveValues {
  struct State {
    AnyValue parsed;  // Null if the record is missing, or has not passed the parser.
    AnyValue kept;    // These two are as in LiveSlot.
    Source kept_source = Source::kMirror;
  };
  std::vector<std::pair<const LiveSlot*, State>> states;  // Sorted by the address of the slot.

  // Returns null if the slot was not registered at that time.
  const State* Of(const LiveSlot* slot) const;
};

// Holds all slots of a mirror, and keeps them in step with the served records.
class LiveKeys {
 public:
  // Returns true if `records` has content for a live key that its parser has not seen.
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
  // Stores the values that a validation has parsed.
  void StoreParsed(const std::vector<Verdict::Parsed>& parsed);
  // Returns the values to publish with `served`, or null if there are none.
  const std::shared_ptr<const LiveValues>& Follow(const StoreRecords& served);
  const std::vector<std::shared_ptr<LiveSlot>>& slots() const { return slots_; }

 private:
  std::vector<std::shared_ptr<LiveSlot>> slots_;
  std::shared_ptr<const LiveValues> values_;
  std::optional<protocol::RecordDigest> followed_;  // Of the records that `values_` belongs to.
  size_t slots_to_parse_ = 0;
};

}  // namespace holdfast::internal
