#include "agent/mirror/prefix_summaries.h"

#include <optional>

namespace holdfast::agent {

// The lock is held during a scan, so that a crowd of callers causes only one.
RecordSummary PrefixSummaries::Of(const std::string& prefix, const internal::StoreRecords& records,
                                  const Position& at) {
  const KeySpan keys = KeySpan::OfPrefix(prefix);
  const std::lock_guard lock(mutex_);
  if (known_.size() == kPrefixesMax && !known_.contains(prefix)) known_.clear();
  Known& known = known_[prefix];
  std::optional<RecordSummary> summary;
  if (known.at.origin == at.origin) {
    summary = known.at.revision == at.revision
                  ? known.summary
                  : hub_.SummaryAt(topic_, keys, known.summary, known.at, at.revision);
  }
  if (!summary.has_value()) {
    RecordSummary& sum = summary.emplace();
    records.ScanFrom(keys.begin, [&](const EntryView& record) {
      if (!keys.Contains(record.key)) return false;
      sum.digest.Add(internal::DigestOfEntry(record));
      ++sum.records;
      sum.bytes += record.key.size() + record.value.size() + record.metadata.size();
      return true;
    });
  }
  known = {at, *summary};
  return *summary;
}

}  // namespace holdfast::agent
