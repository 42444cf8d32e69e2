#include "server/doctor/endpoint_coverage.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "base/user_text.h"

namespace holdfast::server {

EndpointCoverage::EndpointCoverage(const v1::OverviewResponse& overview,
                                   const std::vector<v1::Checkup>& checkups) {
  for (const v1::MemberOverview& member : overview.members()) {
    members_.insert(member.id());
    if (!member.has_state()) continue;
    const auto checkup = std::ranges::find(checkups, member.id(), &v1::Checkup::author);
    if (checkup == checkups.end()) continue;
    if (member.role() == v1::MemberRole::VOTER && !member.state().paused() &&
        absl::Milliseconds(checkup->uptime_ms()) >= kSettleTime)
      reachable_[member.id()] = base::EscapeForMessage(member.name());
  }
}

std::string EndpointCoverage::Check(const v1::ReportRequest& report,
                                    absl::Duration known_for) const {
  const auto is_behind_agent = [](const v1::PrefixReport& one) {
    return one.outage().behind_agent();
  };
  // A client with one endpoint sends no probes, and an agent reports its own endpoints.
  if (report.endpoints_size() < 2 || known_for < kSettleTime ||
      (!report.has_site() && std::ranges::any_of(report.prefixes(), is_behind_agent)))
    return "";
  std::map<uint64_t, std::string> missing = reachable_;
  std::set<std::string> lost;
  for (const v1::ReportRequest::Endpoint& endpoint : report.endpoints()) {
    missing.erase(endpoint.member_id());
    if (!members_.contains(endpoint.member_id())) lost.insert(endpoint.address());
  }
  if (lost.empty() || missing.empty()) return "";
  std::set<std::string> names;
  for (const auto& [id, name] : missing) names.insert(name);
  return fmt::format("finds no member at {}, and has no endpoint that reaches member {}",
                     fmt::join(lost, " or "), fmt::join(names, " or "));
}

}  // namespace holdfast::server
