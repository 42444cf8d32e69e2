#include "server/request/visibility.h"

#include <fmt/format.h>

#include <cstdint>
#include <set>
#include <string>

#include "protocol/record_digest.h"

namespace holdfast::server {
namespace {

bool NamesAnyPrefix(const v1::ReportRequest& report) {
  return report.prefixes_size() + report.never_stale_size() + report.former_prefixes_size() > 0;
}

// Whoever knows a client's id can replace its report, including that of its other prefixes. The
// alias has too few bits to reveal the id, and is the same at every member.
std::string AliasOfClient(std::string_view id) {
  return fmt::format("{:012x}", protocol::DigestOfContent(id, "").high >> 16);
}

}  // namespace

bool Visibility::IsOwnName(std::string_view name) const {
  return caller_.CheckUser().ok() && caller_.user() != nullptr && caller_.user()->name() == name;
}

v1::ReportRequest Visibility::PartOf(const v1::ReportRequest& report) const {
  v1::ReportRequest part;
  part.set_name(report.name());
  part.set_version(report.version());
  *part.mutable_endpoints() = report.endpoints();
  part.set_is_site_agent(report.is_site_agent());
  if (report.has_site()) *part.mutable_site() = report.site();
  for (const v1::PrefixReport& mirror : report.prefixes()) {
    if (MayRead(mirror.prefix())) *part.add_prefixes() = mirror;
  }
  for (const std::string& prefix : report.never_stale()) {
    if (MayRead(prefix)) part.add_never_stale(prefix);
  }
  for (const std::string& prefix : report.former_prefixes()) {
    if (MayRead(prefix)) part.add_former_prefixes(prefix);
  }
  // The reason may name any of the client's prefixes.
  if (part.has_site() && part.prefixes_size() < report.prefixes_size())
    part.mutable_site()->clear_why();
  return part;
}

v1::ClientsResponse Visibility::PartOf(const v1::ClientsResponse& listing) const {
  v1::ClientsResponse part;
  *part.mutable_header() = listing.header();
  part.set_limited(true);
  for (const v1::ClientsResponse::Client& client : listing.clients()) {
    v1::ReportRequest report = PartOf(client.report());
    if (!NamesAnyPrefix(report)) continue;
    report.set_client_id(AliasOfClient(client.report().client_id()));
    v1::ClientsResponse::Client& shown = *part.add_clients();
    *shown.mutable_report() = std::move(report);
    shown.set_peer(client.peer());
    shown.set_heard_ms_ago(client.heard_ms_ago());
  }
  return part;
}

std::vector<raft::v1::ClientCensus> Visibility::PartOf(
    std::vector<raft::v1::ClientCensus> censuses) const {
  for (raft::v1::ClientCensus& census : censuses) {
    std::set<uint32_t> readable;
    for (int i = 0; i < census.sayings_size(); ++i) {
      if (MayRead(census.sayings(i).prefix())) readable.insert(static_cast<uint32_t>(i));
    }
    // A client appears only through its mirrors.
    for (raft::v1::ClientCensus::Client& client : *census.mutable_clients()) {
      const raft::v1::ClientCensus::Client all = client;
      client.clear_sayings();
      client.clear_revisions();
      for (int i = 0; i < all.sayings_size() && i < all.revisions_size(); ++i) {
        if (!readable.contains(all.sayings(i))) continue;
        client.add_sayings(all.sayings(i));
        client.add_revisions(all.revisions(i));
      }
    }
  }
  return censuses;
}

v1::Checkup Visibility::PartOf(const v1::Checkup& checkup) const {
  v1::Checkup part;
  part.set_author(checkup.author());
  part.set_uptime_ms(checkup.uptime_ms());
  part.set_has_restarted(checkup.has_restarted());
  part.set_is_truncated(checkup.is_truncated());
  part.set_omits_check_ins(checkup.omits_check_ins());
  part.set_names_prefixes(checkup.names_prefixes());
  for (const v1::Diagnosis::Problem& problem : checkup.problems()) {
    if (problem.has_prefix() && MayRead(problem.prefix())) *part.add_problems() = problem;
  }
  for (const v1::Checkup::Unreported& mirrors : checkup.unreported_by_prefix()) {
    if (MayRead(mirrors.prefix())) part.set_unreported(part.unreported() + mirrors.count());
  }
  for (const v1::Checkup::Certificate& certificate : checkup.certificates()) {
    if (IsOwnName(certificate.name())) *part.add_certificates() = certificate;
  }
  for (const v1::Checkup::Rejection& rejection : checkup.rejections()) {
    // The name in a peer's certificate is that of a member.
    if (rejection.credential() != "peer" && IsOwnName(rejection.name()))
      *part.add_rejections() = rejection;
  }
  for (const v1::ReportRequest& report : checkup.reports()) {
    v1::ReportRequest& visible = *part.add_reports() = PartOf(report);
    // This says only that the client is an agent.
    if (report.has_callers()) visible.set_callers(0);
  }
  return part;
}

std::vector<v1::Checkup> Visibility::PartOf(const std::vector<v1::Checkup>& checkups) const {
  std::vector<v1::Checkup> parts;
  std::set<uint64_t> visible;
  for (const v1::Checkup& checkup : checkups) {
    const v1::Checkup& part = parts.emplace_back(PartOf(checkup));
    for (const v1::Checkup::Client& client : checkup.clients()) {
      if (std::cmp_less(client.report(), part.reports_size()) &&
          NamesAnyPrefix(part.reports(static_cast<int>(client.report()))))
        visible.insert(client.id());
    }
  }
  // A member may know a client only from the report of its exit, which names no prefix.
  for (size_t i = 0; i < checkups.size(); ++i) {
    for (const v1::Checkup::Client& client : checkups[i].clients()) {
      if (visible.contains(client.id())) *parts[i].add_clients() = client;
    }
  }
  return parts;
}

}  // namespace holdfast::server
