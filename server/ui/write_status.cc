#include "server/ui/write_status.h"

#include <algorithm>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>

#include "absl/container/flat_hash_map.h"
#include "absl/functional/function_ref.h"
#include "base/strings.h"
#include "server/apply/state_machine.h"
#include "server/doctor/client_census.h"
#include "server/request/reconnect_window.h"
#include "server/request/rule_approvals.h"

namespace holdfast::server {
namespace {

using MirrorGroup = v1::WriteStatus::Group;
using MirrorGroups =
    std::map<std::tuple<int, std::string, std::string, bool, bool, bool, std::string>, MirrorGroup>;

// As in the client's Policy. They only decide whether mirrors are asked, and never the answer.
constexpr double kGuardedKeysMin = 10;
constexpr double kGuardedBytesMin = 4096;
// Beyond this, asking the mirrors is cheaper than measuring their prefixes.
constexpr int kMeasuredRecordsMax = 20'000;
// One query reads at most this many events of the history. What they do not show stays unknown.
constexpr int kTracedEventsMax = 200'000;

bool WritesUnder(const v1::WriteQuery& query, const std::string& prefix) {
  return std::ranges::any_of(query.ranges(), [&](const auto& range) {
    return range.key().starts_with(prefix) ||
           (range.key() < prefix &&
            (range.range_end() == storage::KeySpan::kZero || range.range_end() > prefix));
  });
}

// Finds in the history which prefixes a write has changed, and whether it is the reason for a hold.
class WriteTrace {
 public:
  struct HoldCause {
    bool is_write = false;
    std::string key = {};  // Empty unless the mirror names one.
  };

  // `query` must outlive this object.
  WriteTrace(const MemberContext& member, const v1::WriteQuery& query)
      : query_(query), store_(member.machine->store()) {}

  // Returns false only if the write is known to have changed no key under `prefix`.
  bool Touches(const std::string& prefix) {
    if (!WritesUnder(query_, prefix)) return false;
    if (query_.first_revision() == 0) return true;
    const auto [known, is_new] = touches_.try_emplace(prefix, false);
    bool& touches = known->second;
    const auto look = [&](std::string_view key, uint64_t revision) {
      touches = Includes(key, revision);
      return !touches;
    };
    if (is_new && !VisitChanges(prefix, query_.first_revision() - 1, look)) touches = true;
    return touches;
  }

  // REQUIRES: `mirror` rejects a revision, and does not serve the write.
  HoldCause CauseOf(const v1::PrefixReport& mirror) {
    // These holds say nothing about any key.
    if (mirror.hold() == "replaced_store" || mirror.hold() == "slow_validator") return {};
    const auto [known, is_new] = causes_.try_emplace(
        {mirror.prefix(), mirror.revision(), mirror.refused_revision(), mirror.refused_why()});
    if (is_new) known->second = FindCause(mirror);
    return known->second;
  }

 private:
  // The suspects are the keys that the mirror names. If it names none, they are all keys that have
  // changed since the revision that it serves. The write is the cause if it has every suspect.
  HoldCause FindCause(const v1::PrefixReport& mirror) {
    // A report has no field for the key. Every release puts it before the error of its parser.
    const auto is_named = [&mirror](std::string_view key) {
      return mirror.hold() == "validator" &&
             mirror.refused_why().starts_with(base::Printable(key) + ": ");
    };
    std::map<std::string, bool> named;  // A long key is cut in the report, so several may match.
    bool has_own = false;
    bool has_others = false;
    bool is_outdated = false;
    const auto look = [&](std::string_view key, uint64_t revision) {
      is_outdated = revision > mirror.refused_revision();
      const bool is_own = Includes(key, revision);
      (is_own ? has_own : has_others) = true;
      if (named.size() < 2 && is_named(key)) named.try_emplace(std::string(key), is_own);
      return !is_outdated;
    };
    const bool is_complete = VisitChanges(mirror.prefix(), mirror.revision(), look);
    if (is_outdated) return {};
    if (named.size() == 1) return {named.begin()->second, named.begin()->first};
    if (!is_complete) return {};
    // A process that has started with a stand-in for an invalid value rejects an unchanged key.
    for (const v1::PrefixReport::LiveKey& live : mirror.live_keys()) {
      if (named.empty() && is_named(live.key())) return {Includes(live.key(), 0), live.key()};
    }
    return {.is_write = has_own && !has_others};
  }

