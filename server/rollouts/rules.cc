#include "server/rollouts/rules.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <utility>

#include "absl/strings/numbers.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "protocol/labels.h"
#include "server/apply/credential_prefixes.h"
#include "server/apply/staging_keys.h"

namespace holdfast::server {
namespace {

constexpr std::string_view kApprovalStep = "approval";

absl::Status InvalidRule(std::string_view why) {
  return absl::InvalidArgumentError(fmt::format("holdfast: {}", why));
}

bool ParseAmount(std::string_view text, RolloutStep* step) {
  if (text == "all") text = "100%";
  if (text.ends_with('%')) {
    text.remove_suffix(1);
    return absl::SimpleAtod(base::ToAbsl(text), &step->percent) && step->percent > 0 &&
           step->percent <= 100;
  }
  step->count = base::ParseInteger<int64_t>(text, 1, INT32_MAX).value_or(0);
  return step->count > 0;
}

absl::StatusOr<RolloutStep> ParseStep(std::string_view text) {
  RolloutStep step;
  step.is_approval = text == kApprovalStep;
  if (step.is_approval) return step;
  const size_t colon = text.rfind(':');
  const size_t equal = text.find('=');
  const bool has_label = colon != std::string_view::npos;
  if ((has_label && equal > colon) ||
      !ParseAmount(base::Trim(has_label ? text.substr(colon + 1) : text), &step)) {
    return InvalidRule(fmt::format(
        "the step '{}' is invalid: write a number of mirrors (3) or a share of them (10%), "
        "optionally after a label (site=fra1:10%), or the word approval, and put commas between "
        "the steps",
        base::EscapeForMessage(text)));
  }
  if (!has_label) return step;
  step.label = base::Trim(text.substr(0, equal));
  step.value = base::Trim(text.substr(equal + 1, colon - equal - 1));
  if (const absl::Status status = protocol::CheckLabel(step.label, step.value); !status.ok()) {
    return InvalidRule(base::Message(status));
  }
  return step;
}

absl::Status CheckRulePrefix(std::string_view prefix) {
  if (prefix.empty() || prefix.size() > kRulePrefixBytesMax) {
    return InvalidRule(fmt::format("a rule needs a prefix of 1 to {} bytes", kRulePrefixBytesMax));
  }
  if (PrefixesOverlap(prefix, kMembersPrefix)) {
    return InvalidRule(fmt::format("{} cannot be staged, because members keep their own keys in {}",
                                   base::EscapeForMessage(prefix), kMembersPrefix));
  }
  for (const std::string_view credentials : kWellKnownCredentialPrefixes) {
    if (!PrefixesOverlap(prefix, credentials)) continue;
    return InvalidRule(
        fmt::format("{} cannot be staged, because it overlaps {}, where a revocation must take "
                    "effect at once: stage only a prefix that holds configuration",
                    base::EscapeForMessage(prefix), credentials));
  }
  return absl::OkStatus();
}

absl::Status CheckRuleTime(std::string_view name, int64_t ms, absl::Duration minimum) {
  if (absl::Milliseconds(ms) >= minimum && absl::Milliseconds(ms) <= kRuleTimeMax) {
    return absl::OkStatus();
  }
  return InvalidRule(fmt::format("the {} must be from {} to {}", name,
                                 absl::FormatDuration(minimum),
                                 absl::FormatDuration(kRuleTimeMax)));
}

}  // namespace

int64_t RolloutStep::Target(int64_t mirrors) const {
  if (count > 0) return std::min(count, mirrors);
  return static_cast<int64_t>(std::ceil(static_cast<double>(mirrors) * percent / 100));
}

std::string RolloutStep::ToString() const {
  if (is_approval) return std::string(kApprovalStep);
  const std::string amount = count > 0 ? std::to_string(count) : fmt::format("{}%", percent);
  return label.empty() ? amount : fmt::format("{}={}:{}", label, value, amount);
}

absl::StatusOr<std::vector<RolloutStep>> ParseSteps(std::string_view text) {
  std::vector<std::string_view> items = base::SplitCommaList(text);
  if (items.size() > 1 && items.back() == "all") items.pop_back();
  if (items.empty() || items.size() > kRolloutStepsMax) {
    return InvalidRule(fmt::format("a rule needs 1 to {} steps before the commit, such as '{}'",
                                   kRolloutStepsMax, kDefaultSteps));
  }
  std::vector<RolloutStep> steps;
  for (const std::string_view item : items) {
    absl::StatusOr<RolloutStep> step = ParseStep(item);
    if (!step.ok()) return step.status();
    steps.push_back(*std::move(step));
  }
  return steps;
}

uint32_t TestStepsBegun(const std::vector<RolloutStep>& steps, const v1::Rollout& rollout) {
  if (rollout.state() != v1::Rollout::TRYING) return 0;
  const int begun = rollout.step() + (rollout.has_step_first() ? 1 : 0);
  uint32_t candidates = 0;
  uint32_t tests = 0;
  for (size_t i = 0; i < steps.size(); ++i) {
    if (steps[i].label == protocol::kCheckLabel) {
      tests = candidates;
    } else if (std::cmp_less(i, begun) && !steps[i].label.empty() && steps[i].percent == 100) {
      candidates |= uint32_t{1} << i;
    }
  }
  return tests;
}

absl::StatusOr<v1::Rule> CompleteRule(v1::Rule rule) {
  rule.DiscardUnknownFields();
  if (absl::Status status = CheckRulePrefix(rule.prefix()); !status.ok()) return status;
  if (!rule.staged()) return InvalidRule("the rule has no effect: set staged");
  const auto steps = ParseSteps(rule.steps().empty() ? kDefaultSteps : rule.steps());
  if (!steps.ok()) return steps.status();
  rule.clear_steps();
  for (const RolloutStep& step : *steps) {
    rule.mutable_steps()->append(rule.steps().empty() ? "" : ", ").append(step.ToString());
  }
  if (rule.services_size() > kRuleServicesMax)
    return InvalidRule(fmt::format("a rule can name at most {} services", kRuleServicesMax));
  for (const std::string& service : rule.services()) {
    const absl::Status status = protocol::CheckLabel(protocol::kKindLabel, service);
    if (!status.ok())
      return InvalidRule(
          fmt::format("a service's name must be a valid label: {}", base::Message(status)));
  }
  if (!rule.has_step_ms()) rule.set_step_ms(absl::ToInt64Milliseconds(kDefaultStepTime));
  if (!rule.has_watch_ms()) rule.set_watch_ms(absl::ToInt64Milliseconds(kDefaultWatchTime));
  if (!rule.has_give_up_ms()) rule.set_give_up_ms(absl::ToInt64Milliseconds(kDefaultGiveUpTime));
  absl::Status status = CheckRuleTime("step time", rule.step_ms(), absl::Milliseconds(100));
  status.Update(CheckRuleTime("watch time", rule.watch_ms(), absl::ZeroDuration()));
  status.Update(CheckRuleTime("time to give up", rule.give_up_ms(), absl::Seconds(5)));
  if (!status.ok()) return status;
  return rule;
}

}  // namespace holdfast::server
