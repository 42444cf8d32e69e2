#include "ctl/writes/served.h"

#include <algorithm>
#include <chrono>
#include <functional>
#include <string_view>
#include <thread>
#include <utility>

#include <fmt/format.h>

#include "absl/functional/function_ref.h"
#include "base/steady.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/call/grpc_time.h"
#include "ctl/output/changes_text.h"
#include "ctl/remote/remote.h"
#include "holdfast/overview.grpc.pb.h"

namespace holdfast::ctl {
namespace {

using v1::WriteStatus;

constexpr int kQueriedRangesMax = 128;  // The same as the server's limit.
// A mirror that has just connected hears the request for a report after 2 s, and others sooner.
constexpr absl::Duration kVerdictWait = absl::Seconds(3);
constexpr absl::Duration kWriteQueryTimeout = absl::Milliseconds(1500);  // For each endpoint.
constexpr std::chrono::milliseconds kWriteQueryPause{150};
// Without --wait-served, a query that is under way may exceed the wait by this much.
constexpr absl::Duration kLastQueryGrace = absl::Milliseconds(250);

constexpr const char* kWarningLead = "holdfastctl: warning: ";
constexpr const char* kWhichMirrors = "which mirrors serve it";

// Replaces the ranges with one that covers them all.
void JoinRanges(v1::WriteQuery& query) {
  v1::WriteQuery::Range all = query.ranges(0);
  bool is_endless = false;
  for (const v1::WriteQuery::Range& one : query.ranges()) {
    const std::string end = one.range_end().empty() ? one.key() + '\0' : one.range_end();
    is_endless = is_endless || end == AllKeys();
    if (one.key() < all.key()) all.set_key(one.key());
    if (end > all.range_end()) all.set_range_end(end);
    all.set_deletes(all.deletes() || one.deletes());
  }
  if (is_endless) all.set_range_end(AllKeys());
  query.clear_ranges();
  *query.add_ranges() = std::move(all);
}

v1::WriteQuery QueryOfWrite(const StoredWrite& write) {
  v1::WriteQuery query;
  query.set_revision(write.revision);
  query.set_first_revision(write.first_revision);
  query.set_deleted_keys(static_cast<uint64_t>(write.deleted));
  for (const Op& op : write.ops) {
    if (op.kind() == Op::Kind::kGet) continue;
    v1::WriteQuery::Range& range = *query.add_ranges();
    range.set_key(op.query().key);
    range.set_range_end(op.query().range_end);
    range.set_deletes(op.kind() == Op::Kind::kDelete);
    if (op.kind() == Op::Kind::kPut)
      query.set_written_bytes(query.written_bytes() + range.key().size() + op.value().size());
  }
  if (query.ranges_size() > kQueriedRangesMax) JoinRanges(query);
  return query;
}

// Asks until `is_unfinished` returns false for a response, or for `wait`, and returns the last
// response. If the query prompts from the start, it also waits for an endpoint to respond.
absl::StatusOr<WriteStatus> PollStatus(const Common& common, const v1::WriteQuery& query,
                                       absl::Duration wait,
                                       absl::FunctionRef<bool(const WriteStatus&)> is_unfinished) {
  const absl::Duration end = base::SteadyNow() + wait;
  const bool is_patient = query.prompt() && common.wait_served.has_value();
  const absl::Duration timeout = kWriteQueryTimeout * std::ssize(common.endpoints);
  const auto remote =
      Remote::Open(common.endpoints, is_patient ? std::max(timeout, common.timeout) : timeout,
                   common.tls, common.credentials);
  if (!remote.ok()) return remote.status();
  v1::OverviewRequest request;
  *request.mutable_write() = query;
  for (absl::StatusOr<WriteStatus> last;;) {
    v1::OverviewResponse response;
    const absl::Status status = (*remote)->Try([&](const auto& channel, auto* context) {
      const absl::Duration left = end + kLastQueryGrace - base::SteadyNow();
      if (!is_patient && left < kWriteQueryTimeout)
        context->set_deadline(internal::GrpcDeadlineIn(std::max(left, absl::ZeroDuration())));
      return v1::Overview::Stub(channel).Get(context, request, &response);
    });
    if (absl::IsUnimplemented(status)) return absl::UnimplementedError("the endpoint is etcd");
    if (status.ok()) last = response.served();
    if (!last.ok()) last = status;
    const bool may_pass = absl::IsUnavailable(status) || absl::IsResourceExhausted(status);
    const bool goes_on = status.ok() ? is_unfinished(*last) : query.prompt() && may_pass;
    if (!goes_on || base::SteadyNow() >= end) return last;
    if (request.write().prompt()) std::this_thread::sleep_for(kWriteQueryPause);
    request.mutable_write()->set_prompt(true);
  }
}

bool CountsAllMirrors(const WriteStatus& status) {
  return status.unknown().empty() && !status.may_lack_mirrors();
}

// Asks until no group is pending. A query that prompts from the start also waits for mirrors to
// reconnect after a restart, and with --wait-served for members that do not respond.
absl::StatusOr<WriteStatus> PollMirrors(
    const Common& common, const v1::WriteQuery& query, absl::Duration wait,
    const std::function<bool(const WriteStatus::Group&)>& is_pending) {
  return PollStatus(common, query, wait, [&](const WriteStatus& status) {
    const bool awaits_members = common.wait_served.has_value() && !status.unknown().empty();
    return (query.prompt() && (awaits_members || status.may_lack_mirrors())) ||
           std::ranges::any_of(status.groups(), is_pending);
  });
}

bool ChangesKeys(const v1::WriteQuery& query) {
  return query.written_bytes() > 0 || query.deleted_keys() > 0 || query.first_revision() > 0;
}

bool IsHolding(const WriteStatus::Group& group) {
  return group.state() == WriteStatus::HELD || group.state() == WriteStatus::HELD_BEFORE;
}

// Returns true if the group holds the write back only until it hears of an approval.
bool AwaitsApproval(const Common& common, const WriteStatus::Group& group) {
  return group.is_approved() || (group.awaits_accept() && common.staging.accept);
}

// Returns true if the group's last report was about an earlier revision than the write.
bool HasYetToJudge(const v1::WriteQuery& query, const WriteStatus::Group& group) {
  return group.state() == WriteStatus::UNCONFIRMED ||
         (group.state() == WriteStatus::HELD_BEFORE && !group.is_due_to_write() &&
          ChangesKeys(query));
}

// Returns the end of a sentence about `group`. What a service or a reload command has said may
// quote a value, so `values` decides whether that is included.
std::string GroupReasonText(const WriteStatus::Group& group, Values values) {
  std::string_view why = group.why();
  if (values == Values::kHidden) {
    if (group.hold().ends_with("validator") || group.hold() == "quarantine") why = "";
    if (!IsHolding(group)) why = why.substr(0, why.find(": "));
  }
  std::string text;
  if (!why.empty()) {
    text = (why.starts_with("until ") ? " " : ": ") + base::EscapeForMessage(why, 256);
  } else if (!group.key().empty()) {
    text = " because of the key " + base::EscapeForMessage(group.key());
  }
  if (why.size() == group.why().size()) return text;
  return text + "; `holdfastctl clients` shows the whole message, which may quote a value";
}

std::string MirrorGroupText(const Common& common, const WriteStatus::Group& group, Values values) {
  std::string text = Pluralize(static_cast<int64_t>(group.count()), "mirror");
  if (group.has_prefix()) text += " of " + ScopeText({group.prefix()});
  if (!group.example().empty()) {
    text += fmt::format(" ({}{})", group.count() > 1 ? "such as " : "",
                        base::EscapeForMessage(group.example()));
  }
  if (group.state() == WriteStatus::UNCONFIRMED) return text + " did not confirm this change\n";
  text += group.state() == WriteStatus::HELD || group.is_due_to_write() ? " held this change back"
          : IsHolding(group)
              ? " held an earlier change back, and will not serve this one until that ends"
          : group.why().empty() ? " may hide this change behind an override or a trial"
                                : " may not be using this change";
  if (!group.hold().empty()) text += fmt::format(" ({})", base::EscapeForMessage(group.hold()));
  text += GroupReasonText(group, values);
  if (!IsHolding(group) || !group.awaits_accept()) return text + "\n";
  return fmt::format("{}\nholdfastctl: if the data is right, end the hold: {}\n", text,
                     group.has_prefix() ? SuggestedCommand(common, "accept", {group.prefix()})
                                        : "ask an administrator to accept the mirrored prefix");
}

void WarnOfDeletedLiveKeys(const WriteStatus& status, Io io) {
  for (const WriteStatus::LiveKey& live : status.live_keys()) {
    if (!live.is_needed()) continue;
    const std::string example =
        live.example().empty() ? "" : fmt::format(" ({})", base::EscapeForMessage(live.example()));
    io.err << fmt::format(
        "{}a connected service{} cannot start on a new machine without the deleted key {}, which "
        "it holds as a live value. If the key is still needed, write it again\n",
        kWarningLead, example, base::EscapeForMessage(live.key()));
  }
}

// Begins a line about something that makes the command fail only with --wait-served.
const char* LeadOfDoubt(const Common& common) {
  return common.wait_served.has_value() ? "holdfastctl: " : kWarningLead;
}

// For a query that has failed. etcd has no mirrors, so by default there is nothing to say about it.
ExitCode TellOfNoStatus(const Common& common, std::string_view question, const absl::Status& why,
                        Io io) {
  if (common.wait_served.has_value() || !absl::IsUnimplemented(why)) {
    io.err << fmt::format("{}the write is committed, but it is unknown {}: {}\n",
                          LeadOfDoubt(common), question, base::Message(why));
  }
  return common.wait_served.has_value() ? kNotServed : kOk;
}

std::string UncountedMirrorsText(const Common& common, const WriteStatus& status) {
  std::string text;
  for (const std::string& member : status.unknown()) {
    text += fmt::format("{}not counted are the mirrors of member {}\n", LeadOfDoubt(common),
                        base::EscapeForMessage(member));
  }
  if (status.may_lack_mirrors()) {
    text += fmt::format(
        "{}not counted are mirrors that have yet to reconnect, because the members have just "
        "started\n",
        LeadOfDoubt(common));
  }
  return text;
}

// The members see only the joined ranges of a write with many keys. Without its revisions, they
// cannot tell its keys from the others in between.
bool IsCauseOfHold(const StoredWrite& write, const WriteStatus::Group& group) {
  if (!group.is_due_to_write()) return false;
  return write.first_revision != 0 || std::ssize(write.ops) <= kQueriedRangesMax ||
         std::ranges::any_of(write.ops,
                             [&](const Op& op) { return op.query().key == group.key(); });
}

ExitCode WaitUntilServed(const Common& common, v1::WriteQuery query, absl::Duration limit,
                         Values values, Io io) {
  query.set_prompt(true);
  // An approval or the end of a trial may be on its way. After that time, somebody has to act.
  const absl::Duration settled = base::SteadyNow() + kVerdictWait;
  const auto status = PollMirrors(common, query, limit, [&](const auto& group) {
    if (group.state() == WriteStatus::SERVED) return false;
    if (group.hold() == "quarantine" || group.hold() == "slow_validator") return true;
    return HasYetToJudge(query, group) || AwaitsApproval(common, group) ||
           base::SteadyNow() < settled;
  });
  if (!status.ok()) return TellOfNoStatus(common, kWhichMirrors, status.status(), io);
  uint64_t all = 0;
  uint64_t served = 0;
  std::string reasons;
  for (const WriteStatus::Group& group : status->groups()) {
    all += group.count();
    if (group.state() == WriteStatus::SERVED) {
      served += group.count();
    } else {
      reasons += "holdfastctl: " + MirrorGroupText(common, group, values);
    }
  }
  reasons += UncountedMirrorsText(common, *status);
  io.err << fmt::format("holdfastctl: served by {} of {} {} mirrors\n{}", served, all,
                        CountsAllMirrors(*status) ? "connected" : "known", reasons);
  if (reasons.empty()) return kOk;
  io.err << "holdfastctl: the write is committed, but not all mirrors are known to serve it\n";
  return kNotServed;
}

}  // namespace

ExitCode AwaitVerdicts(const Common& common, const StoredWrite& write, OnRejection on_rejection,
                       Values values, Io io) {
  v1::WriteQuery query = QueryOfWrite(write);
  if (common.wait_served.has_value())
    return WaitUntilServed(common, query, *common.wait_served, values, io);
  query.set_prompt(true);
  auto status = PollMirrors(common, query, kVerdictWait, [&](const auto& group) {
    return HasYetToJudge(query, group) || AwaitsApproval(common, group);
  });
  if (!status.ok()) return TellOfNoStatus(common, kWhichMirrors, status.status(), io);
  bool is_held = false;
  bool is_rejected = false;
  for (WriteStatus::Group& group : *status->mutable_groups()) {
    if (group.state() == WriteStatus::SERVED) continue;
    if (AwaitsApproval(common, group)) group.set_state(WriteStatus::UNCONFIRMED);
    is_held = is_held || IsHolding(group);
    is_rejected = is_rejected || (IsHolding(group) && IsCauseOfHold(write, group));
    io.err << kWarningLead << MirrorGroupText(common, group, values);
  }
  io.err << UncountedMirrorsText(common, *status);
  WarnOfDeletedLiveKeys(*status, io);
  if (on_rejection == OnRejection::kWarn || !is_held) return kOk;
  io.err << (is_rejected
                 ? "holdfastctl: the change is committed, but mirrors reject it: correct it, or "
                   "revert it\n"
                 : "holdfastctl: the change is committed, and none of its keys is known to be the "
                   "reason for the hold\n");
  return is_rejected ? kNotServed : kOk;
}

ExitCode AwaitMembers(const Common& common, Io io) {
  const bool insists = common.wait_served.has_value();
  v1::WriteQuery query;
  query.set_prompt(true);
  // The member that has acknowledged the change has applied it. So the change is at or before the
  // highest index in any response that includes all members.
  uint64_t target = 0;
  bool has_target = false;
  const auto is_behind = [&target](const WriteStatus::Member& member) {
    return member.applied_index() != 0 && member.applied_index() < target;
  };
  const auto is_unfinished = [&](const WriteStatus& status) {
    for (const WriteStatus::Member& member : status.members()) {
      if (!has_target) target = std::max(target, member.applied_index());
    }
    const bool awaits_member = insists && !status.unknown().empty();
    has_target = has_target || !awaits_member;
    return awaits_member || std::ranges::any_of(status.members(), is_behind);
  };
  auto status = PollStatus(common, query, common.wait_served.value_or(kVerdictWait), is_unfinished);
  // A member of release 1.0.0 has no index. If it is the endpoint, it leaves itself out, and names
  // none of the others.
  const auto shows_old_member = [](const WriteStatus::Member& member) {
    return member.applied_index() == 0 || member.name().empty();
  };
  if (status.ok() &&
      (status->members().empty() || std::ranges::any_of(status->members(), shows_old_member))) {
    status = absl::UnimplementedError("a member runs release 1.0.0");
  }
  if (absl::IsUnimplemented(status.status()) && !common.why.empty()) {
    io.err << fmt::format("{}the reason may not be recorded, because {}\n", kWarningLead,
                          base::Message(status.status()));
  }
  if (!status.ok()) return TellOfNoStatus(common, "which members enforce it", status.status(), io);
  std::vector<std::string> missing(status->unknown().begin(), status->unknown().end());
  for (const WriteStatus::Member& member : status->members()) {
    if (is_behind(member)) missing.push_back(member.name() + ": it is behind");
  }
  for (const std::string& member : missing) {
    io.err << fmt::format("{}the write is committed, but may not be enforced by member {}\n",
                          LeadOfDoubt(common), base::EscapeForMessage(member));
  }
  if (!insists) return kOk;
  if (!missing.empty()) return kNotServed;
  io.err << fmt::format("holdfastctl: enforced by {0} of {0} members\n", status->members_size());
  return kOk;
}

ExitCode TellOfMirrors(const Common& common, const StoredWrite& write, Io io) {
  const v1::WriteQuery query = QueryOfWrite(write);
  const Values values = ValuesOfOutput(/*show_secrets=*/false, io);
  if (common.wait_served.has_value())
    return WaitUntilServed(common, query, *common.wait_served, values, io);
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
    if (concerns(group)) io.err << kWarningLead << MirrorGroupText(common, group, values);
  }
  WarnOfDeletedLiveKeys(*status, io);
  return kOk;
}

ExitCode TellOfUncommitted(const Common& common, Io io) {
  if (!common.wait_served.has_value()) return kOk;
  io.err << "holdfastctl: the change is proposed, but not served until its rollout is committed\n";
  return kNotServed;
}

bool HasOnlyUnguardedMirrors(const Common& common, const std::string& prefix, uint64_t revision) {
  const auto status = PollMirrors(
      common, QueryOfWrite({.ops = {Op::DeletePrefix(prefix)}, .revision = revision}), kVerdictWait,
      [](const auto& one) { return one.guarded() && one.state() == WriteStatus::UNCONFIRMED; });
  return status.ok() && CountsAllMirrors(*status) && !status->groups().empty() &&
         std::ranges::none_of(status->groups(), &WriteStatus::Group::guarded);
}

}  // namespace holdfast::ctl
