// Members keep what they know of mirrors only in memory, and a mirror may wait before it connects
// again. After all members have restarted, their lists of mirrors are therefore incomplete for a
// while.
#pragma once

#include <algorithm>

#include "absl/time/time.h"

namespace holdfast::server {

// A mirror's longest backoff (ReconnectSchedule), and the time to connect.
inline constexpr absl::Duration kReconnectWindow = absl::Seconds(35);

// Returns true if running mirrors may not have connected yet. They find a member that has kept
// running, and a new cluster has had none. Each of `members` has uptime_ms() and has_restarted().
template <class Members>
bool MayLackMirrors(const Members& members) {
  const auto has_restarted = [](const auto& one) { return one.has_restarted(); };
  const auto is_recent = [](const auto& one) {
    return absl::Milliseconds(one.uptime_ms()) < kReconnectWindow;
  };
  return std::ranges::any_of(members, has_restarted) && std::ranges::all_of(members, is_recent);
}

}  // namespace holdfast::server
