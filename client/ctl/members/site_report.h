// The sites of the members and the round trips between them, for `holdfastctl status`.
#pragma once

#include <cstdint>
#include <string>

#include <nlohmann/json_fwd.hpp>

#include "client/ctl/commands.h"
#include "holdfast/overview.pb.h"

namespace holdfast::ctl {

// Asks all endpoints at once, and returns the first overview in their order. It is empty if none
// has one, as with etcd.
v1::OverviewResponse AskOverview(const Common& common);

// A table that follows the status. Empty unless a member has a site, because scripts that were
// written before there were sites read every line as an endpoint.
std::string SitesText(const v1::OverviewResponse& overview);

// Adds the fields that are known to the JSON object of one member.
void AddSiteFields(const v1::OverviewResponse& overview, uint64_t member_id, nlohmann::json& item);

}  // namespace holdfast::ctl
