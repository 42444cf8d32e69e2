// Finds the problems of site agents, and whether a new machine of each service would start in an
// outage. It goes by what the clients have seen: a new machine of a service starts if a site agent
// feeds the running ones.
//
// The class is pure.
#pragma once

#include <compare>
#include <map>
#include <set>
#include <string>
#include <utility>

#include "holdfast/overview.pb.h"

namespace holdfast::server {

class SiteCoverage {
 public:
  // Takes the report of a client that is running on `host`. `name` is printable.
  void AddClient(const std::string& name, const std::string& host, const v1::ReportRequest& report);
  // Adds the problems, and `new_machines`.
  void Finish(v1::Diagnosis* diagnosis) const;

 private:
  enum Start { kNo, kWithDefaults, kYes };
  // The outcome for some clients of a service.
  struct Verdict {
    Start start;
    std::string service;
    std::string reason;

    auto operator<=>(const Verdict&) const = default;  // NOLINT(modernize-use-nullptr): no pointer
  };
  // The first of the clients that have a problem, and their number.
  struct Witnesses {
    std::string example;
    int count = 0;
  };

  void AddProblems(v1::Diagnosis* diagnosis) const;

  std::set<Verdict> verdicts_;
  // The host of each client that a machine's agent feeds, with its verdict if that gets no data.
  std::set<std::pair<std::string, Verdict>> behind_agents_;
  std::set<std::string> fed_agents_;          // The hosts whose agent a site agent feeds.
  std::map<std::string, Witnesses> silent_;   // By the address of the site agent.
  std::map<std::string, Witnesses> overdue_;  // By service.
};

}  // namespace holdfast::server
