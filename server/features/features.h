// Checks that the cluster can use a feature (server/apply/feature_table.h), and raises the cluster
// version for it if the members agree (Auth G1). This also enforces --store-format=2 (Store V2).
//
// No agreement is remembered: a member that said yes yesterday may run an older program today. Even
// so the answer only keeps the cluster from shutting out members that it needs. What keeps the data
// from an old program that comes a moment later is the transport (server/peers/peer_transport.h).
//
// Threads: all. Each feature has its own rounds, and whoever comes during one shares the next. A
// round takes a linearizable read, `ask_timeout` at most, and a proposal.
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
#include "server/request/errand.h"
#include "server/request/scan_pool.h"
#include "server/rpc/component.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class Features : public Component {
 public:
  static constexpr size_t kWaitingMax = 10000;  // For the next round of one feature.
  // To connect, and for PeerMemberService::kReadWaitMax; below the 5 s that etcdctl waits.
  static constexpr absl::Duration kAskTimeout = absl::Seconds(3);

  // `agreed_level` is this member's own answer: see AgreedLevel.
  Features(const MemberContext& member, uint32_t agreed_level,
           absl::Duration ask_timeout = kAskTimeout)
      : member_(member), agreed_level_(agreed_level), ask_timeout_(ask_timeout) {}
  ~Features() override { Features::Stop(); }

  // As far as this member has applied the log.
  bool IsEnabled(const Feature& feature) const;

  // Never blocks, and calls `done` once. `feature` is a row of the table.
  // OK: the feature may be used. It was enabled already, or the members have agreed since this
  // call and the cluster version has been raised.
  // FailedPrecondition: names the members to upgrade, to start, or to restart without
  // --store-format=2. Otherwise the error of the read or the proposal, such as ErrNoLeader.
  using Done = absl::AnyInvocable<void(absl::Status) &&>;
  void Require(const Feature& feature, Done done);

  // Every `done` has been called when it returns. Not from a `done`.
  void Stop() override;

 private:
  void RunRound(const Feature& feature);
  absl::Status Enable(const Feature& feature);
  absl::Status CheckConsent(const Feature& feature);

  const MemberContext member_;
  const uint32_t agreed_level_;
  const absl::Duration ask_timeout_;
  std::mutex mutex_;
  std::map<const Feature*, std::vector<Done>> waiting_;  // For the next round.
  Errand waits_;
  // Each feature is one caller. It comes last, because its jobs use everything above.
  ScanPool rounds_{member_.runtime, kFeatures.size(), 1, /*threads_per_caller=*/1};
};

}  // namespace holdfast::server