  // Returns whether `key`, which has changed at `revision`, is one of the write's keys.
  bool Includes(std::string_view key, uint64_t revision) const {
    return std::ranges::any_of(query_.ranges(), [&](const v1::WriteQuery::Range& range) {
      if (range.range_end().empty()) return key == range.key();
      return revision >= query_.first_revision() && key >= range.key() &&
             (range.range_end() == storage::KeySpan::kZero || key < range.range_end());
    });
  }

  // Visits the changes under `prefix` after the revision `since` and up to the write, newest first,
  // until `visit` returns false. Returns false if it could not read that far.
  bool VisitChanges(const std::string& prefix, uint64_t since,
                    absl::FunctionRef<bool(std::string_view key, uint64_t revision)> visit) {
    const auto view = store_->NewView();
    if (std::cmp_less(view->applied().revision, query_.revision())) return false;
    bool has_ended = false;
    const absl::Status status = view->ScanHistoryBack(
        static_cast<int64_t>(query_.revision()) + 1, [](std::string_view) { return false; },
        [&](const storage::EventView& event) {
          const auto revision = static_cast<uint64_t>(event.revision);
          has_ended = revision <= since ||
                      (event.kv.key.starts_with(prefix) && !visit(event.kv.key, revision));
          return !has_ended && --budget_ > 0;
        });
    if (!status.ok()) return false;
    return has_ended ||
           (budget_ > 0 && std::cmp_less_equal(view->applied().compact_revision, since));
  }

