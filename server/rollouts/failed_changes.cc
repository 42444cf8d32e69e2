#include "server/rollouts/failed_changes.h"

#include <algorithm>
#include <numeric>
#include <set>
#include <vector>

#include "protocol/record_digest.h"

namespace holdfast::server {
namespace {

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

void RememberFailure(const ChangeSet& changes, v1::Rollout* record, ChangeFault fault) {
  if (changes.empty() || fault == ChangeFault::kNone) return;
  const bool is_suspicion = fault == ChangeFault::kSuspected;
  if (record->failures_size() >= kFailedChangesMax)
    record->mutable_failures()->erase(record->failures().begin());
  const std::set<uint64_t> digests = DigestsOf(changes);
  for (v1::Rollout::Failure& earlier : *record->mutable_failures()) {
    if (is_suspicion && !earlier.is_suspicion()) continue;
    const std::vector<uint64_t> common = CommonTo(earlier, digests);
    if (!common.empty()) earlier.mutable_digests()->Assign(common.begin(), common.end());
  }
  v1::Rollout::Failure* const failure = record->add_failures();
  failure->set_rollout(record->id());
  failure->set_is_suspicion(is_suspicion);
  if (digests.size() <= kFailedKeysMax) {
    failure->mutable_digests()->Add(digests.begin(), digests.end());
  } else {
    failure->add_digests(SumOf(digests));
  }
}

int64_t FindFailure(const ChangeSet& changes, const v1::Rollout& record, ChangeFault fault) {
  if (record.failures().empty() || record.accept()) return 0;
  const std::set<uint64_t> digests = DigestsWithSumOf(changes);
  for (const v1::Rollout::Failure& failure : record.failures()) {
    if (failure.is_suspicion() != (fault == ChangeFault::kSuspected)) continue;
    if (std::ranges::all_of(failure.digests(), [&](uint64_t one) { return digests.contains(one); }))
      return failure.rollout();
  }
  return 0;
}

void ForgetFailuresOf(const ChangeSet& changes, v1::Rollout* record) {
  const std::set<uint64_t> digests = DigestsWithSumOf(changes);
  auto& failures = *record->mutable_failures();
  const auto end = std::remove_if(failures.begin(), failures.end(), [&](const auto& failure) {
    return !CommonTo(failure, digests).empty();
  });
  failures.erase(end != failures.end() ? end : failures.begin(), failures.end());
}

}  // namespace holdfast::server
