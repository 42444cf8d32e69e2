// Writes the events of the agent's mirrors to its log. A healthy agent logs no warnings (Agent L1).
// A mirror changes its connection for ordinary reasons, such as a nearer member or a new login, so
// that is only worth a warning once its data has been stale for some time.
//
// This class is thread-safe.
#pragma once

#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "base/log_limit.h"
#include "holdfast/observer.h"

namespace holdfast::agent {

class MirrorEventLog final : public Observer {
 public:
  // Call this about once a second for each prefix. `is_current` says whether its mirror follows a
  // cluster that has a quorum. `now` is Runtime::Now().
  void OnCheck(const std::string& prefix, bool is_current, absl::Duration now);
  // Call this as often, with the reason why no site agent feeds the mirrors, if there is one.
  void OnSiteCheck(std::string_view problem);

  void OnState(const StateChange& change) override;
  void OnRejected(const Rejection& set) override;
  void OnTrial(const TrialChange& trial) override;
  void OnDiskProblem(std::string_view prefix, const absl::Status& why) override;

 private:
  struct Staleness {
    std::optional<absl::Duration> since;
    bool is_logged = false;
    std::string why;  // Why the mirror has no connection, or empty if it has one.
  };

  base::LogLimit rejections_;
  base::LogLimit disk_problems_;
  bool has_site_problem_ = false;
  std::mutex mutex_;
  std::map<std::string, Staleness> prefixes_;
};

}  // namespace holdfast::agent
