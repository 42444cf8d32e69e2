// Formats staged rollouts and their rules as text, and as JSON for `-w json`. A rollout serves a
// proposed change to a growing number of mirrors (the copies of a prefix in clients) before it
// commits the change. The rule of the prefix defines the steps. Names and reasons are untrusted, so
// terminal control sequences in them are escaped.
#pragma once

#include <string>

#include <nlohmann/json_fwd.hpp>

#include "ctl/output/shown_values.h"
#include "holdfast/rollouts.pb.h"

namespace holdfast::ctl {

// RuleText, StateText and TimeLeftText each return a single line, without a newline.
std::string RuleText(const v1::Rule& rule);
// Returns text such as "trying, step 1 of 3 (1): served by 1 of 200 mirrors". `progress` supplies
// the details of the current step. If it is null, only the step's number is given.
std::string StateText(const v1::Rollout& rollout, const v1::RolloutProgress* progress);
// Returns text such as ", 41s left", or "" if the remaining time is not known.
std::string TimeLeftText(const v1::RolloutProgress& progress);
// Returns the rule of a prefix, followed by a few lines for each of its rollouts.
std::string StagedPrefixText(const v1::RolloutStatusResponse::Prefix& staged, Values values);

nlohmann::json RuleJson(const v1::Rule& rule);
nlohmann::json RolloutJson(const v1::Rollout& rollout, Values values);
nlohmann::json StagedPrefixJson(const v1::RolloutStatusResponse::Prefix& staged, Values values);

}  // namespace holdfast::ctl
