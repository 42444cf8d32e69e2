#include "ctl/output/site_report.h"

#include <algorithm>
#include <future>
#include <vector>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "base/user_text.h"
#include "ctl/output/output.h"
#include "ctl/remote/admin.h"
#include "holdfast/overview.grpc.pb.h"

namespace holdfast::ctl {
namespace {

v1::OverviewResponse OverviewAt(const std::string& text, const Common& common) {
  const auto endpoint = EndpointOf(text, common.tls);
  v1::OverviewResponse overview;
  if (!endpoint.ok()) return overview;
  AskEndpoint(common, *endpoint, common.timeout, [&](const auto& channel, auto* context) {
    return v1::Overview::NewStub(channel)->Get(context, {}, &overview);
  }).IgnoreError();
  return overview;
}

std::string ShownName(const v1::MemberOverview& member) {
  return member.name().empty() ? fmt::format("{:x}", member.id())
                               : base::EscapeForMessage(member.name());
}

double InMilliseconds(const v1::RoundTrip& trip) {
  return static_cast<double>(trip.microseconds()) / 1000;
}

}  // namespace

v1::OverviewResponse FetchOverview(const Common& common) {
  std::vector<std::future<v1::OverviewResponse>> asked;
  asked.reserve(common.endpoints.size());
  for (const std::string& endpoint : common.endpoints) {
    asked.push_back(std::async(std::launch::async, OverviewAt, endpoint, common));
  }
  for (auto& one : asked) {
    if (v1::OverviewResponse overview = one.get(); !overview.members().empty()) return overview;
  }
  return {};
}

std::string SitesText(const v1::OverviewResponse& overview) {
  const auto& members = overview.members();
  if (std::ranges::all_of(members, [](const auto& one) { return one.state().site().empty(); })) {
    return "";
  }
  std::vector<std::vector<std::string>> rows = {{"MEMBER", "SITE"}};
  for (const v1::MemberOverview& from : members) {
    rows.front().push_back("TO " + ShownName(from));
    const std::string& site = from.state().site();
    std::vector<std::string> row = {ShownName(from),
                                    site.empty() ? "-" : base::EscapeForMessage(site)};
    const auto& trips = from.state().round_trips();
    for (const v1::MemberOverview& to : members) {
      const auto trip = std::ranges::find(trips, to.id(), &v1::RoundTrip::member_id);
      row.push_back(trip == trips.end() ? "-" : fmt::format("{:.1f}ms", InMilliseconds(*trip)));
    }
    rows.push_back(std::move(row));
  }
  return "\n" + ColumnsText(rows);
}

void AddSiteFields(const v1::OverviewResponse& overview, uint64_t member_id, nlohmann::json& item) {
  const auto member = std::ranges::find(overview.members(), member_id, &v1::MemberOverview::id);
  if (member == overview.members().end()) return;
  if (const std::string& site = member->state().site(); !site.empty()) {
    item["site"] = site;
    item["site_is_critical"] = site == overview.critical_site();
  }
  for (const v1::RoundTrip& trip : member->state().round_trips()) {
    item["round_trips_ms"][fmt::format("{:x}", trip.member_id())] = InMilliseconds(trip);
  }
}

}  // namespace holdfast::ctl
