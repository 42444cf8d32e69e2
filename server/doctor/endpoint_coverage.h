// Finds the clients whose endpoints were left behind by a change of the members.
//
// It counts by the ids of the members that have responded to a client's probes. An endpoint may be
// a load balancer, behind which any member can respond, so a member that is missing from those ids
// proves nothing by itself. The endpoints are outdated only if one of them also leads to no member.
//
// The class is pure.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "holdfast/overview.pb.h"

namespace holdfast::server {

class EndpointCoverage {
 public:
  // Within this time, a client has probed each of its endpoints again, and has reported that.
  static constexpr absl::Duration kSettleTime = absl::Minutes(3);

  EndpointCoverage(const v1::OverviewResponse& overview, const std::vector<v1::Checkup>& checkups);

  // Returns the text of the problem, or nothing. `known_for` is the time from the client's first
  // report to this one.
  std::string Check(const v1::ReportRequest& report, absl::Duration known_for) const;

 private:
  std::set<uint64_t> members_;
  // The names of the voters that every client could have reached by now.
  std::map<uint64_t, std::string> reachable_;
};

}  // namespace holdfast::server
