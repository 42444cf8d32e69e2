#include "tests/simulation/timeline.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <iterator>

namespace holdfast::simulation {
namespace {

constexpr size_t kWholeValueBytesMax = 2048;
constexpr size_t kAbbreviatedBytes = 24;
// A restore skips far more revisions than any run writes.
constexpr int64_t kRestoreBumpMin = 100'000;

auto FirstAfter(const std::vector<Version>& versions, int64_t revision) {
  return std::ranges::upper_bound(versions, revision, {}, &Version::revision);
}

}  // namespace

std::string AbbreviateValue(std::string_view value) {
  const bool is_rollout_record = value.starts_with(R"({"id":)");  // The checkers parse those.
  if (value.size() <= kWholeValueBytesMax || is_rollout_record) return std::string(value);
  const std::string_view label = value.substr(0, std::min(value.find('.'), kAbbreviatedBytes));
  return fmt::format("{}[{} bytes, {:x}]", label, value.size(),
                     std::hash<std::string_view>()(value));
}

bool InRange(std::string_view key, std::string_view range) {
  return range.empty() || range.ends_with('/') ? key.starts_with(range) : key == range;
}

std::string Timeline::Add(int64_t revision, const Versions& events) {
  // A restored store raises its revision before a client's first write.
  if (revision - last_ > kRestoreBumpMin && last_ > kRestoreBumpMin) {
    last_ = revision - 1;
    revisions_[last_] = {events.begin()->second.seen_at, 0};
  }
  if (revision > last_ + 1) return fmt::format("revision {} follows {}", revision, last_);
  if (revision <= last_) {
    if (!HasEvents(revision - 1, revision)) return "";
    const bool same = revisions_.at(revision).events == events.size() &&
                      std::ranges::all_of(events, [&](const auto& event) {
                        const Version* const known = Find(event.first, revision);
                        return known != nullptr && known->SameAs(event.second);
                      });
    return same ? "" : fmt::format("revision {} has other events than before", revision);
  }
  std::string problem;
  for (const auto& [key, event] : events) {
    const Version* const before = Find(key, last_);
    const bool existed = before != nullptr && before->value.has_value();
    const bool follows = !event.value.has_value() ? existed
                         : existed
                             ? event.count == before->count + 1 && event.created == before->created
                             : event.count == 1 && event.created == revision;
    if (!follows)
      problem = fmt::format("{} at revision {} does not follow its last version", key, revision);
    keys_[key].push_back(event);
  }
  revisions_[revision] = {events.begin()->second.seen_at, events.size()};
  last_ = revision;
  return problem;
}

void Timeline::Load(int64_t revision, const Versions& all, absl::Duration now) {
  if (revision <= last_) return;
  for (auto& [key, versions] : keys_) {
    if (!versions.back().value.has_value() || all.contains(key)) continue;
    versions.push_back({.revision = revision, .value = {}, .seen_at = now, .loaded = true});
  }
  for (const auto& [key, version] : all) {
    std::vector<Version>& versions = keys_[key];
    if (!versions.empty() && versions.back().revision == version.revision) continue;
    versions.push_back(version);
    versions.back().loaded = true;
  }
  revisions_[revision] = {now, 0};
  last_ = revision;
}

int64_t Timeline::RaisedFrom(int64_t revision) const {
  if (revisions_.empty() || revision <= kRestoreBumpMin) return revision;
  const int64_t first = revisions_.begin()->first;
  return first - revision >= kRestoreBumpMin ? first : revision;
}

bool Timeline::InGap(int64_t revision) const {
  const auto next = revisions_.lower_bound(revision);
  return next != revisions_.end() && !Knows(revision) && next->first - revision < kRestoreBumpMin;
}

bool Timeline::HasGapIn(int64_t from, int64_t to) const {
  return InGap(to) || std::any_of(revisions_.upper_bound(from), revisions_.upper_bound(to),
                                  [](const auto& entry) { return entry.second.events == 0; });
}

bool Timeline::HasEvents(int64_t from, int64_t to) const {
  for (int64_t revision = std::max<int64_t>(from, 1) + 1; revision <= to; ++revision) {
    const auto found = revisions_.find(revision);
    if (found == revisions_.end() || found->second.events == 0) return false;
  }
  return true;
}

int64_t Timeline::RevisionAt(absl::Duration time) const {
  const auto found =
      std::find_if(revisions_.rbegin(), revisions_.rend(),
                   [time](const auto& entry) { return entry.second.seen_at <= time; });
  return found == revisions_.rend() ? 1 : found->first;
}

const std::vector<Version>& Timeline::VersionsOf(const std::string& key) const {
  static const std::vector<Version> kNone;
  const auto found = keys_.find(key);
  return found == keys_.end() ? kNone : found->second;
}

const Version* Timeline::Find(const std::string& key, int64_t revision) const {
  const std::vector<Version>& versions = VersionsOf(key);
  const auto after = FirstAfter(versions, revision);
  return after == versions.begin() ? nullptr : &*std::prev(after);
}

std::optional<std::string> Timeline::ValueAt(const std::string& key, int64_t revision) const {
  const Version* const version = Find(key, revision);
  return version == nullptr ? std::nullopt : version->value;
}

template <class Visit>
void Timeline::ForEachKey(const std::string& range, Visit visit) const {
  for (auto it = keys_.lower_bound(range); it != keys_.end() && InRange(it->first, range); ++it) {
    visit(it->first, it->second);
  }
}

Values Timeline::ValuesAt(const std::string& range, int64_t revision) const {
  Values values;
  ForEachKey(range, [&](const std::string& key, const std::vector<Version>&) {
    if (const auto value = ValueAt(key, revision)) values[key] = *value;
  });
  return values;
}

const Version* Timeline::NextChange(const std::string& range, int64_t revision) const {
  const Version* first = nullptr;
  ForEachKey(range, [&](const std::string&, const std::vector<Version>& versions) {
    const auto after = FirstAfter(versions, revision);
    if (after != versions.end() && (first == nullptr || after->revision < first->revision)) {
      first = &*after;
    }
  });
  return first;
}

}  // namespace holdfast::simulation