  const v1::WriteQuery& query_;
  const std::shared_ptr<storage::MvccStore> store_;
  int budget_ = kTracedEventsMax;
  std::map<std::string, bool> touches_;
  std::map<std::tuple<std::string, uint64_t, uint64_t, std::string>, HoldCause> causes_;
};

v1::WriteStatus::State StateOfWrite(const v1::PrefixReport& mirror, uint64_t revision) {
  const uint64_t held = mirror.refused_revision();
  // The revisions of a replaced store, or of a cache that is not checked yet, prove nothing.
  if (mirror.hold() == "replaced_store" || (held != 0 && mirror.revision() < revision))
    return held >= revision ? v1::WriteStatus::HELD : v1::WriteStatus::HELD_BEFORE;
  if (mirror.revision() < revision || mirror.link() != "live") return v1::WriteStatus::UNCONFIRMED;
  return mirror.overlaid() || !mirror.problem().empty() ? v1::WriteStatus::OVERLAID
                                                        : v1::WriteStatus::SERVED;
}

MirrorGroup GroupOfOne(const v1::PrefixReport& mirror, const v1::WriteQuery& query) {
  MirrorGroup one;
  one.set_state(StateOfWrite(mirror, query.revision()));
  one.set_prefix(mirror.prefix());
  one.set_hold(mirror.hold());
  one.set_awaits_accept(mirror.awaits_accept());
  one.set_why(mirror.refused_revision() != 0 ? mirror.refused_why() : mirror.problem());
  one.set_deletes(mirror.limits().deletes());
  one.set_growth(mirror.limits().growth());
  one.set_guarded(one.deletes() < 1 || one.growth() != 0 || mirror.revocations());
  // A revision is rejected as a whole, so a mistake in one key would hold a revocation in another.
  const bool may_hold_revocation =
      mirror.revocations() &&
      (query.ranges_size() > 1 ||
       std::ranges::any_of(query.ranges(), [](auto& one) { return !one.range_end().empty(); }));
  one.set_at_risk(may_hold_revocation ||
                  mirror.bytes() + query.written_bytes() > mirror.limits().max_bytes());
  return one;
}

MirrorGroup& JoinGroup(const MirrorGroup& one, MirrorGroups& groups) {
  const auto [it, is_new] =
      groups.try_emplace({one.state(), one.prefix(), one.hold(), one.awaits_accept(), one.guarded(),
                          one.is_due_to_write(), one.key()},
                         one);
  MirrorGroup& group = it->second;
  if (is_new) return group;
  group.set_count(group.count() + one.count());
  group.set_at_risk(group.at_risk() || one.at_risk());
  group.set_deletes(std::min(group.deletes(), one.deletes()));
  if (group.growth() == 0 || (one.growth() != 0 && one.growth() < group.growth()))
    group.set_growth(one.growth());
  return group;
}

// Reads the prefix only until it is too large for this write to trip a guard, so the work grows
// with the write and not with the prefix. The sizes in reports would be up to 45 s old.
bool MayTripGuard(const storage::MvccStore::View& view, const MirrorGroup& group,
                  const v1::WriteQuery& query, int& budget) {
  const auto deleted = static_cast<double>(query.deleted_keys());
  const auto written = static_cast<double>(query.written_bytes());
  double keys = 0;
  double bytes = 0;
  const auto measure = [&](int64_t revision, const auto& goes_on) {
    keys = bytes = 0;
    const auto add = [&](const storage::KeyValueView& record) {
      if (!record.key.starts_with(group.prefix())) return false;
      ++keys;
      bytes += static_cast<double>(record.key.size() + record.value.size());
      return goes_on() && --budget > 0;
    };
    return view.ScanRecordsAt(revision, group.prefix(), add).ok() && budget > 0;
  };
  const auto shrinks = [&] { return group.deletes() < 1 && deleted > group.deletes() * keys; };
  const auto grows = [&] {
    return group.growth() != 0 && bytes + written > group.growth() * bytes;
  };
  const auto revision = static_cast<int64_t>(query.revision());
  const int64_t before = std::clamp<int64_t>(revision - 1, 1, view.applied().revision);
  if (!measure(before, [&] { return shrinks() || grows(); })) return true;
  if (keys == 0) return false;
  if (shrinks() && (keys >= kGuardedKeysMin || deleted >= keys)) return true;
  if (!grows() || bytes + written <= kGuardedBytesMin) return false;
  // The write may have replaced values of a similar size.
  const double limit = std::max(kGuardedBytesMin, group.growth() * bytes);
  return !measure(revision, [&] { return bytes <= limit; }) || bytes > limit;
}

}  // namespace

std::string DescribeClient(const v1::ReportRequest& client, const std::string& peer) {
  return (client.name().empty() ? "unnamed" : client.name()) + " at " + peer;
}

v1::WriteStatus LocalWriteStatus(const MemberContext& member, ClientTable& clients,
                                 const v1::WriteQuery& query) {
  WriteTrace trace(member, query);
  const storage::AppliedState applied = member.machine->applied_state();
  const absl::Duration now = member.runtime->Now();
  auto unreported = clients.watches().Select(
      [&query](const std::string& prefix) { return WritesUnder(query, prefix); }, 0, now);
  // Select holds a lock that bookmarks need, so the history is read between its two calls.
  std::erase_if(unreported, [&trace](const auto& one) { return !trace.Touches(one.first); });
  if (query.prompt()) {
    clients.watches().Select([&](const std::string& prefix) { return unreported.contains(prefix); },
                             std::min(query.revision(), static_cast<uint64_t>(applied.revision)),
                             now);
  }
  MirrorGroups groups;
  clients.VisitConnected([&](const v1::ReportRequest& client, const v1::PrefixReport& mirror,
                             const std::string& peer, absl::Duration ago) {
    if (!trace.Touches(mirror.prefix())) return;
    --unreported[mirror.prefix()][peer];
    MirrorGroup one = GroupOfOne(mirror, query);
    // The response to this report has approved the write, so the verdict is still to come.
    if (one.state() == v1::WriteStatus::HELD && !ApprovalsByRules(*member.machine, mirror).empty())
      one.set_is_approved(true);
    if (one.state() == v1::WriteStatus::HELD || one.state() == v1::WriteStatus::HELD_BEFORE) {
      const WriteTrace::HoldCause cause = trace.CauseOf(mirror);
      one.set_is_due_to_write(cause.is_write);
      one.set_key(cause.key);
    }
    MirrorGroup& group = JoinGroup(one, groups);
    if (group.example().empty()) group.set_example(DescribeClient(client, peer));
    group.add_ids(Fnv1a(client.client_id() + mirror.prefix()));
    group.add_heard_ms_ago(static_cast<uint32_t>(absl::ToInt64Milliseconds(ago)));
  });
  for (const auto& [prefix, peers] : unreported) {
    v1::PrefixReport mirror;
    mirror.set_prefix(prefix);
    MirrorGroup group = GroupOfOne(mirror, query);
    for (const auto& [peer, count] : peers) group.set_count(group.count() + std::max(count, 0));
    if (group.count() > 0) JoinGroup(group, groups);
  }
  v1::WriteStatus status;
  v1::WriteStatus::Member& self = *status.add_members();
  self.set_applied_index(applied.index.value);
  self.set_uptime_ms(absl::ToInt64Milliseconds(clients.uptime()));
  self.set_has_restarted(clients.has_restarted());
  for (auto& [key, group] : groups) *status.add_groups() = std::move(group);
  return status;
}

v1::WriteStatus MergeWriteStatus(const MemberContext& member, const CallerPermissions& caller,
                                 const v1::WriteQuery& query, v1::WriteStatus all) {
  absl::flat_hash_map<uint64_t, std::pair<uint32_t, MirrorGroup*>> newest;
  for (MirrorGroup& group : *all.mutable_groups()) {
    for (int i = 0; i < std::min(group.ids_size(), group.heard_ms_ago_size()); ++i) {
      auto& known = newest[group.ids(i)];
      if (known.second == nullptr || group.heard_ms_ago(i) < known.first)
        known = {group.heard_ms_ago(i), &group};
    }
    group.clear_ids();
    group.clear_heard_ms_ago();
  }
  for (const auto& [id, report] : newest) report.second->set_count(report.second->count() + 1);
  MirrorGroups groups;
  for (const MirrorGroup& group : all.groups()) {
    if (group.count() > 0) JoinGroup(group, groups);
  }
  all.clear_groups();
  all.set_may_lack_mirrors(MayLackMirrors(all.members()));
  const std::shared_ptr<storage::MvccStore> store = member.machine->store();
  int budget = kMeasuredRecordsMax;
  for (auto& [key, group] : groups) {
    const bool readable = caller.CheckReadPrefix(group.prefix()).ok();
    group.set_at_risk(readable && group.state() == v1::WriteStatus::UNCONFIRMED &&
                      (group.at_risk() ||
                       (group.guarded() && MayTripGuard(*store->NewView(), group, query, budget))));
    // A command with a truncated prefix would accept the changes of other keys too.
    if (!readable || group.prefix().size() >= ClientTable::kPrefixBytesMax) group.clear_prefix();
    if (!readable) group.clear_why();
    if (!caller.CheckKeys(AccessMode::kRead, storage::KeySpan::Of(group.key(), "")).ok())
      group.clear_key();
    if (!caller.CheckRoot().ok()) group.clear_example();
    group.clear_deletes();
    group.clear_growth();
    *all.add_groups() = std::move(group);
  }
  return all;
}

}  // namespace holdfast::server
