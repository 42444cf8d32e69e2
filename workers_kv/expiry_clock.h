// The time by which Workers KV hides keys (Expiry E4): the cluster's, as last heard, carried
// forward by this machine's time since boot. Times come in as arguments. Threads: all.
#pragma once

#include <cstdint>
#include <mutex>
#include <optional>
#include <vector>

#include "absl/time/time.h"
#include "workers_kv/backend.h"

namespace holdfast::workers_kv {

class ExpiryClock {
 public:
  static constexpr absl::Duration kAskInterval = absl::Seconds(10);
  static constexpr absl::Duration kRetryInterval = absl::Seconds(1);

  // The cluster's time has gone back from `reached`. Keys up to `revision` that were hidden by
  // then stay so. Later keys may have got their expiry from the new time.
  struct StepBack {
    int64_t reached = 0;
    int64_t revision = 0;
  };
  enum class Verdict { kAlive, kExpired, kInDoubt };
  // In Unix seconds. The two times differ only while the members' clocks disagree.
  struct Reading {
    int64_t earliest = 0;
    int64_t latest = 0;
    bool is_heard = true;  // False: it rests on this machine's clock.
    std::vector<StepBack> steps_back = {};

    Verdict Judge(int64_t expires, int64_t mod_revision) const;
  };

  Reading Read(absl::Duration uptime, absl::Time wall) const;
  // nullopt unless the members have agreed on it.
  std::optional<absl::Time> AgreedTime(absl::Duration uptime) const;
  bool is_heard() const;
  bool was_asked() const;

  // Returns true once in each interval.
  bool TakeTurnToAsk(absl::Duration uptime);
  // Takes the reply to a call of kTimeMethod, which may be an error.
  void Record(const BackendReply& reply, absl::Duration uptime);
  // An earlier process has left the time of this machine's boot. If the machine has restarted
  // since, that is only a lower bound.
  void Inherit(absl::Time boot_time, bool is_exact);

 private:
  // Each is the cluster's time at this machine's boot.
  struct BootTimes {
    absl::Time earliest;
    absl::Time latest;
  };
  void Adopt(BootTimes told, absl::Duration uptime);

  mutable std::mutex mutex_;
  std::optional<BootTimes> heard_;
  absl::Time boot_time_min_ = absl::InfinitePast();
  std::vector<StepBack> steps_back_;
  int64_t heard_revision_ = 0;  // Of the store, when a member last told the time.
  absl::Duration next_ask_;
  bool was_asked_ = false;
};

}  // namespace holdfast::workers_kv
