#include "server/doctor/problem_summary.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <map>
#include <set>
#include <string>
#include <vector>

namespace holdfast::server {
namespace {

using ProblemGroup = std::vector<const v1::Diagnosis::Problem*>;

std::string NameMembers(const std::set<std::string>& names) {
  if (names.size() == 1) return "member " + *names.begin();
  return fmt::format("each of the members {} and {}",
                     fmt::join(names.begin(), std::prev(names.end()), ", "), *names.rbegin());
}

v1::Diagnosis::Problem MergeProblems(const ProblemGroup& group) {
  v1::Diagnosis::Problem line = *group.front();
  if (group.size() == 1) return line;
  std::map<std::string, std::set<std::string>> members_by_predicate;
  std::set<std::string> commands;
  for (const v1::Diagnosis::Problem* const one : group) {
    members_by_predicate[one->predicate()].insert(one->subject());
    commands.insert(one->command());
  }
  std::vector<std::string> clauses;
  clauses.reserve(members_by_predicate.size());
  for (const auto& [predicate, names] : members_by_predicate)
    clauses.push_back(fmt::format("{} {}", NameMembers(names), predicate));
  line.clear_subject();
  line.clear_predicate();
  line.set_text(fmt::format("{}", fmt::join(clauses, "; ")));
  line.set_command(fmt::format("{}", fmt::join(commands, "; ")));
  return line;
}

}  // namespace

Problems SummarizeProblems(const Problems& problems) {
  const bool has_alarm =
      std::ranges::count(problems, "no-space", &v1::Diagnosis::Problem::kind) > 0;
  std::vector<ProblemGroup> groups;
  for (const v1::Diagnosis::Problem& problem : problems) {
    // That the store is nearly full is the same problem as the alarm.
    if (has_alarm && problem.kind() == "low-space" &&
        problem.cause() == v1::Diagnosis::Problem::DATA)
      continue;
    const auto same = std::ranges::find_if(groups, [&](const ProblemGroup& group) {
      const v1::Diagnosis::Problem& first = *group.front();
      return !problem.predicate().empty() && !first.predicate().empty() &&
             first.kind() == problem.kind() && first.advice() == problem.advice();
    });
    (same == groups.end() ? groups.emplace_back() : *same).push_back(&problem);
  }
  Problems summary;
  for (const ProblemGroup& group : groups) *summary.Add() = MergeProblems(group);
  return summary;
}

}  // namespace holdfast::server
