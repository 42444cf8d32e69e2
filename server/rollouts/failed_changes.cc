#include "server/rollouts/failed_changes.h"

#include <algorithm>
#include <numeric>
#include <set>
#include <vector>

#include "protocol/record_digest.h"

namespace holdfast::server {
namespace {

// The pause begins after this many harmful changes in a row, and doubles with each further one.
constexpr int kHarmfulInARowMax = 3;
constexpr absl::Duration kFirstPauseAfterHarm = absl::Minutes(15);
constexpr absl::Duration kPauseAfterHarmMax = absl::Hours(4);

uint64_t KeysDigestOf(const ChangeSet& changes) {
  uint64_t sum = 0;
  for (const auto& [key, value] : changes) sum += protocol::DigestOfContent(key, "").low;
  return sum;
}

ChangeFault FaultOf(const v1::Rollout::Failure& failure) {
  if (failure.is_halt()) return ChangeFault::kHalted;
  return failure.is_suspicion() ? ChangeFault::kSuspected : ChangeFault::kFailed;
}

std::set<uint64_t> DigestsOf(const ChangeSet& changes) {
  std::set<uint64_t> digests;
  for (const auto& [key, value] : changes)
    digests.insert(protocol::DigestOfContent(key, EncodeChangeSetEntry(value)).low);
  return digests;
}

uint64_t SumOf(const std::set<uint64_t>& digests) {
  return std::accumulate(digests.begin(), digests.end(), uint64_t{0});
}

// Returns the digests under which a failure of `changes` may have been recorded.
std::set<uint64_t> DigestsWithSumOf(const ChangeSet& changes) {
  std::set<uint64_t> digests = DigestsOf(changes);
  digests.insert(SumOf(digests));
  return digests;
}

std::vector<uint64_t> CommonTo(const v1::Rollout::Failure& failure,
                               const std::set<uint64_t>& digests) {
  std::vector<uint64_t> common(failure.digests().begin(), failure.digests().end());
  std::erase_if(common, [&](uint64_t one) { return !digests.contains(one); });
  return common;
}

}  // namespace

void RememberFailure(const ChangeSet& changes, v1::Rollout* record, ChangeFault fault,
                     int64_t now_ms) {
  if (changes.empty() || fault == ChangeFault::kNone) return;
  const bool is_halt = fault == ChangeFault::kHalted;
  if (record->failures_size() >= kFailedChangesMax)
    record->mutable_failures()->erase(record->failures().begin());
  const std::set<uint64_t> digests = DigestsOf(changes);
  v1::Rollout::Failure* const failure = record->add_failures();
  failure->set_rollout(record->id());
  failure->set_is_suspicion(fault == ChangeFault::kSuspected);
  failure->set_is_halt(is_halt);
  failure->set_at_ms(now_ms);
  if (!is_halt) failure->set_keys_digest(KeysDigestOf(changes));
  if (digests.size() <= kFailedKeysMax) {
    failure->mutable_digests()->Add(digests.begin(), digests.end());
  } else {
    failure->add_digests(SumOf(digests));
  }
}

int64_t FindFailure(const ChangeSet& changes, const v1::Rollout& record, ChangeFault fault) {
  if (record.failures().empty() || (record.accept() && fault != ChangeFault::kHalted)) return 0;
  const std::set<uint64_t> digests = DigestsWithSumOf(changes);
  for (const v1::Rollout::Failure& failure : record.failures()) {
    if (FaultOf(failure) != fault) continue;
    // It is unknown which key a person has objected to.
    if (failure.is_halt() && !CommonTo(failure, digests).empty()) return failure.rollout();
    if (std::ranges::all_of(failure.digests(), [&](uint64_t one) { return digests.contains(one); }))
      return failure.rollout();
  }
  return 0;
}

void ForgetFailuresOf(const ChangeSet& changes, v1::Rollout* record) {
  ResetPauseAfterHarm(changes, record);
  const std::set<uint64_t> digests = DigestsWithSumOf(changes);
  auto& failures = *record->mutable_failures();
  const auto overlaps = [&](const auto& failure) { return !CommonTo(failure, digests).empty(); };
  const bool has_overlap = std::any_of(failures.begin(), failures.end(), overlaps);
  const auto is_meant = [&](const auto& one) {
    return has_overlap ? overlaps(one) : !one.is_halt();
  };
  failures.erase(std::remove_if(failures.begin(), failures.end(), is_meant), failures.end());
}

void ForgetHaltsOf(const ChangeSet& changes, v1::Rollout* record) {
  const std::set<uint64_t> digests = DigestsWithSumOf(changes);
  auto& failures = *record->mutable_failures();
  const auto is_meant = [&](const auto& one) {
    return one.is_halt() && !CommonTo(one, digests).empty();
  };
  failures.erase(std::remove_if(failures.begin(), failures.end(), is_meant), failures.end());
}

absl::Duration PauseAfterHarm(const ChangeSet& changes, const v1::Rollout& record, int64_t now_ms) {
  const uint64_t keys = KeysDigestOf(changes);
  int harmful = 0;
  absl::Duration pause = kFirstPauseAfterHarm;
  absl::Duration left;
  for (const v1::Rollout::Failure& failure : record.failures()) {
    if (record.accept() || failure.keys_digest() != keys || ++harmful < kHarmfulInARowMax) continue;
    left = pause - absl::AbsDuration(absl::Milliseconds(now_ms - failure.at_ms()));
    pause = std::min(2 * pause, kPauseAfterHarmMax);
  }
  return std::max(left, absl::ZeroDuration());
}

void ResetPauseAfterHarm(const ChangeSet& changes, v1::Rollout* record) {
  const uint64_t keys = KeysDigestOf(changes);
  for (v1::Rollout::Failure& failure : *record->mutable_failures()) {
    if (failure.keys_digest() == keys) failure.clear_keys_digest();
  }
}

}  // namespace holdfast::server
