#include "tests/simulation/guard_model.h"

#include <algorithm>
#include <span>

namespace holdfast::simulation {
namespace {

constexpr size_t kGuardedKeysMin = 10;
constexpr double kGrowthFromUnprovenMax = 1.25;
constexpr double kAnyGrowth = 1e9;
constexpr size_t kGuardedBytesMin = 4096;
// A mirror remembers more snapshots than this if they differ enough from each other.
constexpr size_t kSnapshotsRemembered = 3;

constexpr GuardVerdict kUndecidedVerdict = {.may_pass = true, .must_pass = false};

bool KeepsKeys(const GuardModel& model, const Values& before, const Values& after) {
  const auto deleted = std::ranges::count_if(
      before, [&](const auto& entry) { return !after.contains(entry.first); });
  return static_cast<double>(deleted) <=
         model.deleted_share_max * static_cast<double>(before.size());
}

GuardVerdict Compare(const GuardModel& model, const Values& before, const Values& after) {
  const auto bytes = [&](const Values& values) {
    return static_cast<double>(model.BytesOf(values));
  };
  double limit = std::max({double{kGuardedBytesMin}, model.growth_max * bytes(before),
                           model.growth_max * bytes(model.served.back().values)});
  bool keeps_keys = KeepsKeys(model, before, after);
  bool must_pass = keeps_keys && bytes(after) <= limit;
  keeps_keys = keeps_keys || (before.size() < kGuardedKeysMin && !after.empty());
  for (size_t i = 0; i < model.served.size(); ++i) {
    const ServedSnapshot& earlier = model.served[i];
    limit = std::max(limit,
                     (earlier.may_be_past_probation ? model.growth_max : kGrowthFromUnprovenMax) *
                         bytes(earlier.values));
    keeps_keys = keeps_keys || (KeepsKeys(model, earlier.values, after) &&
                                KeepsKeys(model, after, earlier.values));
    const bool is_recent = i + kSnapshotsRemembered >= model.served.size();
    must_pass =
        must_pass || (is_recent && !after.empty() && earlier.values == after &&
                      std::ranges::all_of(model.served, &ServedSnapshot::may_be_past_probation));
  }
  return {.may_pass = keeps_keys && bytes(after) <= limit, .must_pass = must_pass};
}

// Adds the changes that an approval covers to `approved`. `since` is 0 if `values` is from another
// store.
void AddApproved(const Timeline& timeline, const std::string& prefix, const Approval& approval,
                 int64_t since, std::map<std::string, Version>& approved, const Values& values) {
  Values keys = timeline.ValuesAt(prefix, approval.last);
  keys.insert(values.begin(), values.end());
  for (const auto& [key, version] : approved) keys.try_emplace(key);
  for (const auto& [key, unused] : keys) {
    if (!key.starts_with(approval.prefix)) continue;
    const Version* const found = timeline.Find(key, approval.last);
    const Version version = found != nullptr ? *found : Version();
    const bool is_covered =
        version.revision >= approval.first && (since == 0 || version.revision > since);
    if (is_covered && version.revision >= approved[key].revision) approved[key] = version;
  }
}

// Evaluates an update with those of the first `count` approvals that follow revision `since`. An
// approval that arrives after a full sync covers all that the sync has delivered, up to `synced`.
GuardVerdict EvaluateWithApprovals(const GuardModel& model, const Timeline& timeline, int64_t since,
                                   int64_t synced, int64_t revision, size_t count) {
  Values base = model.served.back().values;
  std::map<std::string, Version> approved;
  for (Approval approval : std::span(model.approvals).first(count)) {
    if (approval.first > since && approval.first <= synced) return kUndecidedVerdict;
    if (!approval.is_received && approval.last >= since)
      approval.last = std::max(approval.last, synced);
    approval.last = std::min(approval.last, revision);
    if (approval.last <= since) continue;
    if (!timeline.Knows(approval.last)) return kUndecidedVerdict;
    AddApproved(timeline, model.prefix, approval, since, approved, base);
  }
  for (const auto& [key, version] : approved) {
    base.erase(key);
    if (version.value.has_value()) base[key] = *version.value;
  }
  return Compare(model, base, timeline.ValuesAt(model.prefix, revision));
}

// Returns `from`, and the revision of each later change of the prefix up to `to`.
std::vector<int64_t> RevisionsFrom(const Timeline& timeline, const std::string& prefix,
                                   int64_t from, int64_t to) {
  std::vector<int64_t> revisions = {from};
  for (const Version* change = timeline.NextChange(prefix, from);
       change != nullptr && change->revision <= to;
       change = timeline.NextChange(prefix, change->revision)) {
    revisions.push_back(change->revision);
  }
  return revisions;
}

}  // namespace

size_t GuardModel::BytesOf(const Values& values) const {
  size_t bytes = 0;
  for (const auto& [key, value] : values) bytes += key.size() + sizes.at(value);
  return bytes;
}

GuardVerdict GuardModel::Evaluate(const Timeline& timeline, int64_t revision,
                                  int64_t loaded) const {
  GuardVerdict verdict = EvaluateAsOne(timeline, revision, loaded);
  const int64_t from = served.back().revision;
  if (verdict.may_pass || !timeline.Knows(from)) return verdict;
  // A full sync hides the single changes. Its growth may then pass, but its deletions count as one.
  GuardModel ignores_growth = *this;
  ignores_growth.growth_max = kAnyGrowth;
  for (const int64_t synced : RevisionsFrom(timeline, prefix, from, std::min(loaded, revision))) {
    if (synced != from && !timeline.ValuesAt(prefix, revision).empty() &&
        (ignores_growth.EvaluateAsOne(timeline, synced, loaded).may_pass ||
         ignores_growth.EvaluateAsOne(timeline, revision, loaded).may_pass))
      return kUndecidedVerdict;
  }
  // The update may pass if a mirror that was never away could have arrived there.
  std::vector<GuardModel> mirrors = {*this};
  for (const int64_t step : RevisionsFrom(timeline, prefix, from, revision)) {
    const auto passing = std::ranges::find_if(
        mirrors.rbegin(), mirrors.rend(),
        [&](const GuardModel& one) { return one.EvaluateAsOne(timeline, step, loaded).may_pass; });
    verdict.may_pass = passing != mirrors.rend();
    if (!verdict.may_pass) continue;
    GuardModel next = *passing;
    next.served.push_back({timeline.ValuesAt(prefix, step), step});
    mirrors.push_back(std::move(next));
  }
  return verdict;
}

GuardVerdict GuardModel::EvaluateAsOne(const Timeline& timeline, int64_t revision,
                                       int64_t loaded) const {
  const ServedSnapshot& before = served.back();
  const GuardVerdict unapproved =
      Compare(*this, before.values, timeline.ValuesAt(prefix, revision));
  if (before.values.empty() || unapproved.must_pass) return {.may_pass = true, .must_pass = true};
  const auto shows_served = [&](int64_t at) {
    return timeline.Knows(at) && timeline.ValuesAt(prefix, at) == before.values;
  };
  const int64_t first = shows_served(before.revision) ? before.revision : 0;
  GuardVerdict verdict = {.may_pass = unapproved.may_pass, .must_pass = true};
  // The mirror may have advanced unnoticed to a revision with the same values, and the revision of
  // its full sync is unknown too. So this tries all combinations.
  for (const int64_t since : RevisionsFrom(timeline, prefix, first, revision)) {
    if (since != first && !shows_served(since)) continue;
    for (const int64_t synced :
         RevisionsFrom(timeline, prefix, since, std::min(loaded, revision))) {
      size_t count = approvals.size();
      const GuardVerdict one =
          EvaluateWithApprovals(*this, timeline, since, synced, revision, count);
      verdict = {verdict.may_pass || one.may_pass, verdict.must_pass && one.must_pass};
      // The mirror polls for approvals, so it may lack the newest ones. That can let an update
      // pass, if they approve the removal of what an earlier one has let it add.
      while (!verdict.may_pass && count > 0 && !approvals[--count].is_received) {
        verdict.may_pass =
            EvaluateWithApprovals(*this, timeline, since, synced, revision, count).may_pass;
      }
    }
  }
  return verdict;
}

}  // namespace holdfast::simulation
