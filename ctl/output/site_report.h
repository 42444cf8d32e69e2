// Reports the site (such as the data center) of each member, and the round-trip times between the
// members, for `holdfastctl status`.
#pragma once

#include <cstdint>
#include <string>

#include <nlohmann/json_fwd.hpp>

#include "ctl/common/commands.h"
#include "holdfast/overview.pb.h"

namespace holdfast::ctl {

// Asks all endpoints concurrently for their overview of the cluster, and returns the first one in
// the order of the endpoints. The result is empty if no endpoint has one, as with etcd. `common`
// has holdfastctl's global options, such as the endpoints and the login.
v1::OverviewResponse FetchOverview(const Common& common);

// Returns the table that follows the status. It is empty unless a member has a site, because
// scripts that do not know about sites read every line as an endpoint.
std::string SitesText(const v1::OverviewResponse& overview);

// Adds the member's site and round-trip times, if they are known, to its JSON object `item`.
void AddSiteFields(const v1::OverviewResponse& overview, uint64_t member_id, nlohmann::json& item);

}  // namespace holdfast::ctl
