#include "server/doctor/site_coverage.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "base/strings.h"
#include "server/doctor/diagnosis.h"

namespace holdfast::server {
namespace {

std::string OthersText(int count) {
  return count > 1 ? fmt::format(" (and {} more)", count - 1) : "";
}

}  // namespace

void SiteCoverage::AddClient(const std::string& name, const std::string& host,
                             const v1::ReportRequest& report) {
  if (report.is_site_agent() || report.prefixes().empty()) return;
  const v1::ReportRequest::Site& site = report.site();
  for (const std::string& address : site.silent()) {
    if (silent_[address].count++ == 0) silent_[address].example = name + " at " + host;
  }
  if (site.is_overdue() && overdue_[name].count++ == 0)
    overdue_[name].example = fmt::format("{} at {}", name, host);
  // A new machine has no earlier data to keep. It starts only if the rejected key is a live value
  // with a default, and a checkup lists no other live values.
  for (const v1::PrefixReport& mirror : report.prefixes()) {
    if (mirror.hold() != "validator" || !mirror.live_keys().empty()) continue;
    verdicts_.insert({mirror.outage().has_defaults() ? kWithDefaults : kNo, name,
                      "it rejects the current data of " + base::Printable(mirror.prefix())});
  }
  if (site.is_fed()) {
    verdicts_.insert({kYes, name, ""});
    if (report.has_callers()) fed_agents_.insert(host);
    return;
  }
  const auto all_have = [&report](bool (v1::PrefixReport::Outage::*property)() const) {
    return std::ranges::all_of(report.prefixes(),
                               [property](const auto& one) { return (one.outage().*property)(); });
  };
  const Start start = all_have(&v1::PrefixReport::Outage::has_defaults) ? kWithDefaults : kNo;
  if (report.has_site()) {
    const std::string why = site.why().empty() ? "" : " (" + site.why() + ")";
    verdicts_.insert({start, name, "no site agent feeds it" + why});
  } else if (all_have(&v1::PrefixReport::Outage::behind_agent)) {
    behind_agents_.emplace(host, Verdict{start, name, "no site agent feeds its agent"});
  } else {
    verdicts_.insert({start, name, "it uses no site agents"});
  }
}

void SiteCoverage::Finish(v1::Diagnosis* diagnosis) const {
  AddProblems(diagnosis);
  std::set<Verdict> verdicts = verdicts_;
  for (const auto& [host, verdict] : behind_agents_)
    verdicts.insert(fed_agents_.contains(host) ? Verdict{kYes, verdict.service, ""} : verdict);
  // The clients of a service may differ, and the weakest speaks for it.
  std::set<std::string> listed;
  for (const auto& [start, service, reason] : verdicts) {
    if (!listed.insert(service).second || std::ssize(listed) > kOutlookLinesMax) continue;
    v1::Diagnosis::NewMachine& line = *diagnosis->add_new_machines();
    line.set_service(service);
    line.set_starts(std::array{"no", "defaults", "yes"}.at(start));
    const std::array outcomes = {"would not start, because ",
                                 "would start with only its defaults, because ",
                                 "would start from a site agent"};
    line.set_text(fmt::format("A new machine of {} {}{}", service, outcomes.at(start), reason));
  }
  if (std::ssize(listed) > kOutlookLinesMax) {
    diagnosis->add_gaps(
        fmt::format("the new machines of {} more services", listed.size() - kOutlookLinesMax));
  }
}

void SiteCoverage::AddProblems(v1::Diagnosis* diagnosis) const {
  for (const auto& [address, clients] : silent_) {
    AddProblem({"site-agent", address,
                fmt::format("the site agent {} does not respond to {}{}", address, clients.example,
                            OthersText(clients.count)),
                "Start it, or check its network and its log. If it is gone for good, set up "
                "another (docs/run/site-agents.md)",
                ""},
               diagnosis->mutable_problems());
  }
  for (const auto& [service, clients] : overdue_) {
    AddProblem({"member-fed", service,
                fmt::format("{}{} lists site agents, but none has fed it for ten minutes",
                            clients.example, OthersText(clients.count)),
                "Let the site agents mirror all its prefixes, and check their logs",
                "holdfastctl service add DIR SITE-AGENT --read PREFIX"},
               diagnosis->mutable_problems());
  }
}

}  // namespace holdfast::server
