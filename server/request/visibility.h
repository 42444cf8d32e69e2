// Decides what a caller without the role root may see of clients and problems, for `holdfastctl
// clients`, `doctor` and the web UI (Auth P10). There is one rule: it sees what concerns a prefix
// that it may read entirely, or its own user.
//
// The rule is applied to what the members have collected, before anything is counted, merged or put
// into words. Reports and checkups are copied field by field, so a new field stays hidden until it
// is added here. Not thread-safe.
#pragma once

#include <string_view>
#include <utility>
#include <vector>

#include "holdfast/client.pb.h"
#include "holdfast/overview.pb.h"
#include "holdfast/raft.pb.h"
#include "server/rights/caller_permissions.h"

namespace holdfast::server {

class Visibility {
 public:
  explicit Visibility(CallerPermissions caller) : caller_(std::move(caller)) {}

  // If this is false, the caller sees everything, and the other methods are not needed.
  bool is_limited() const { return !caller_.CheckRoot().ok(); }

  v1::ClientsResponse PartOf(const v1::ClientsResponse& listing) const;
  std::vector<raft::v1::ClientCensus> PartOf(std::vector<raft::v1::ClientCensus> censuses) const;
  std::vector<v1::Checkup> PartOf(const std::vector<v1::Checkup>& checkups) const;

 private:
  bool MayRead(std::string_view prefix) const { return caller_.CheckReadPrefix(prefix).ok(); }
  bool IsOwnName(std::string_view name) const;
  v1::ReportRequest PartOf(const v1::ReportRequest& report) const;
  // The result has all reports with their visible mirrors, and no clients.
  v1::Checkup PartOf(const v1::Checkup& checkup) const;

  CallerPermissions caller_;
};

}  // namespace holdfast::server
