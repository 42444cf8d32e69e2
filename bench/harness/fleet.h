// Drives thousands of light clients (fleet_client.h) on the caller's thread.
#pragma once

#include <deque>
#include <functional>
#include <queue>
#include <utility>
#include <vector>

#include "bench/harness/fleet_client.h"

namespace holdfast::bench {

// The clients work only during RunUntil and RunDuring, so the caller must not block in between.
class Fleet {
 public:
  // `context` must outlive the fleet.
  Fleet(FleetContext& context, uint32_t size);
  ~Fleet();  // Waits briefly while the clients report their exit.
  Fleet(const Fleet&) = delete;
  Fleet& operator=(const Fleet&) = delete;

  // Calls `is_done` every 100 ms.
  void RunUntil(const std::function<bool()>& is_done);
  // Runs `task` on another thread, where it must not use the fleet, and returns its result.
  absl::Status RunDuring(const std::function<absl::Status()>& task);

  // Returns how many clients have `revision`, with a recent proof of freshness.
  size_t CountFresh(int64_t revision) const;

 private:
  using Timer = std::pair<absl::Duration, uint32_t>;

  void Step(uint32_t number, uint32_t events);

  void RunTimers();
  void RunQueued();
  FleetContext& context_;
  std::deque<FleetClient> clients_;
  std::vector<absl::Duration> due_;  // Of each client. Its other entries in `timers_` are outdated.
  std::priority_queue<Timer, std::vector<Timer>, std::greater<>> timers_;
  // Handshakes are slow, and on separate machines they would not delay the connected clients. So
  // they wait here for their turn, and a client connects only when this process can answer its
  // member.
  std::deque<std::pair<uint32_t, uint32_t>> handshakes_;  // The client and its events.
  std::deque<uint32_t> connecting_;
};

}  // namespace holdfast::bench
