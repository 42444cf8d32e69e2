#include "ctl/members/status_commands.h"

#include <algorithm>
#include <future>
#include <map>
#include <string>
#include <vector>

#include <fmt/format.h>

#include "base/strings.h"
#include "base/user_text.h"
#include "ctl/output/changes_text.h"
#include "ctl/output/output.h"
#include "ctl/output/site_report.h"
#include "ctl/remote/admin.h"
#include "ctl/remote/member_admin.h"
#include "ctl/remote/remote.h"

namespace holdfast::ctl {
namespace {

// As the member has them that is furthest: one that lags may not know that they are done.
std::string UnfinishedText(const Common& common, const std::vector<EndpointStatus>& all) {
  const auto furthest = std::ranges::max_element(
      all, {}, [](const EndpointStatus& one) { return one.repairs.header().revision(); });
  std::string out;
  for (const v1::Repair& repair : furthest->repairs.repairs())
    out += UnfinishedRollbackText(common, repair);
  return out.empty() ? out : "\n" + out;
}

// Empty unless two endpoints belong to different stores of one cluster, or one replaced the other.
std::string TwoStoresText(const std::vector<EndpointStatus>& all) {
  std::vector<std::pair<std::string, protocol::StoreId>> stores;
  for (const EndpointStatus& one : all) {
    if (!one.status.ok() || !one.info.store.known()) continue;
    protocol::StoreId store = one.info.store;
    store.cluster_id = one.status->header().cluster_id();
    for (const auto& [endpoint, other] : stores) {
      const protocol::Lineage lineage = protocol::Compare(store, other);
      const bool related = lineage != protocol::Lineage::kUnrelated;
      if (store == other) continue;
      if (!related && store.cluster_id != other.cluster_id) {
        return fmt::format(
            "{} and {} belong to different clusters ({:x} and {:x}), so clients of both get "
            "different data: check the endpoints, and each member's initial-cluster",
            endpoint, one.endpoint, other.cluster_id, store.cluster_id);
      }
      return fmt::format(
          "{} and {} are two different stores (incarnations {:x} and {:x}): {} "
          "(docs/run/two-stores.md)",
          endpoint, one.endpoint, other.incarnation, store.incarnation,
          related
              ? "choose with `holdfastctl store keep` between the newer and the older one, at " +
                    (lineage == protocol::Lineage::kOlder ? one.endpoint : endpoint)
              : "stop one of them");
    }
    stores.emplace_back(one.endpoint, store);
  }
  return "";
}

// Of a command that asks every endpoint, and has shown what each said.
ExitCode ExitCodeOfEndpoint(const absl::Status& status) {
  return status.ok() ? kOk : IsAccessDenied(status) ? kRefused : kUnavailable;
}

}  // namespace

ExitCode Status(const Common& common, Io io) {
  const auto client = OpenClient(common);  // checks the endpoints, once for all
  if (!client.ok()) return ReportUsageError(client.status(), io);
  auto asked = std::async(std::launch::async, FetchOverview, common);
  const auto all = AskStatus(common);
  const v1::OverviewResponse overview = asked.get();
  io.out << (common.json ? StatusJson(all, overview)
                         : StatusText(all) + UnfinishedText(common, all) + SitesText(overview))
         << std::flush;
  if (!overview.critical_site().empty()) {
    io.err << "holdfastctl: warning: the cluster would lose its quorum if site "
           << base::Printable(overview.critical_site()) << " failed\n";
  }
  ExitCode worst = kOk;
  for (const auto& one : all) {
    // A paused member has responded, like one that has no leader.
    if (!IsPausedMember(one.status.status()))
      worst = std::max(worst, ExitCodeOfEndpoint(one.status.status()));
  }
  if (const std::string split = TwoStoresText(all); !split.empty()) {
    io.err << "holdfastctl: " << split << "\n";
    return kRefused;
  }
  return worst;
}

ExitCode Health(const Common& common, Io io) {
  if (const auto client = OpenClient(common); !client.ok())
    return ReportUsageError(client.status(), io);
  const auto all = AskHealth(common);
  io.out << (common.json ? HealthJson(all) : HealthText(all)) << std::flush;
  ExitCode worst = kOk;
  for (const auto& one : all) worst = std::max(worst, ExitCodeOfEndpoint(one.status));
  return worst;
}

ExitCode ListMembers(const Common& common, Io io) {
  const auto client = OpenClient(common);  // checks the endpoints, once for all
  if (!client.ok()) return ReportUsageError(client.status(), io);
  const auto members = AskMembers(common);
  if (!members.ok()) return ReportFailure(members.status(), io);
  const auto roles = AskRoles(common);
  const auto format = common.json ? MembersJson : common.table ? MembersTable : MembersText;
  io.out << format(*members, roles) << std::flush;
  if (!members->linearizable) {
    io.err
        << "holdfastctl: no quorum responded; this is one member's local view and may be stale\n";
  }
  return kOk;
}

}  // namespace holdfast::ctl
