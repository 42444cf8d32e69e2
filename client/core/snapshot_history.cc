#include "client/core/snapshot_history.h"

#include <algorithm>
#include <iterator>
#include <limits>
#include <utility>

#include "holdfast/policy.h"
#include "protocol/record_digest.h"

namespace holdfast::internal {
namespace {

// Returns the content digest of the key without a value. It is stored on disk, so it must never
// change.
uint64_t HashOf(std::string_view key) { return protocol::DigestOfContent(key, "").low; }

SnapshotSummary SummarizeSnapshot(const MirrorSnapshot& set) {
  SnapshotSummary summary{.keys = set.size(), .bytes = set.bytes()};
  std::vector<uint64_t>& heap = summary.sample;  // A max-heap.
  set.Scan("", [&heap](const EntryView& entry) {
    const uint64_t hash = HashOf(entry.key);
    if (heap.size() == kKeySampleMax) {
      if (hash >= heap.front()) return true;
      std::pop_heap(heap.begin(), heap.end());
      heap.pop_back();
    }
    heap.push_back(hash);
    std::push_heap(heap.begin(), heap.end());
    return true;
  });
  std::sort_heap(heap.begin(), heap.end());
  return summary;
}

// Returns the hash up to which the sample includes every key of its snapshot.
uint64_t CompleteUpTo(const SnapshotSummary& set) {
  return set.keys > set.sample.size() ? set.sample.back() : std::numeric_limits<uint64_t>::max();
}

}  // namespace

void SnapshotHistory::Remember(absl::Duration now, const MirrorSnapshot& set, bool trusted) {
  DropExpired(now);
  // An empty snapshot is never the target of a revert: emptying a prefix needs an approval.
  if (set.size() == 0) return;
  if (set.size() > kKeySampleMax && now < next_summary_at_ && !remembered_.empty()) {
    Remembered& last = remembered_.back();
    if (AlikeInSize(last.set, set.size(), set.bytes()) && last.set.trusted >= trusted) {
      last.until = now;
      return;
    }
  }
  next_summary_at_ = now + kSummarizeEvery;
  SnapshotSummary summary = SummarizeSnapshot(set);
  summary.trusted = trusted || remembered_.empty();
  const auto alike =
      std::find_if(remembered_.begin(), remembered_.end(), [&](const Remembered& remembered) {
        return AlikeInSize(remembered.set, summary.keys, summary.bytes) &&
               AlikeInKeys(remembered.set, summary, {});
      });
  if (alike != remembered_.end()) {
    if (alike->set.trusted >= summary.trusted) summary = std::move(alike->set);
    remembered_.erase(alike);
  } else if (remembered_.size() == kSummariesMax) {
    remembered_.erase(remembered_.begin());
  }
  remembered_.push_back({std::move(summary), now});
}

size_t SnapshotHistory::GrowthBaseline(absl::Duration now) const {
  size_t most = 0;
  for (const Remembered& remembered : remembered_) {
    if (now - remembered.until > kSummaryRetention) continue;
    const double share = remembered.set.trusted ? 1 : std::min(1.0, kRevertGrowth / growth_);
    most = std::max(most, static_cast<size_t>(share * static_cast<double>(remembered.set.bytes)));
  }
  return most;
}

bool SnapshotHistory::MatchesRecentKeys(absl::Duration now, const MirrorSnapshot& set,
                                        const Keys& ignored) const {
  if (set.size() == 0 || remembered_.empty()) return false;
  const SnapshotSummary summary = SummarizeSnapshot(set);
  std::vector<uint64_t> hashes;
  for (const std::string& key : ignored) hashes.push_back(HashOf(key));
  std::sort(hashes.begin(), hashes.end());
  return std::any_of(remembered_.begin(), remembered_.end(), [&](const Remembered& remembered) {
    return now - remembered.until <= kSummaryRetention &&
           AlikeInKeys(remembered.set, summary, hashes);
  });
}

std::vector<SnapshotSummary> SnapshotHistory::Summaries(absl::Duration now) const {
  std::vector<SnapshotSummary> summaries;
  for (const Remembered& remembered : remembered_) {
    summaries.push_back(remembered.set);
    summaries.back().ago = now - remembered.until;
  }
  return summaries;
}

void SnapshotHistory::Restore(absl::Duration now, std::vector<SnapshotSummary> summaries) {
  remembered_.clear();
  for (SnapshotSummary& set : summaries) {
    const absl::Duration until = now - set.ago;
    remembered_.push_back({std::move(set), until});
  }
  std::sort(remembered_.begin(), remembered_.end(),
            [](const Remembered& a, const Remembered& b) { return a.until < b.until; });
  DropExpired(now);
}

void SnapshotHistory::DropExpired(absl::Duration now) {
  std::erase_if(remembered_, [now](const Remembered& remembered) {
    return now - remembered.until > kSummaryRetention;
  });
}

bool SnapshotHistory::AlikeInSize(const SnapshotSummary& a, size_t keys, size_t bytes) const {
  const auto [fewer, more] = std::minmax(a.keys, keys);
  const auto [smaller, larger] = std::minmax(a.bytes, bytes);
  return static_cast<double>(more - fewer) <= deletions_ * static_cast<double>(more) &&
         (larger <= Policy::kGrowthGuardFloor ||
          static_cast<double>(larger) <= growth_ * static_cast<double>(smaller));
}

bool SnapshotHistory::AlikeInKeys(const SnapshotSummary& a, const SnapshotSummary& b,
                                  const std::vector<uint64_t>& ignored) const {
  const uint64_t complete = std::min(CompleteUpTo(a), CompleteUpTo(b));
  const auto counted = [&](const SnapshotSummary& set) {
    std::vector<uint64_t> hashes;
    for (const uint64_t hash : set.sample) {
      if (hash > complete) break;
      if (!std::binary_search(ignored.begin(), ignored.end(), hash)) hashes.push_back(hash);
    }
    return hashes;
  };
  const std::vector<uint64_t> in_a = counted(a), in_b = counted(b);
  std::vector<uint64_t> common;
  std::set_intersection(in_a.begin(), in_a.end(), in_b.begin(), in_b.end(),
                        std::back_inserter(common));
  const auto most = static_cast<double>(std::max(in_a.size(), in_b.size()));
  return most > 0 && most - static_cast<double>(common.size()) <= deletions_ * most;
}

}  // namespace holdfast::internal
