// Keeps the cluster's time on disk, so that an agent that restarts in an outage does not hide
// expired keys by its own clock alone (Expiry E4). Threads: all.
#pragma once

#include <memory>
#include <string>

#include "agent/store/members.h"
#include "base/runtime.h"
#include "base/timer.h"
#include "workers_kv/expiry_clock.h"

namespace holdfast::agent {

class TimeKeeper {
 public:
  static constexpr absl::Duration kInterval = absl::Seconds(30);

  // With an empty `dir`, nothing is stored. It must outlive its calls to the members.
  TimeKeeper(base::Runtime* runtime, Members* members, const std::string& dir);

  // Loads the stored time. If it `asks`, it learns the time even while nobody reads.
  void Start(bool asks);
  void Stop() { timer_.Stop(); }

  const std::shared_ptr<workers_kv::ExpiryClock>& clock() const { return clock_; }

 private:
  absl::Duration Uptime() const { return absl::Nanoseconds(runtime_->Sample().boot_ns); }
  absl::Duration Step();
  void Ask();
  void Load();
  void Save() const;

  base::Runtime* const runtime_;
  Members* const members_;
  const std::string path_;
  const std::string boot_;  // Names the origin of Uptime. Empty if that is unknown.
  const std::shared_ptr<workers_kv::ExpiryClock> clock_ =
      std::make_shared<workers_kv::ExpiryClock>();
  bool asks_ = false;
  base::Timer timer_{runtime_, [this] { return Step(); }};
};

}  // namespace holdfast::agent
