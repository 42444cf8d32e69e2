#include "client/ctl/clients/served.h"

#include <algorithm>
#include <chrono>
#include <functional>
#include <thread>

#include <fmt/format.h>

#include "base/steady.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/ctl/changes/changes_text.h"
#include "client/ctl/remote/remote.h"
#include "holdfast/overview.grpc.pb.h"

namespace holdfast::ctl {
namespace {

using v1::WriteStatus;

constexpr int kQueriedRangesMax = 128;  // The same as the server's limit.
// A mirror that has just connected hears the request for a report after 2 s, and others sooner.
constexpr absl::Duration kVerdictWait = absl::Seconds(3);
constexpr absl::Duration kWriteQueryTimeout = absl::Milliseconds(1500);  // For each endpoint.
constexpr std::chrono::milliseconds kWriteQueryPause{150};

v1::WriteQuery QueryOfWrites(const std::vector<Op>& writes, uint64_t revision) {
  v1::WriteQuery query;
  query.set_revision(revision);
  for (const Op& op : writes) {
    if (op.kind() == Op::Kind::kGet) continue;
    v1::WriteQuery::Range& range = *query.add_ranges();
    range.set_key(op.query().key);
    range.set_range_end(op.query().range_end);
    range.set_deletes(op.kind() == Op::Kind::kDelete);
    if (op.kind() == Op::Kind::kPut)
      query.set_written_bytes(query.written_bytes() + range.key().size() + op.value().size());
  }
  auto& ranges = *query.mutable_ranges();
  const auto is_key = [](const auto& range) { return range.range_end().empty(); };
  if (ranges.size() > kQueriedRangesMax && std::all_of(ranges.begin(), ranges.end(), is_key)) {
    std::sort(ranges.begin(), ranges.end(), [](auto& a, auto& b) { return a.key() < b.key(); });
    ranges[0].set_range_end(ranges.rbegin()->key() + '\0');
    ranges[0].set_deletes(std::ranges::any_of(ranges, &v1::WriteQuery::Range::deletes));
    ranges.DeleteSubrange(1, ranges.size() - 1);
  }
  return query;
}

// Asks until no group is pending, or for `wait`. If the query prompts from the start, it also waits
// for members that do not respond.
absl::StatusOr<WriteStatus> PollMirrors(
    const Common& common, const v1::WriteQuery& query, absl::Duration wait,
    const std::function<bool(const WriteStatus::Group&)>& is_pending) {
  const absl::Duration timeout = kWriteQueryTimeout * std::ssize(common.endpoints);
  const auto remote =
      Remote::Open(common.endpoints, query.prompt() ? std::max(timeout, common.timeout) : timeout,
                   common.tls, common.credentials);
  if (!remote.ok()) return remote.status();
  v1::OverviewRequest request;
  *request.mutable_write() = query;
  for (const absl::Duration end = base::SteadyNow() + wait;;) {
    v1::OverviewResponse response;
    const absl::Status status = (*remote)->Call(&v1::Overview::Stub::Get, request, &response);
    if (absl::IsUnimplemented(status)) return absl::UnimplementedError("the endpoint is etcd");
    const WriteStatus& served = response.served();
    const bool incomplete = absl::IsUnavailable(status) || absl::IsResourceExhausted(status) ||
                            !served.unknown().empty();
    const bool goes_on =
        (query.prompt() && incomplete) || std::ranges::any_of(served.groups(), is_pending);
    if (!goes_on || base::SteadyNow() >= end)
      return status.ok() ? absl::StatusOr<WriteStatus>(served) : status;
    if (request.write().prompt()) std::this_thread::sleep_for(kWriteQueryPause);
    request.mutable_write()->set_prompt(true);
  }
}

bool ChangesKeys(const v1::WriteQuery& query) {
  return query.written_bytes() > 0 || query.deleted_keys() > 0;
}

bool IsHolding(const WriteStatus::Group& group) {
  return group.state() == WriteStatus::HELD || group.state() == WriteStatus::HELD_BEFORE;
}

std::string MirrorGroupText(const Common& common, const WriteStatus::Group& group) {
  std::string text = Pluralize(static_cast<int64_t>(group.count()), "mirror");
  if (group.has_prefix()) text += " of " + ScopeText({group.prefix()});
  if (!group.example().empty()) {
    text += fmt::format(" ({}{})", group.count() > 1 ? "such as " : "",
                        base::EscapeForMessage(group.example()));
  }
  if (group.state() == WriteStatus::UNCONFIRMED) return text + " did not confirm this change\n";
  text += group.state() == WriteStatus::HELD ? " held this change back"
          : IsHolding(group)
              ? " held an earlier change back, and will not serve this one until that ends"
          : group.why().empty() ? " may hide this change behind an override or a trial"
                                : " may not be using this change";
  if (!group.hold().empty()) text += fmt::format(" ({})", base::EscapeForMessage(group.hold()));
  if (!group.why().empty())
    text +=
        (group.why().starts_with("until ") ? " " : ": ") + base::EscapeForMessage(group.why(), 256);
  if (!IsHolding(group) || !group.awaits_accept()) return text + "\n";
  return fmt::format("{}\nholdfastctl: if the data is right, end the hold: {}\n", text,
                     group.has_prefix() ? SuggestedCommand(common, "accept", {group.prefix()})
                                        : "ask an administrator to accept the mirrored prefix");
}

std::string DeletedLiveKeyText(const WriteStatus::LiveKey& live) {
  const std::string example =
      live.example().empty() ? "" : fmt::format(" ({})", base::EscapeForMessage(live.example()));
  return fmt::format(
      "a connected service{} cannot start on a new machine without the deleted key {}, which it "
      "holds as a live value. If the key is still needed, write it again\n",
      example, base::EscapeForMessage(live.key()));
}

ExitCode WaitUntilServed(const Common& common, v1::WriteQuery query, Io io) {
  query.set_prompt(true);
  // An approval or the end of a trial may be on its way. After that time, somebody has to act.
  const absl::Duration settled = base::SteadyNow() + kVerdictWait;
  const auto status = PollMirrors(common, query, *common.wait_served, [&](const auto& group) {
    if (group.state() == WriteStatus::SERVED) return false;
    if (group.state() == WriteStatus::UNCONFIRMED) return true;
    if (group.hold() == "quarantine" || group.hold() == "slow_validator") return true;
    if (group.is_approved() || (group.awaits_accept() && common.staging.accept)) return true;
    return (group.state() == WriteStatus::HELD_BEFORE && ChangesKeys(query)) ||
           base::SteadyNow() < settled;
  });
  if (!status.ok()) {
    io.err << "holdfastctl: the write is committed, but it is unknown which mirrors serve it: "
           << base::Message(status.status()) << "\n";
    return kNotServed;
  }
  uint64_t all = 0;
  uint64_t served = 0;
  std::string reasons;
  for (const WriteStatus::Group& group : status->groups()) {
    all += group.count();
    if (group.state() == WriteStatus::SERVED) {
      served += group.count();
    } else {
      reasons += "holdfastctl: " + MirrorGroupText(common, group);
    }
  }
  for (const std::string& member : status->unknown())
    reasons += fmt::format("holdfastctl: not counted are the mirrors of member {}\n",
                           base::EscapeForMessage(member));
  io.err << fmt::format("holdfastctl: served by {} of {} {} mirrors\n{}", served, all,
                        status->unknown().empty() ? "connected" : "known", reasons);
  if (reasons.empty()) return kOk;
  io.err << "holdfastctl: the write is committed, but not all mirrors are known to serve it\n";
  return kNotServed;
}

}  // namespace

ExitCode TellOfMirrors(const Common& common, const std::vector<Op>& writes, uint64_t revision,
                       int64_t deleted, Io io) {
  v1::WriteQuery query = QueryOfWrites(writes, revision);
  query.set_deleted_keys(static_cast<uint64_t>(deleted));
  if (common.wait_served.has_value()) return WaitUntilServed(common, query, io);
  if (query.ranges().empty()) return kOk;
  const auto concerns = [accepted = common.staging.accept](const auto& group) {
    return IsHolding(group) ? !(accepted && group.awaits_accept()) : group.at_risk() && !accepted;
  };
  // Only a mirror knows whether a large change passes as a revert, or whether a change corrects
  // what it holds back, so this waits for its verdict.
  const auto is_pending = [&](const auto& group) {
    return concerns(group) && (group.state() != WriteStatus::HELD || group.is_approved()) &&
           ChangesKeys(query);
  };
  const auto status = PollMirrors(common, query, kVerdictWait, is_pending);
  if (!status.ok()) return kOk;
  for (const WriteStatus::Group& group : status->groups()) {
    if (concerns(group)) io.err << "holdfastctl: warning: " << MirrorGroupText(common, group);
  }
  for (const WriteStatus::LiveKey& live : status->live_keys()) {
    if (live.is_needed()) io.err << "holdfastctl: warning: " << DeletedLiveKeyText(live);
  }
  return kOk;
}

ExitCode TellOfUncommitted(const Common& common, Io io) {
  if (!common.wait_served.has_value()) return kOk;
  io.err << "holdfastctl: the change is proposed, but not served until its rollout is committed\n";
  return kNotServed;
}

bool HasOnlyUnguardedMirrors(const Common& common, const std::string& prefix, uint64_t revision) {
  const auto status = PollMirrors(
      common, QueryOfWrites({Op::DeletePrefix(prefix)}, revision), kVerdictWait,
      [](const auto& one) { return one.guarded() && one.state() == WriteStatus::UNCONFIRMED; });
  return status.ok() && status->unknown().empty() && !status->groups().empty() &&
         std::ranges::none_of(status->groups(), &WriteStatus::Group::guarded);
}

}  // namespace holdfast::ctl
