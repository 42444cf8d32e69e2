// Implements `holdfastctl rule`, which sets, removes and lists the rules that stage or limit
// prefixes.
#include <algorithm>
#include <chrono>
#include <map>
#include <optional>
#include <string>
#include <thread>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "base/user_text.h"
#include "client/ctl/changes/changes_json.h"
#include "client/ctl/changes/changes_remote.h"
#include "client/ctl/changes/changes_text.h"
#include "client/ctl/changes/moment.h"
#include "client/ctl/rollouts/rollout_commands.h"
#include "client/ctl/rollouts/rollout_text.h"
#include "holdfast/overview.grpc.pb.h"
#include "holdfast/rollouts.grpc.pb.h"
#include "protocol/prefix_limits.h"

namespace holdfast::ctl {
namespace {

constexpr int64_t kRevisionsForWriters = 200;
constexpr size_t kWritersShownMax = 10;

// Lists the clients that recently wrote to the prefix, because the rule affects their next plain
// write (Rollout S1). Returns "" if there are none, or if this user may not read the history.
std::string RecentWritersText(ChangesRemote& remote, const v1::Rule& rule) {
  v1::HistoryRequest request;
  request.set_prefix(rule.prefix());
  request.set_limit(kRevisionsForWriters);
  request.set_keys(1);
  const auto history = remote.Read(&ChangesRemote::Stub::History, request);
  if (!history.ok()) return "";
  std::map<std::string, int64_t> last_write_ms;
  for (const v1::Revision& revision : history->revisions()) {
    const command::v1::Note& revision_info = revision.note();
    if (revision_info.kind() != command::v1::Note::WRITE || revision_info.from().empty()) continue;
    if (last_write_ms.size() == kWritersShownMax) break;
    const std::string& name =
        revision_info.user().empty() ? revision_info.certificate() : revision_info.user();
    last_write_ms.try_emplace(
        name.empty() ? revision_info.from() : name + " from " + revision_info.from(),
        revision_info.at_ms());
  }
  if (last_write_ms.empty()) return "";
  std::string text = fmt::format(
      "Plain writes from these recent writers {}:\n",
      rule.propose_plain_writes() ? "become proposals from now on" : "are refused from now on");
  for (const auto& [writer, at_ms] : last_write_ms) {
    text += fmt::format("  {}, last at {}\n", base::EscapeForMessage(writer), TimeText(at_ms));
  }
  return text;
}

void WarnOfOpenPrefix(const std::string& prefix, Io io) {
  if (prefix.ends_with('/')) return;
  io.err << fmt::format(
      "holdfastctl: warning: the prefix does not end with /, so the rule applies to every key that "
      "begins with {}\n",
      base::EscapeForMessage(prefix));
}

std::string LimitsText(const v1::LimitedPrefix& limited) {
  const v1::PrefixLimits& limits = limited.limits();
  const auto use = [](int64_t used, int64_t limit, std::string_view unit) {
    return limit == 0
               ? Pluralize(used, unit)
               : fmt::format("{} of {} ({}%)", used, Pluralize(limit, unit), 100 * used / limit);
  };
  std::string text =
      fmt::format("{} is limited: {}{}; {}", base::EscapeForMessage(limits.prefix(), SIZE_MAX),
                  limited.counting() ? "still counting; " : "",
                  use(limited.bytes(), limits.max_bytes(), "byte"),
                  use(limited.keys(), limits.max_keys(), "key"));
  if (limits.has_max_value_bytes())
    text += fmt::format("; values up to {} bytes", limits.max_value_bytes());
  if (limits.has_max_writes_per_second())
    text += fmt::format("; {} per second", Pluralize(limits.max_writes_per_second(), "write"));
  if (limits.has_max_bytes_per_second())
    text += fmt::format("; {} per second", Pluralize(limits.max_bytes_per_second(), "byte"));
  if (const double percent = limits.max_delete_percent(); limits.has_max_delete_percent())
    text += "; deletion guard " + (percent == 100 ? "off" : fmt::format("{:g}%", percent));
  if (const double factor = limits.max_growth(); limits.has_max_growth())
    text += "; growth guard " + (factor == 0 ? "off" : fmt::format("{:g} times", factor));
  return text;
}

nlohmann::json LimitsJson(const v1::LimitedPrefix& limited) {
  const v1::PrefixLimits& limits = limited.limits();
  nlohmann::json json = {{"prefix", absl::Base64Escape(limits.prefix())},
                         {"bytes", limited.bytes()},
                         {"keys", limited.keys()},
                         {"counting", limited.counting()}};
  if (limits.has_max_bytes()) json["max_bytes"] = limits.max_bytes();
  if (limits.has_max_keys()) json["max_keys"] = limits.max_keys();
  if (limits.has_max_value_bytes()) json["max_value_bytes"] = limits.max_value_bytes();
  if (limits.has_max_writes_per_second())
    json["max_writes_per_second"] = limits.max_writes_per_second();
  if (limits.has_max_bytes_per_second())
    json["max_bytes_per_second"] = limits.max_bytes_per_second();
  if (limits.has_max_delete_percent()) json["max_delete_percent"] = limits.max_delete_percent();
  if (limits.has_max_growth()) json["max_growth"] = limits.max_growth();
  return json;
}

// Returns the prefix once its count is complete. The result has no limits if the prefix has none.
absl::StatusOr<v1::LimitedPrefix> AwaitCount(ChangesRemote& remote, const std::string& prefix,
                                             Io io) {
  constexpr std::chrono::milliseconds kPause{200};
  v1::RolloutStatusRequest request;
  request.set_prefix(prefix);
  request.set_limits(true);
  for (bool is_first = true;; is_first = false) {
    const auto status = remote.Read(&v1::Rollouts::Stub::Status, request);
    if (!status.ok()) return status.status();
    v1::LimitedPrefix found;
    for (const v1::LimitedPrefix& one : status->limited()) {
      if (one.limits().prefix() == prefix) found = one;
    }
    if (!found.counting()) return found;
    if (is_first) io.err << "The limits are set. Waiting until the existing keys are counted.\n";
    std::this_thread::sleep_for(kPause);
  }
}

// Returns `percent` of the rate at which 15 minutes of history take a quarter of the smallest disk
// (Limits L7).
absl::StatusOr<int64_t> ShareOfByteRate(ChangesRemote& remote, double percent) {
  constexpr int64_t kDiskDivisor = 4;
  const auto overview = remote.Read(&v1::Overview::Stub::Get, v1::OverviewRequest());
  if (!overview.ok()) return overview.status();
  uint64_t disk = UINT64_MAX;
  for (const v1::MemberOverview& member : overview->members()) {
    if (member.state().disk_total_bytes() == 0) {
      return absl::FailedPreconditionError(
          fmt::format("the member {} has not told the size of its disk, so nothing was changed: "
                      "start it, or give --max-byte-rate a size such as 256K",
                      base::EscapeForMessage(member.name())));
    }
    disk = std::min(disk, member.state().disk_total_bytes());
  }
  const double rate = static_cast<double>(disk) / kDiskDivisor /
                      static_cast<double>(protocol::HistoryBytesPerRate(overview->members_size()));
  return std::clamp<int64_t>(static_cast<int64_t>(rate * percent / 100), 1,
                             protocol::kBytesPerSecondMax);
}

// Returns the prefix's present rule, if any, with the options of `args`.
absl::StatusOr<v1::Rule> ChangedRule(ChangesRemote& remote, const RolloutArgs& args) {
  v1::RolloutStatusRequest request;
  request.set_prefix(args.prefix);
  const auto status = remote.Read(&v1::Rollouts::Stub::Status, request);
  if (!status.ok()) return status.status();
  v1::Rule rule;
  for (const auto& staged : status->prefixes()) {
    if (staged.rule().prefix() == args.prefix) rule = staged.rule();
  }
  rule.MergeFrom(args.rule);
  rule.set_prefix(args.prefix);
  rule.set_tolerate(args.tolerate.value_or(rule.tolerate()));
  rule.set_propose_plain_writes(args.proposes_plain_writes.value_or(rule.propose_plain_writes()));
  if (args.services.has_value())
    rule.mutable_services()->Assign(args.services->begin(), args.services->end());
  return rule;
}

}  // namespace

ExitCode SetLimits(const Common& common, const RolloutArgs& args, Io io) {
  auto remote = ChangesRemote::Open(common, common.timeout + kRolloutCallSlack);
  if (!remote.ok()) return Complain(remote.status(), io.err);
  v1::SetLimitsRequest request;
  *request.mutable_limits() = args.limits;
  request.mutable_limits()->set_prefix(args.prefix);
  if (args.byte_rate_percent > 0) {
    const absl::StatusOr<int64_t> rate = ShareOfByteRate(*remote, args.byte_rate_percent);
    if (!rate.ok()) return Complain(rate.status(), io.err);
    request.mutable_limits()->set_max_bytes_per_second(*rate);
  }
  request.set_remove(args.removes_limits);
  request.set_why(common.why);
  const auto response = remote->Write(&v1::Rollouts::Stub::SetLimits, request);
  if (absl::IsUnimplemented(response.status())) {
    io.err << "holdfastctl: the endpoints are etcd, which has no limits; nothing was changed\n";
    return kRefused;
  }
  if (!response.ok() && !absl::IsUnknown(response.status()))
    return Complain(response.status(), io.err);
  const auto limited = response.ok() ? AwaitCount(*remote, args.prefix, io) : response.status();
  if (!limited.ok()) {
    Complain(limited.status(), io.err);
    io.err << "holdfastctl: it was sent, and may have taken effect: see `holdfastctl rule list`\n";
    return kMaybeCommitted;
  }
  const bool has_limits = limited->has_limits();
  io.out << (common.json
                 ? SafeJson({{"header", HeaderJson(response->header())},
                             {"limits", has_limits ? LimitsJson(*limited) : nlohmann::json()}})
             : has_limits ? LimitsText(*limited)
                          : base::EscapeForMessage(args.prefix) + " is no longer limited.")
         << "\n"
         << std::flush;
  if (has_limits) WarnOfOpenPrefix(args.prefix, io);
  if (limited->limits().has_max_delete_percent() != limited->limits().has_max_growth())
    io.err << "holdfastctl: mirrors keep their own guards until the prefix has both --max-delete "
              "and --max-growth, either of which may be off\n";
  return kOk;
}

ExitCode SetRule(const Common& common, const RolloutArgs& args, Io io) {
  auto remote = ChangesRemote::Open(common, common.timeout + kRolloutCallSlack);
  if (!remote.ok()) return Complain(remote.status(), io.err);
  absl::StatusOr<v1::Rule> rule = ChangedRule(*remote, args);
  if (!rule.ok()) return ReportRolloutError(rule.status(), io);
  v1::SetRuleRequest request;
  *request.mutable_rule() = *std::move(rule);
  request.set_why(common.why);
  const auto response = remote->Write(&v1::Rollouts::Stub::SetRule, request);
  if (!response.ok()) return ReportRolloutError(response.status(), io);
  io.out << (common.json ? SafeJson({{"header", HeaderJson(response->header())},
                                     {"rule", RuleJson(response->rule())}})
                         : RuleText(response->rule()))
         << "\n"
         << std::flush;
  WarnOfOpenPrefix(args.prefix, io);
  io.err << RecentWritersText(*remote, response->rule());
  return kOk;
}

ExitCode RemoveRule(const Common& common, const RolloutArgs& args, Io io) {
  auto remote = ChangesRemote::Open(common, common.timeout + kRolloutCallSlack);
  if (!remote.ok()) return Complain(remote.status(), io.err);
  v1::RemoveRuleRequest request;
  request.set_prefix(args.prefix);
  request.set_why(common.why);
  const auto response = remote->Write(&v1::Rollouts::Stub::RemoveRule, request);
  if (!response.ok()) return ReportRolloutError(response.status(), io);
  const std::vector<int64_t> dropped(response->dropped().begin(), response->dropped().end());
  if (common.json) {
    io.out << SafeJson({{"header", HeaderJson(response->header())}, {"dropped", dropped}}) << "\n";
  } else {
    io.out << fmt::format("{} is no longer staged.\n", base::EscapeForMessage(args.prefix));
    for (const int64_t id : dropped) io.out << fmt::format("Rollout {} was dropped.\n", id);
  }
  io.out << std::flush;
  return kOk;
}

ExitCode ListRules(const Common& common, const RolloutArgs& /*args*/, Io io) {
  auto remote = ChangesRemote::Open(common, common.timeout + kRolloutCallSlack);
  if (!remote.ok()) return Complain(remote.status(), io.err);
  v1::RolloutStatusRequest request;
  request.set_limits(true);
  const auto all = remote->ReadOrStale(&v1::Rollouts::Stub::Status, request, io.err);
  if (!all.ok()) return ReportRolloutError(all.status(), io);
  nlohmann::json rules = nlohmann::json::array();
  for (const auto& staged : all->prefixes()) {
    rules.push_back(RuleJson(staged.rule()));
    if (!common.json) io.out << RuleText(staged.rule()) << "\n";
  }
  nlohmann::json limits = nlohmann::json::array();
  for (const v1::LimitedPrefix& limited : all->limited()) {
    limits.push_back(LimitsJson(limited));
    if (!common.json) io.out << LimitsText(limited) << "\n";
  }
  if (common.json)
    io.out << SafeJson(
                  {{"header", HeaderJson(all->header())}, {"rules", rules}, {"limits", limits}})
           << "\n";
  io.out << std::flush;
  if (rules.empty() && limits.empty() && !common.json)
    io.err << "No prefix that you may read is staged or limited.\n";
  return kOk;
}

}  // namespace holdfast::ctl
