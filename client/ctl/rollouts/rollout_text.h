// Rules and rollouts for people, and as `-w json` has them. Names and reasons are anybody's text,
// so nothing that a terminal would obey comes out of here.
#pragma once

#include <string>

#include <nlohmann/json_fwd.hpp>

#include "holdfast/rollouts.pb.h"

namespace holdfast::ctl {

// These three are one line each, without a newline.
std::string RuleText(const v1::Rule& rule);
// "trying, step 1 of 3 (1): 1 of 200 mirrors serve it". `progress` may be null.
std::string StateText(const v1::Rollout& rollout, const v1::RolloutProgress* progress);
// ", 41s left"; empty if that is not known.
std::string TimeLeftText(const v1::RolloutProgress& progress);
// The rule, and a few lines for each rollout.
std::string StagedPrefixText(const v1::RolloutStatusResponse::Prefix& staged);

nlohmann::json RuleJson(const v1::Rule& rule);
nlohmann::json RolloutJson(const v1::Rollout& rollout);
nlohmann::json StagedPrefixJson(const v1::RolloutStatusResponse::Prefix& staged);

}  // namespace holdfast::ctl
