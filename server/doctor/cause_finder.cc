#include "server/doctor/cause_finder.h"

#include "server/apply/state_machine.h"
#include "server/doctor/store_usage.h"

namespace holdfast::server {

std::string CauseFinder::Find(const v1::Diagnosis::Problem& problem) {
  if (problem.cause() == v1::Diagnosis::Problem::PREFIX_WRITERS)
    return Run(Scan::kWriters, problem.subject());
  if (problem.cause() != v1::Diagnosis::Problem::DATA) return Run(Scan::kWriters, "");
  const std::string prefixes = Run(Scan::kPrefixes, "");
  const std::string writers = Run(Scan::kWriters, "");
  return prefixes + (prefixes.empty() || writers.empty() ? "" : ". ") + writers;
}

std::string CauseFinder::Run(Scan scan, const std::string& prefix) {
  const absl::Duration now = member_.runtime->Now();
  std::erase_if(results_,
                [now](const auto& one) { return now - one.second.found_at > kRememberedFor; });
  if (const auto known = results_.find({scan, prefix}); known != results_.end())
    return known->second.text;
  if (results_.size() >= kScansMax) return "The cause was not looked for, because of other scans";
  const UsageLimits limits = {
      .is_overdue = [this, now] { return member_.runtime->Now() - now > kScanTimeMax; }};
  const KvStateMachine::Pinned pinned = member_.machine->Pin();
  std::string text =
      scan == Scan::kPrefixes
          ? DescribeLargestPrefixes(*pinned.view, limits)
          : DescribeBusiestWriters(*pinned.view, prefix, member_.runtime->WallTime(), limits);
  results_[{scan, prefix}] = {now, text};
  return text;
}

}  // namespace holdfast::server
