#include "agent/store/permission_cache.h"

#include <algorithm>
#include <string_view>

#include "wire/etcd/etcd_errors.h"

namespace holdfast::agent {
namespace {

// The results of two healthy members differ in their age by about this much.
constexpr absl::Duration kAgeTolerance = absl::Milliseconds(250);

bool IsBeyond(uint64_t limit_ms, absl::Duration age) {
  return limit_ms != 0 && absl::ToDoubleMilliseconds(age) > static_cast<double>(limit_ms);
}

bool Covers(const v1::Readable& readable, absl::Duration age, const KeySpan& keys) {
  std::string_view reach = keys.begin;
  for (const v1::Readable::Interval& interval : readable.intervals()) {
    if (interval.begin() > reach) return false;
    if (IsBeyond(interval.max_age_ms(), age)) continue;
    if (interval.end().empty()) return true;
    reach = std::max<std::string_view>(reach, interval.end());
    if (reach > keys.begin && !keys.open() && reach >= keys.end) return true;
  }
  return false;
}

absl::Duration ProvenAge(const internal::Claim& claim, const base::ClockSample& now) {
  if (claim.proof != Proof::kProven) return absl::InfiniteDuration();
  return claim.extra + base::Elapsed(claim.at, now);
}

// Returns true if `result` includes every change that the store had made when `earlier` arrived.
bool IsProvenLater(const Said& said, const Said& earlier) {
  return said.claim.proof == Proof::kProven &&
         absl::Nanoseconds(said.claim.at.boot_ns - earlier.arrival.boot_ns) > said.claim.extra;
}

// Returns true if `result` should replace `known`. A lagging or partitioned member must not bring
// back a permission that another member has reported as revoked.
bool Supersedes(const Said& said, const Said& known) {
  if (!said.refusal.ok() || IsProvenLater(said, known)) return true;
  if (!known.refusal.ok()) return false;
  if (said.version() != 0 && known.version() != 0) return said.version() >= known.version();
  return ProvenAge(said.claim, said.arrival) <=
         ProvenAge(known.claim, said.arrival) + kAgeTolerance;
}

}  // namespace

absl::Status MayRead(const v1::WhoAmIResponse& rights, absl::Duration age, const KeySpan& keys) {
  if (!rights.auth_enabled()) return absl::OkStatus();
  if (!rights.has_readable()) {
    return absl::FailedPreconditionError(
        "holdfast: this listener checks reads by token, which needs members of release 0.10.0 or "
        "later");
  }
  const bool young = !IsBeyond(rights.max_age_ms(), age);
  if (young && Covers(rights.readable(), age, keys)) return absl::OkStatus();
  if (young && !Covers(rights.readable(), absl::ZeroDuration(), keys)) {
    return server::ErrPermissionDenied();
  }
  return server::ErrRightsTooOld(
      "this agent's copy of the caller's permissions is older than the limit of the user or its "
      "role");
}

Era RightsTable::NoteStore(uint64_t incarnation, const Said& said) {
  Era era = EraOf(incarnation);
  if (said.version() == 0) return era;
  if (const auto known = stores_.find(era); known != stores_.end()) {
    Said& state = known->second;
    if (said.version() == state.version()) {
      if (ProvenAge(said.claim, said.arrival) < ProvenAge(state.claim, said.arrival)) {
        state.claim = said.claim;
      }
      return era;
    }
    if (said.version() < state.version()) {
      if (!IsProvenLater(said, state)) return era;  // That member lags.
      ++era.rollbacks;
    }
  }
  Said& state = stores_[era] = {.claim = said.claim, .arrival = said.arrival};
  state.rights.set_auth_version(said.version());
  changed_(nullptr, era, &state);
  return era;
}

void RightsTable::NoteReader(const std::string& digest, const Era& era, Said said) {
  const Reader* const reader = Find(digest);
  // Invalid tokens, which any caller can make up, must not evict those of real callers.
  if (reader == nullptr && !said.refusal.ok()) return;
  said.rights.clear_header();
  if (said.rights.has_readable()) {
    auto& intervals = *said.rights.mutable_readable()->mutable_intervals();
    std::stable_sort(intervals.pointer_begin(), intervals.pointer_end(),
                     [](const auto* a, const auto* b) { return a->begin() < b->begin(); });
  }
  bool news = true;
  if (reader != nullptr && reader->answers.contains(era)) {
    const Said& known = reader->answers.at(era);
    if (!Supersedes(said, known)) return;
    news = said.refusal != known.refusal ||
           said.rights.SerializeAsString() != known.rights.SerializeAsString();
  }
  const Reader& updated = RestoreReader(digest, era, std::move(said));
  if (news) changed_(&updated, era, &updated.answers.at(era));
}

void RightsTable::RestoreStore(const Era& era, Said said) { stores_[era] = std::move(said); }

Reader& RightsTable::RestoreReader(const std::string& digest, const Era& era, Said said) {
  Reader* reader = Find(digest);
  if (reader == nullptr) {
    if (readers_.size() == kReadersMax) {
      const Reader oldest = readers_.back();
      for (const auto& [its_era, answer] : oldest.answers) Forget(oldest.digest, its_era);
    }
    reader = &readers_.emplace_front(Reader{.digest = digest});
    by_digest_[digest] = readers_.begin();
  }
  if (reader->answers.size() == kErasPerReaderMax && !reader->answers.contains(era)) {
    const auto arrival = [](const auto& answer) { return answer.second.arrival.boot_ns; };
    Forget(digest, Era(std::ranges::min_element(reader->answers, {}, arrival)->first));
  }
  reader->answers[era] = std::move(said);
  return *reader;
}

void RightsTable::Forget(const std::string& digest, const Era& era) {
  const auto found = by_digest_.find(digest);
  if (found == by_digest_.end() || found->second->answers.erase(era) == 0) return;
  changed_(&*found->second, era, nullptr);
  if (!found->second->answers.empty()) return;
  readers_.erase(found->second);
  by_digest_.erase(found);
}

Era RightsTable::EraOf(uint64_t incarnation) const {
  Era newest = {incarnation};
  while (stores_.contains({incarnation, newest.rollbacks + 1})) ++newest.rollbacks;
  return newest;
}

const Said* RightsTable::StateOf(const Era& era) const {
  const auto found = stores_.find(era);
  return found == stores_.end() ? nullptr : &found->second;
}

Reader* RightsTable::Find(const std::string& digest) {
  const auto found = by_digest_.find(digest);
  return found == by_digest_.end() ? nullptr : &*found->second;
}

Reader* RightsTable::Use(const std::string& digest) {
  const auto found = by_digest_.find(digest);
  if (found == by_digest_.end()) return nullptr;
  readers_.splice(readers_.begin(), readers_, found->second);
  return &readers_.front();
}

absl::Status RightsTable::Judge(const Era& era, const Said& said, const KeySpan& keys,
                                const base::ClockSample& now) const {
  if (!said.refusal.ok()) return said.refusal;
  absl::Duration age = ProvenAge(said.claim, now);
  const Said* const state = StateOf(era);
  if (state != nullptr && state->version() == said.version()) {
    age = std::min(age, ProvenAge(state->claim, now));
  }
  return MayRead(said.rights, age, keys);
}

}  // namespace holdfast::agent
