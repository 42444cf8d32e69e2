// Implements `holdfastctl rule`, which sets, removes and lists the rules that make prefixes staged.
#include <map>
#include <string>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "base/user_text.h"
#include "client/ctl/changes/changes_json.h"
#include "client/ctl/changes/changes_remote.h"
#include "client/ctl/changes/changes_text.h"
#include "client/ctl/changes/moment.h"
#include "client/ctl/rollouts/rollout_commands.h"
#include "client/ctl/rollouts/rollout_text.h"
#include "holdfast/rollouts.grpc.pb.h"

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

}  // namespace

ExitCode SetRule(const Common& common, const RolloutArgs& args, Io io) {
  auto remote = ChangesRemote::Open(common, common.timeout + kRolloutCallSlack);
  if (!remote.ok()) return Complain(remote.status(), io.err);
  v1::SetRuleRequest request;
  *request.mutable_rule() = args.rule;
  request.mutable_rule()->set_prefix(args.prefix);
  request.set_why(common.why);
  const auto response = remote->Write(&v1::Rollouts::Stub::SetRule, request);
  if (!response.ok()) return ReportRolloutError(response.status(), io);
  io.out << (common.json ? SafeJson({{"header", HeaderJson(response->header())},
                                     {"rule", RuleJson(response->rule())}})
                         : RuleText(response->rule()))
         << "\n"
         << std::flush;
  if (!args.prefix.ends_with('/')) {
    io.err << fmt::format(
        "holdfastctl: warning: the prefix does not end with /, so the rule applies "
        "to every key that begins with {}\n",
        base::EscapeForMessage(args.prefix));
  }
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
  const auto all =
      remote->ReadOrStale(&v1::Rollouts::Stub::Status, v1::RolloutStatusRequest(), io.err);
  if (!all.ok()) return ReportRolloutError(all.status(), io);
  nlohmann::json rules = nlohmann::json::array();
  for (const auto& staged : all->prefixes()) {
    rules.push_back(RuleJson(staged.rule()));
    if (!common.json) io.out << RuleText(staged.rule()) << "\n";
  }
  if (common.json)
    io.out << SafeJson({{"header", HeaderJson(all->header())}, {"rules", rules}}) << "\n";
  io.out << std::flush;
  if (rules.empty() && !common.json) io.err << "No prefix that you may read is staged.\n";
  return kOk;
}

}  // namespace holdfast::ctl
