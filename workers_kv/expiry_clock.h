// The clock by which Workers KV hides expired keys that the store has not deleted yet (Expiry E4).
// It takes the cluster's time as last reported by a member, and advances it with this machine's
// uptime.
//
// This class reads no clock: callers pass in all times. `uptime` is always the time since this
// machine booted. Thread-safe.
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
  static constexpr absl::Duration kPollInterval = absl::Seconds(10);
  static constexpr absl::Duration kRetryInterval = absl::Seconds(1);

  // Records that the cluster's time has jumped back from `reached`, in Unix seconds. Keys up to
  // `revision` that were hidden by then stay hidden. Later keys may have got their expiry from the
  // new time.
  struct StepBack {
    int64_t reached = 0;
    int64_t revision = 0;
  };
  enum class KeyState { kAlive, kExpired, kInDoubt };
  // The current time, as a range in Unix seconds. The two ends differ only while the members'
  // clocks disagree.
  struct Reading {
    int64_t earliest = 0;
    int64_t latest = 0;
    bool has_cluster_time = true;  // If false, the time comes from this machine's own clock.
    std::vector<StepBack> steps_back = {};

    // `expires` is the key's expiry in Unix seconds, or 0 if it never expires. Returns kInDoubt if
    // the key expires between `earliest` and `latest`. `mod_revision` is the key's, and is compared
    // with the revisions in `steps_back`.
    KeyState StateOf(int64_t expires, int64_t mod_revision) const;
  };

  // Returns the current time. It uses the local clock `wall` only if the cluster's time is unknown.
  Reading Read(absl::Duration uptime, absl::Time wall) const;
  // Returns the cluster's time, or nullopt unless the members have agreed on it.
  std::optional<absl::Time> AgreedTime(absl::Duration uptime) const;
  // Returns whether a time, agreed or not, was reported by a member or restored exactly.
  bool has_cluster_time() const;
  // Returns true once a query of the time has completed, even with an error.
  bool was_polled() const;

  // Returns true if the caller should query the cluster's time, which happens once per
  // kPollInterval, or once per kRetryInterval while there is no agreed time. The caller then passes
  // the reply to Record.
  bool TryStartPoll(absl::Duration uptime);
  // Records the reply to a call of kTimeMethod (etcd's Status call, whose trailers carry the time),
  // which may be an error.
  void Record(const BackendReply& reply, absl::Duration uptime);
  // Restores the cluster's time at this machine's boot, from an AgreedTime that an earlier process
  // saved. `boot_time` is that time minus the uptime at which it was saved. If the machine has
  // rebooted since then, subtract the current uptime instead. That gives only a lower bound, so
  // `is_exact` must be false.
  void RestoreBootTime(absl::Time boot_time, bool is_exact);

 private:
  // The bounds of the cluster's time at the moment when this machine booted.
  struct BootTimes {
    absl::Time earliest;
    absl::Time latest;
  };
  void Adopt(BootTimes reported, absl::Duration uptime);

  mutable std::mutex mutex_;
  std::optional<BootTimes> reported_;
  absl::Time boot_time_min_ = absl::InfinitePast();
  std::vector<StepBack> steps_back_;
  int64_t reported_revision_ = 0;  // The store's revision when a member last reported the time.
  absl::Duration next_poll_;
  bool was_polled_ = false;
};

}  // namespace holdfast::workers_kv
