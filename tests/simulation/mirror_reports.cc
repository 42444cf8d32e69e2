#include "tests/simulation/mirror_reports.h"

#include <algorithm>

#include "tests/simulation/world.h"

namespace holdfast::simulation {
namespace {

bool IsDuring(const ObservedCheckIn& check_in, const RolloutRecord& record) {
  if (check_in.at > record.ended_at) return false;
  if (!check_in.response.has_value()) return check_in.at >= record.proposed_at - kHealingTime;
  return check_in.response->incarnation() == record.incarnation &&
         check_in.response->revision() >= record.id;
}

MirrorReport ReportIn(const ObservedCheckIn& check_in, const v1::MirrorCheckIn& mirror,
                      int64_t rollout) {
  MirrorReport report = {.at = check_in.at, .request = &check_in.request, .mirror = &mirror};
  for (const v1::MirrorCheckIn::Trial& trial : mirror.trials()) {
    if (trial.rollout() == rollout && trial.predecessor() == 0 && report.trial == nullptr)
      report.trial = &trial;
  }
  if (!check_in.response.has_value()) return report;
  report.response = &*check_in.response;
  report.gets_change = std::ranges::any_of(report.response->offers(), [&](const auto& offer) {
    return offer.mirror() == mirror.id() && offer.rollout() == rollout && !offer.changes().empty();
  });
  return report;
}

}  // namespace

std::pair<std::string, std::string> ReportsOfMirror::Service() const {
  const std::string& name = client().name();
  return {name.substr(0, name.find_first_of("0123456789")), reports.front().mirror->prefix()};
}

bool ReportsOfMirror::HasLabel(const std::string& label) const {
  return label.empty() || std::ranges::any_of(client().labels(), [&](const auto& entry) {
           return entry.first + "=" + entry.second == label;
         });
}

bool ReportsOfMirror::Any(const std::function<bool(const MirrorReport&)>& matches) const {
  return std::ranges::any_of(reports, matches);
}

bool ReportsOfMirror::SaidFarewell() const {
  return Any([](const MirrorReport& one) { return one.request->leaving() && !one.hangs; });
}

bool ReportsOfMirror::ReportedError() const {
  return Any([](const MirrorReport& one) { return one.request->has_failed(); });
}

std::map<uint64_t, ReportsOfMirror> ObservedRollout::ReportsFor(const RolloutRecord& record) {
  std::map<uint64_t, ReportsOfMirror> mirrors;
  std::vector<uint64_t> crashed;
  const auto add = [&](const ObservedCheckIn& check_in, const v1::MirrorCheckIn& mirror,
                       bool hangs) {
    const auto holds = [&](const auto& change) {
      return change.first.starts_with(mirror.prefix());
    };
    if (std::ranges::none_of(record.changes, holds)) return;
    ReportsOfMirror& own = mirrors[mirror.id()];
    MirrorReport& report = own.reports.emplace_back(ReportIn(check_in, mirror, record.id));
    report.hangs = hangs;
    if (!hangs) own.heard_at = report.at;
    if (report.gets_change) own.offered_at = std::min(own.offered_at, report.at);
    for (const v1::MirrorCheckIn::Trial& trial : mirror.trials()) {
      if (trial.rollout() == record.id) crashed.push_back(trial.predecessor());
    }
  };
  for (const ObservedCheckIn& check_in : TappedCheckIns()) {
    if (!IsDuring(check_in, record)) continue;
    for (const v1::MirrorCheckIn& mirror : check_in.request.mirrors()) add(check_in, mirror, false);
    for (const v1::MirrorCheckIn& mirror : check_in.request.hanging()) add(check_in, mirror, true);
  }
  for (const uint64_t id : crashed) {
    if (const auto found = mirrors.find(id); found != mirrors.end())
      found->second.has_crashed = true;
  }
  return mirrors;
}

bool ObservedRollout::FollowsCommand(const std::vector<std::string>& words) const {
  return std::ranges::any_of(world.seen.invocations, [&](const Invocation& command) {
    const auto has_word = [&](const std::string& argument) {
      return std::ranges::count(words, argument.substr(0, argument.find('='))) > 0;
    };
    // In a fault, a command can take effect long after it has returned.
    const bool is_recent = command.ended >= record.proposed_at - kWatchLag ||
                           !world.IsHealthy(command.began, record.proposed_at);
    return command.began <= record.ended_at && is_recent &&
           std::ranges::any_of(command.arguments, has_word);
  });
}

}  // namespace holdfast::simulation
