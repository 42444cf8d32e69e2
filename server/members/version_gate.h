// Raises the cluster to kOldestPeerVersion and to store format 4, as soon as this member has a
// leader (Auth G1). The member's other proposals wait here until that is applied, so no other code
// has to ask whether a feature of those versions is available. Reads never wait.
//
// It asks no other member, because the transport admits only those that support that version. Any
// number of members may propose the same entries, and all but the first have no effect.
//
// If clients have stored keys that the version reserves, the cluster stays below it until they are
// deleted. Only changes of rules and limits are rejected meanwhile.
#pragma once

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "server/members/call_gate.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class VersionGate final : public CallGate {
 public:
  // The pause while there is no leader, and after an attempt that has not reached the version.
  static constexpr absl::Duration kLeaderPoll = absl::Milliseconds(100);
  static constexpr absl::Duration kRetryPause = absl::Seconds(1);

  // Returns false if the store has that version and format, and so needs no gate.
  static bool IsNeeded(const KvStateMachine& machine);

  explicit VersionGate(MemberContext member);
  ~VersionGate() override { Stop(); }
  VersionGate(const VersionGate&) = delete;
  VersionGate& operator=(const VersionGate&) = delete;

 private:
  bool Holds(const Call& call) const override;
  absl::Duration Step() override;
  // Returns OK if the cluster has the highest version that its keys allow.
  absl::Status Raise();
  // Names the keys that keep the cluster from that version, if there are any.
  absl::Status CheckReservedKeys() const;

  // Whether the cluster is as far as its reserved keys allow. The gate's lock guards it.
  bool is_held_back_ = false;
  // The result of CheckReservedKeys in the last attempt. Only the timer uses it.
  absl::Status reserved_keys_;
};

}  // namespace holdfast::server
