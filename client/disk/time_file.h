// Stores the cluster's time, so that a process which starts during an outage can tell which keys
// have expired without trusting its own wall clock (Expiry E4). An uptime is a reading of
// CLOCK_BOOTTIME.
//
// Any thread or process may use the file at any time. The methods block on the disk.
#pragma once

#include <optional>
#include <string>

#include "absl/time/time.h"
#include "client/disk/record_log.h"

namespace holdfast::internal {

// The cluster's time is `at_boot` plus this machine's uptime.
struct CarriedTime {
  absl::Time at_boot = absl::InfinitePast();  // InfinitePast if nothing is known.
  bool is_exact = false;                      // If false, it is only a lower bound.
};

class TimeFile {
 public:
  // The last two arguments identify the clock of the uptimes. An empty `boot_id` matches no other.
  TimeFile(std::string path, const std::string& boot_id, const std::string& time_namespace);

  // Returns nullopt if the file is missing or damaged. After a reboot, the time is not exact.
  std::optional<CarriedTime> Read(absl::Duration uptime) const;
  // Saves that the cluster's time is `now`. After a failure, the earlier file is still correct, and
  // the cache files report a failing disk.
  void Write(absl::Time now, absl::Duration uptime) const;

 private:
  const RecordLog file_;
  const std::string boot_;
};

}  // namespace holdfast::internal
