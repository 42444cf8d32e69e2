// Tracks the cluster's time, by which the agent's Cloudflare Workers KV API hides expired keys, and
// saves it to disk. An agent that restarts during an outage then does not have to rely on its own
// clock alone (Expiry E4). This class is thread-safe.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "agent/store/member_client.h"
#include "base/runtime.h"
#include "base/timer.h"
#include "client/disk/time_file.h"
#include "workers_kv/expiry_clock.h"

namespace holdfast::agent {

class TimeKeeper {
 public:
  // How often the time is saved, and polled if Start has enabled that.
  static constexpr absl::Duration kInterval = absl::Seconds(30);

  // The time is saved in the file `agent.time` in `dir`. If `dir` is empty, nothing is saved. This
  // object polls the time through `members`, and must outlive those calls.
  TimeKeeper(base::Runtime* runtime, MemberClient* members, const std::string& dir);

  // Loads the saved time, and ignores a missing or corrupt file. Call it once. If `polls` is true,
  // it asks the cluster for the time even while there are no reads.
  void Start(bool polls);
  void Stop() { timer_.Stop(); }

  // The clock that the Workers KV handlers share. It is never null.
  const std::shared_ptr<workers_kv::ExpiryClock>& clock() const { return clock_; }

 private:
  absl::Duration Uptime() const { return absl::Nanoseconds(runtime_->Sample().boot_ns); }
  absl::Duration OnTimer();
  void QueryTime();

  base::Runtime* const runtime_;
  MemberClient* const members_;
  std::optional<internal::TimeFile> file_;
  const std::shared_ptr<workers_kv::ExpiryClock> clock_ =
      std::make_shared<workers_kv::ExpiryClock>();
  bool polls_ = false;
  base::Timer timer_{runtime_, [this] { return OnTimer(); }};
};

}  // namespace holdfast::agent
