// Handles the check-ins of mirrors during a staged rollout (Rollout S5). A staged rollout tries a
// change on some mirrors (clients' local copies of a prefix) before it commits it. In a check-in, a
// mirror reports its state to this member, and the response offers the proposed change if the
// mirror was chosen to try it. The reports are kept in memory until the rollout ends, and the
// leader collects them as a census.
//
// Thread-safe.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "absl/container/flat_hash_map.h"
#include "absl/status/status.h"
#include "absl/time/time.h"
#include "holdfast/rollouts.pb.h"
#include "server/apply/credential_prefixes.h"
#include "server/rollouts/rollout_cache.h"

namespace holdfast::server {

class CheckIns {
 public:
  // The default and the highest limit on the mirrors of one rollout whose reports one member
  // stores. Further mirrors do not take part, unless they are already chosen. The highest lets a
  // census fit into one message.
  static constexpr size_t kMirrorsDefault = 30'000;
  static constexpr size_t kMirrorsMax = 300'000;
  // All rollouts together can have this many times the limit of one.
  static constexpr size_t kFullRolloutsMax = 10;
  static constexpr int kMirrorsPerRequestMax = 1000;
  // The limit on the text in which a mirror explains why it failed or cannot try the change.
  // A longer text is truncated.
  static constexpr size_t kReasonBytesMax = 400;
  // A census includes a name and a reason for at most this many mirrors.
  static constexpr size_t kNamedMax = 60;
  // It names at most this many services.
  static constexpr size_t kServiceNamesMax = 1000;
  // The rate limit for changes sent to mirrors. A mirror that checks in while it is exceeded gets
  // the changes at its next check-in.
  static constexpr double kOfferedBytesPerSecond = 64 << 20;

  explicit CheckIns(size_t mirrors_max = kMirrorsDefault)
      : mirrors_max_(std::min(mirrors_max, kMirrorsMax)) {}

  // The circumstances of one check-in call.
  struct CallInfo {
    absl::Duration now;     // Runtime::Now(), like every `now` in this class.
    std::string peer = {};  // The client's address, with its port.
    std::string site = {};  // This member's site (data center), from --site.
    // How stale this member's data may be, or nullopt if it is unknown or the data may be corrupt.
    // No change is offered if it is nullopt or above kOfferDataAgeMax (timing.h).
    std::optional<absl::Duration> age = absl::ZeroDuration();
    // The cluster's current incarnation, an id that a restore or a forced recovery changes.
    // Rollouts of another incarnation are ignored.
    uint64_t incarnation = 0;
    // Returns OK if the caller may read the prefix. Otherwise the mirror of that prefix is listed
    // as ignored in the response. It must be set.
    std::function<absl::Status(std::string_view prefix)> may_read = nullptr;
  };
  // Records a check-in, and fills in all of the response except `revision`. `state` has this
  // member's current rules and rollouts. Returns InvalidArgument if the request has more than
  // kMirrorsPerRequestMax mirrors, or a mirror reports too many trials.
  absl::Status HandleCheckIn(const StagingState& state, const v1::CheckInRequest& request,
                             const CallInfo& call, v1::CheckInResponse* response);

  // Returns the latest report of each mirror for the rollout with the id `rollout`. The census is
  // empty if that rollout is unknown here.
  v1::Census TakeCensus(int64_t rollout, absl::Duration now) const;
  // Records when a rollout is first seen as committed, and drops the reports of rollouts that are
  // no longer in progress. Call it periodically on every member.
  void SyncWithState(const StagingState& state, absl::Duration now);
  // Returns true if a rollout in progress has left a mirror out because of the limits.
  bool HasOverflowed() const;

 private:
  struct Entry {
    v1::Census::Mirror report;
    absl::Duration reported_at;
    bool chosen = false;
  };
  using Entries = absl::flat_hash_map<uint64_t, Entry>;
  struct RolloutReports {
    Entries entries;
    std::map<uint32_t, std::string> service_names;
    CredentialPrefixes credential_prefixes;
    absl::Duration committed_at = absl::InfiniteDuration();
    bool has_overflowed = false;
  };

  void RecordCredentials(const v1::Rollout& rollout, const std::string& prefix,
                         const std::string& who);
  void Record(const StagedPrefix& staged, const std::string& service,
              const v1::Census::Mirror& report, absl::Duration now);
  // Records the crashes on trial that `mirror` reports of earlier processes.
  void RecordCrashes(const StagedPrefix& staged, const std::string& service,
                     const v1::MirrorCheckIn& mirror, const v1::Census::Mirror& report,
                     absl::Duration now);
  void Offer(const StagedPrefix& staged, const v1::MirrorCheckIn& mirror, absl::Duration now,
             v1::CheckInResponse* response);

  const size_t mirrors_max_;
  mutable std::mutex mutex_;
  // The next three fields are guarded by mutex_.
  std::map<int64_t, RolloutReports> rollouts_;
  size_t entries_ = 0;
  // The time at which the rate limit has caught up with the bytes sent so far.
  absl::Duration rate_limit_until_ = -absl::InfiniteDuration();
};

}  // namespace holdfast::server
