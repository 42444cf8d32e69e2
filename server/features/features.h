// Checks that the cluster can use a feature that older releases lack
// (server/apply/feature_table.h), and raises the cluster version for it if the members agree (Auth
// G1). The cluster version is a number that determines which commands the Raft log may contain.
// This class also enforces --store-format=2, which keeps a downgrade possible (Store V2).
//
// Agreement is never cached, because a member that agreed earlier may have been downgraded since.
// The check only keeps the cluster from locking out members that it needs. An old binary that
// starts a moment later is kept away from the data by the transport
// (server/peers/peer_transport.h).
//
// Thread-safe. Each feature has its own rounds of asking the members, and all calls that arrive
// during one round share the next. A round consists of a linearizable read, a wait of at most
// `ask_timeout`, and a Raft proposal.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <mutex>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "absl/time/time.h"
#include "server/apply/feature_table.h"
#include "server/request/background_task.h"
#include "server/request/scan_pool.h"
#include "server/rpc/component.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class Features : public Component {
 public:
  // The most calls that may wait for the next round of one feature. Further calls get
  // ErrTooManyRequests.
  static constexpr size_t kWaitingMax = 10000;
  // Long enough to connect and for PeerMemberService::kReadWaitMax, and shorter than the 5 s that
  // etcdctl waits.
  static constexpr absl::Duration kAskTimeout = absl::Seconds(3);

  // `allowed_version` is the highest cluster version that this member agrees to:
  // kMaxClusterVersion, or a lower one with --store-format=2 (AllowedClusterVersion). `ask_timeout`
  // is how long a round waits for the other members.
  Features(const MemberContext& member, uint32_t allowed_version,
           absl::Duration ask_timeout = kAskTimeout)
      : member_(member), allowed_version_(allowed_version), ask_timeout_(ask_timeout) {}
  ~Features() override { Features::Stop(); }

  // Returns whether the feature is enabled, according to the entries that this member has applied.
  bool IsEnabled(const Feature& feature) const;

  // Enables `feature`, which must be a row of the feature table. Never blocks, and calls `done`
  // once with one of these results:
  //   - OK: the feature may be used. Either it was enabled already, or the members have agreed
  //     since this call began and the cluster version has been raised.
  //   - FailedPrecondition: the message names the members to upgrade, to start, or to restart
  //     without --store-format=2.
  //   - The error of the read or the proposal, such as ErrNoLeader.
  using Done = absl::AnyInvocable<void(absl::Status) &&>;
  void Require(const Feature& feature, Done done);
  // Tries to enable kSpaceReserve. A failure is only logged, because the alarm then rejects the
  // write.
  void TryToEnableSpaceReserve(absl::AnyInvocable<void() &&> done);

  // Returns after every `done` has been called. Must not be called from a `done`.
  void Stop() override;

 private:
  void RunRound(const Feature& feature);
  absl::Status Enable(const Feature& feature);
  absl::Status CheckConsent(const Feature& feature);

  const MemberContext member_;
  const uint32_t allowed_version_;
  const absl::Duration ask_timeout_;
  std::mutex mutex_;
  std::map<const Feature*, std::vector<Done>> waiting_;  // The calls that wait for the next round.
  BackgroundTask waits_;
  // The pool treats each feature as one caller. It is declared last, because its jobs use all the
  // fields above.
  ScanPool rounds_{member_.runtime, kFeatures.size(), 1, /*threads_per_caller=*/1};
};

}  // namespace holdfast::server
