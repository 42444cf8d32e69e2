#include "ctl/rollouts/rollout_text.h"

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "base/user_text.h"
#include "ctl/common/moment.h"
#include "ctl/common/shell_line.h"
#include "ctl/output/changes_json.h"
#include "ctl/output/changes_text.h"

namespace holdfast::ctl {
namespace {

constexpr size_t kOutcomeBytesShown = 2000;
constexpr size_t kDifferenceLinesShown = 20;

std::string ShownText(const std::string& text) {
  return base::EscapeForMessage(text, kOutcomeBytesShown);
}

std::string MillisecondsText(int64_t ms) { return absl::FormatDuration(absl::Milliseconds(ms)); }

bool IsActive(const v1::Rollout& rollout) {
  return rollout.state() == v1::Rollout::TRYING || rollout.state() == v1::Rollout::WATCHING;
}

std::string TrialText(const v1::Rollout& rollout, const v1::RolloutProgress& progress) {
  if (rollout.step() >= progress.steps() && progress.left_ms() == 0 &&
      progress.waiting_for().empty())
    return "about to be committed";
  std::string text = fmt::format("trying, {}: served by {} of {}",
                                 rollout.step() >= progress.steps()
                                     ? "on the remaining services"
                                     : fmt::format("step {} of {} ({})", rollout.step() + 1,
                                                   progress.steps(), ShownText(progress.step())),
                                 progress.serving(), Pluralize(progress.mirrors(), "mirror"));
  if (progress.failed() > 0) text += fmt::format(", {} failed", progress.failed());
  if (progress.silent() > 0) text += fmt::format(", {} silent", progress.silent());
  if (!progress.waiting_for().empty()) text += "; waiting for " + ShownText(progress.waiting_for());
  if (progress.awaits_approval()) {
    text += ": " + ShellLine("holdfastctl rollout next", rollout.prefix(),
                             fmt::format("--id {} --step {}", rollout.id(), rollout.step() + 1));
  }
  return text;
}

// The word "passed" would claim more than the cluster knows, so what was seen takes its place.
std::string VerdictText(const v1::RolloutProgress::Service& service) {
  if (service.why().empty()) return ShownText(service.verdict());
  if (service.verdict() == "passed") return ShownText(service.why());
  return fmt::format("{} ({})", ShownText(service.verdict()), ShownText(service.why()));
}

std::string ProposalText(const v1::Rollout& rollout) {
  std::string text = fmt::format("{}, proposed {}", Pluralize(rollout.keys(), "key"),
                                 TimeText(rollout.proposed_ms()));
  if (!rollout.proposer().empty()) text += " by " + ShownText(rollout.proposer());
  if (!rollout.from().empty()) text += " from " + ShownText(rollout.from());
  if (rollout.plain()) text += " with plain writes";
  return rollout.why().empty() ? text : fmt::format("{}: {}", text, ShownText(rollout.why()));
}

}  // namespace

std::string RuleText(const v1::Rule& rule) {
  return fmt::format(
      "{} is staged: steps {}; step time {}; watch time {}; gives up after {}; tolerates {}; plain "
      "writes {}{}{}",
      ShownText(rule.prefix()), ShownText(rule.steps()), MillisecondsText(rule.step_ms()),
      MillisecondsText(rule.watch_ms()), MillisecondsText(rule.give_up_ms()), rule.tolerate(),
      rule.propose_plain_writes() ? "become proposals" : "are refused",
      rule.services().empty() ? "" : "; services ",
      ShownText(fmt::to_string(fmt::join(rule.services(), ", "))));
}

std::string StateText(const v1::Rollout& rollout, const v1::RolloutProgress* progress) {
  const std::string outcome = rollout.outcome().empty() ? "" : ": " + ShownText(rollout.outcome());
  std::string caveat = ShownText(rollout.evidence());
  if (!rollout.caveat().empty())
    caveat += (caveat.empty() ? "" : "; ") + ShownText(rollout.caveat());
  const std::string seen_on_trial = caveat.empty() ? "" : " (on trial: " + caveat + ")";
  if (!caveat.empty()) caveat = " (" + caveat + ")";
  switch (rollout.state()) {
    case v1::Rollout::WAITING:
      return "waiting to start";
    case v1::Rollout::TRYING:
      return progress != nullptr ? TrialText(rollout, *progress)
                                 : fmt::format("trying, step {}", rollout.step() + 1);
    case v1::Rollout::WATCHING:
      return fmt::format("committed at revision {}, and reverted if mirrors fail soon{}",
                         rollout.committed_revision(), caveat);
    case v1::Rollout::COMMITTED:
      return fmt::format("committed at revision {}{}{}", rollout.committed_revision(), caveat,
                         outcome);
    case v1::Rollout::HALTED:
      return "halted" + outcome + seen_on_trial;
    case v1::Rollout::REVERTED:
      return fmt::format("reverted at revision {}{}{}", rollout.reverted_revision(), outcome,
                         seen_on_trial);
    case v1::Rollout::UNCHANGED:
      return "done: the keys have these values already";
    case v1::Rollout::REPLACED:
      return "replaced" + outcome;
    default:
      return "in a state of a later release";
  }
}

std::string TimeLeftText(const v1::RolloutProgress& progress) {
  if (progress.left_ms() <= 0 || !progress.waiting_for().empty()) return "";
  const absl::Duration left = absl::Ceil(absl::Milliseconds(progress.left_ms()), absl::Seconds(1));
  return fmt::format(", {} left", absl::FormatDuration(left));
}

std::string StagedPrefixText(const v1::RolloutStatusResponse::Prefix& staged, Values values) {
  std::string text = RuleText(staged.rule()) + "\n";
  if (staged.rollouts().empty()) text += "  no rollout\n";
  for (const v1::Rollout& rollout : staged.rollouts()) {
    const v1::RolloutProgress& progress =
        IsActive(rollout) ? staged.progress() : v1::RolloutProgress::default_instance();
    text += fmt::format("  rollout {}: {}{}\n    {}\n", rollout.id(), StateText(rollout, &progress),
                        TimeLeftText(progress), ProposalText(rollout));
    for (const std::string& note : progress.notes())
      text += fmt::format("    {}\n", ShownText(note));
    for (const std::string& mirror : progress.on_trial())
      text += fmt::format("    on trial: {}\n", ShownText(mirror));
    for (const auto& service : progress.services()) {
      text += fmt::format("    service {}: {}\n", ShownText(service.name()), VerdictText(service));
    }
    for (const v1::Difference& difference : rollout.differences()) {
      const std::string lines = DifferenceText(difference, values, kDifferenceLinesShown);
      for (const absl::string_view line : absl::StrSplit(lines, '\n', absl::SkipEmpty()))
        absl::StrAppend(&text, "    ", line, "\n");
    }
  }
  return text;
}

nlohmann::json RuleJson(const v1::Rule& rule) {
  return {{"prefix", absl::Base64Escape(rule.prefix())},
          {"staged", rule.staged()},
          {"steps", rule.steps()},
          {"step_ms", rule.step_ms()},
          {"watch_ms", rule.watch_ms()},
          {"give_up_ms", rule.give_up_ms()},
          {"tolerate", rule.tolerate()},
          {"services", std::vector<std::string>(rule.services().begin(), rule.services().end())},
          {"propose_plain_writes", rule.propose_plain_writes()}};
}

nlohmann::json RolloutJson(const v1::Rollout& rollout, Values values) {
  nlohmann::json differences = nlohmann::json::array();
  for (const v1::Difference& one : rollout.differences())
    differences.push_back(DifferenceJson(one, values));
  return {{"id", rollout.id()},
          {"prefix", absl::Base64Escape(rollout.prefix())},
          {"state", absl::AsciiStrToLower(v1::Rollout::State_Name(rollout.state()))},
          {"step", rollout.step()},
          {"keys", rollout.keys()},
          {"bytes", rollout.bytes()},
          {"proposer", rollout.proposer()},
          {"from", rollout.from()},
          {"why", rollout.why()},
          {"proposed_ms", rollout.proposed_ms()},
          {"changed_ms", rollout.changed_ms()},
          {"committed_revision", rollout.committed_revision()},
          {"reverted_revision", rollout.reverted_revision()},
          {"outcome", rollout.outcome()},
          {"caveat", rollout.caveat()},
          {"evidence", rollout.evidence()},
          {"differences", differences}};
}

nlohmann::json StagedPrefixJson(const v1::RolloutStatusResponse::Prefix& staged, Values values) {
  nlohmann::json out = {{"rule", RuleJson(staged.rule())}, {"rollouts", nlohmann::json::array()}};
  for (const v1::Rollout& rollout : staged.rollouts())
    out["rollouts"].push_back(RolloutJson(rollout, values));
  if (!staged.has_progress()) return out;
  const v1::RolloutProgress& progress = staged.progress();
  nlohmann::json services = nlohmann::json::array();
  for (const auto& one : progress.services())
    services.push_back({{"name", one.name()}, {"verdict", one.verdict()}, {"why", one.why()}});
  out["progress"] = {
      {"services", services},
      {"steps", progress.steps()},
      {"step", progress.step()},
      {"mirrors", progress.mirrors()},
      {"unable", progress.unable()},
      {"chosen", progress.chosen()},
      {"serving", progress.serving()},
      {"failed", progress.failed()},
      {"silent", progress.silent()},
      {"left_ms", progress.left_ms()},
      {"waiting_for", progress.waiting_for()},
      {"awaits_approval", progress.awaits_approval()},
      {"on_trial",
       std::vector<std::string>(progress.on_trial().begin(), progress.on_trial().end())},
      {"notes", std::vector<std::string>(progress.notes().begin(), progress.notes().end())}};
  return out;
}

}  // namespace holdfast::ctl
