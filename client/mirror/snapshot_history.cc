#include "client/mirror/snapshot_history.h"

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

HeldSet OutlineOf(const MirrorSnapshot& set) {
  HeldSet outline{.keys = set.size(), .bytes = set.bytes()};
  std::vector<uint64_t>& heap = outline.sample;  // A max-heap.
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
  return outline;
}

// Returns the hash up to which the sample includes every key of its snapshot.
uint64_t CompleteUpTo(const HeldSet& set) {
  return set.keys > set.sample.size() ? set.sample.back() : std::numeric_limits<uint64_t>::max();
}

}  // namespace

void HeldBefore::Remember(absl::Duration now, const MirrorSnapshot& set, bool stood) {
  Forget(now);
  // An empty snapshot is never the target of a revert: emptying a prefix needs an approval.
  if (set.size() == 0) return;
  if (set.size() > kKeySampleMax && now < next_outline_ && !known_.empty()) {
    Known& last = known_.back();
    if (AlikeInSize(last.set, set.size(), set.bytes()) && last.set.stood >= stood) {
      last.until = now;
      return;
    }
  }
  next_outline_ = now + kOutlineEvery;
  HeldSet outline = OutlineOf(set);
  outline.stood = stood || known_.empty();
  const auto alike = std::find_if(known_.begin(), known_.end(), [&](const Known& known) {
    return AlikeInSize(known.set, outline.keys, outline.bytes) &&
           AlikeInKeys(known.set, outline, {});
  });
  if (alike != known_.end()) {
    if (alike->set.stood >= outline.stood) outline = std::move(alike->set);
    known_.erase(alike);
  } else if (known_.size() == kHeldBeforeMax) {
    known_.erase(known_.begin());
  }
  known_.push_back({std::move(outline), now});
}

size_t HeldBefore::MeasureOfGrowth(absl::Duration now) const {
  size_t most = 0;
  for (const Known& known : known_) {
    if (now - known.until > kHeldBeforeFor) continue;
    const double share = known.set.stood ? 1 : std::min(1.0, kRepairGrowth / growth_);
    most = std::max(most, static_cast<size_t>(share * static_cast<double>(known.set.bytes)));
  }
  return most;
}

bool HeldBefore::HadKeysOf(absl::Duration now, const MirrorSnapshot& set,
                           const Keys& ignored) const {
  if (set.size() == 0 || known_.empty()) return false;
  const HeldSet outline = OutlineOf(set);
  std::vector<uint64_t> hashes;
  for (const std::string& key : ignored) hashes.push_back(HashOf(key));
  std::sort(hashes.begin(), hashes.end());
  return std::any_of(known_.begin(), known_.end(), [&](const Known& known) {
    return now - known.until <= kHeldBeforeFor && AlikeInKeys(known.set, outline, hashes);
  });
}

std::vector<HeldSet> HeldBefore::Sets(absl::Duration now) const {
  std::vector<HeldSet> sets;
  for (const Known& known : known_) {
    sets.push_back(known.set);
    sets.back().ago = now - known.until;
  }
  return sets;
}

void HeldBefore::Restore(absl::Duration now, std::vector<HeldSet> sets) {
  known_.clear();
  for (HeldSet& set : sets) {
    const absl::Duration until = now - set.ago;
    known_.push_back({std::move(set), until});
  }
  std::sort(known_.begin(), known_.end(),
            [](const Known& a, const Known& b) { return a.until < b.until; });
  Forget(now);
}

void HeldBefore::Forget(absl::Duration now) {
  std::erase_if(known_, [now](const Known& known) { return now - known.until > kHeldBeforeFor; });
}

bool HeldBefore::AlikeInSize(const HeldSet& a, size_t keys, size_t bytes) const {
  const auto [fewer, more] = std::minmax(a.keys, keys);
  const auto [smaller, larger] = std::minmax(a.bytes, bytes);
  return static_cast<double>(more - fewer) <= deletions_ * static_cast<double>(more) &&
         (larger <= Policy::kGrowthGuardFloor ||
          static_cast<double>(larger) <= growth_ * static_cast<double>(smaller));
}

bool HeldBefore::AlikeInKeys(const HeldSet& a, const HeldSet& b,
                             const std::vector<uint64_t>& ignored) const {
  const uint64_t complete = std::min(CompleteUpTo(a), CompleteUpTo(b));
  const auto counted = [&](const HeldSet& set) {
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
