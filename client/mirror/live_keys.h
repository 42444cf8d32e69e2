// Keys of one mirror that are kept parsed, and what readers see of them.
//
// A value is published with the records that it was parsed from, so that it and its age belong
// together, however fast either changes. Threads: the engine's; Published and LiveValues: any.
#pragma once

#include <algorithm>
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
#include "holdfast/snapshot.h"
#include "protocol/record_digest.h"

namespace holdfast::internal {

struct LiveSlot {
  LiveSlot(std::string_view k, ParseAny p, AnyValue first, protocol::RecordDigest c)
      : key(k), parse(std::move(p)), content(c), latest(first), value(std::move(first)) {}
  const std::string key;
  const ParseAny parse;
  protocol::RecordDigest content;  // of what is parsed; the engine's
  AnyValue latest;                 // the engine's
  // The two above, from before the last trial that has named the key; the engine's.
  protocol::RecordDigest content_before_trial;
  AnyValue before_trial;  // null: there was no such trial
  // False: a default that stands in for the store's value, which is not parsed yet.
  bool of_store = true;
  Published value;
  AnyValue default_value;                                   // of FailOpenAfter; may be null
  std::vector<absl::AnyInvocable<void(AnyValue)>> changed;  // the engine's
};

struct LiveValues {
  std::vector<std::pair<const void*, AnyValue>> values;  // by slot, ascending

  // Null: the record is not parsed yet.
  AnyValue Of(const void* slot) const {
    const auto at = std::lower_bound(
        values.begin(), values.end(), slot,
        [](const auto& value, const void* s) { return std::less<>()(value.first, s); });
    return at != values.end() && at->first == slot ? at->second : nullptr;
  }
};

class LiveKeys {
 public:
  // `records` have other content of one of them than is parsed.
  bool ChangedIn(const MirrorSnapshot& records) const;
  bool empty() const { return slots_.empty(); }
  void ForEachKey(absl::FunctionRef<void(std::string_view key)> visit) const {
    for (const auto& live : slots_) visit(live->key);
  }
  // For the judge, which knows them by their place: none may go until its verdict is there.
  std::vector<ParsedKey> ToParse();
  bool CameSince() const { return slots_.size() != judged_; }  // after ToParse

  // False: it is parsed from what is served no longer, and has no default to stand in.
  // `judging`: the judge is at work.
  bool Add(const std::shared_ptr<LiveSlot>& live, const MirrorSnapshot& served, bool judging);
  // The judge's verdict on what is `served` now. Returned: whose users are to be told.
  std::vector<std::shared_ptr<LiveSlot>> Take(const std::vector<Verdict::Parsed>& parsed,
                                              const MirrorSnapshot& served);
  // The store's values are gone from `served`: who has a default has that. Returned: as Take.
  std::vector<std::shared_ptr<LiveSlot>> Forget(const MirrorSnapshot& served);
  void RememberBeforeTrial(absl::FunctionRef<bool(std::string_view key)> is_named);
  // The remembered values that fit `served` again, also those of keys that it does not have.
  std::vector<Verdict::Parsed> BeforeTrial(const MirrorSnapshot& served);
  // As of the last Add or Take; null: there are none.
  const std::shared_ptr<const LiveValues>& values() const { return values_; }

 private:
  void Show(const MirrorSnapshot& served);

  std::vector<std::shared_ptr<LiveSlot>> slots_;
  std::shared_ptr<const LiveValues> values_;
  bool of_store_ = true;  // none is a default's
  size_t judged_ = 0;
};

}  // namespace holdfast::internal
