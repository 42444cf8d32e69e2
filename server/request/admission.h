// What a service asks before it does anything for a client: whether the state of this member allows
// it, and what rights the caller has here and now.
//
// States that refuse: `hasleader: true` without a leader; a fence: a member whose data differs from
// the others' answers nothing but its own status; the alarm CORRUPT, of this member or of all; and
// a disk that is short of space.
// Threads: all methods from any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <limits>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>

#include "absl/status/status.h"
#include "replication/raft_node.h"
#include "server/apply/credential_prefixes.h"
#include "server/apply/state_machine.h"
#include "server/request/alarm_watch.h"
#include "server/request/attribute_gate.h"
#include "server/request/request_pipeline.h"
#include "server/request/space_reserve.h"
#include "server/request/write_rates.h"
#include "server/rights/caller_permissions.h"
#include "wire/grpc/call_context.h"

namespace holdfast::server {

// Auth P3: puts the caller's name to a command.
void Sign(const Caller& caller, command::v1::Command* command);

class Admission {
 public:
  enum class Call {
    kLocal,  // what this member says of itself: served in any state
    kRead,   // of keys, leases, events
    kWrite,
    kAdmin,  // members, alarms, compaction, backup
  };

  // All must outlive this. Null (tests): no alarm is ever in force; there is nobody to ask.
  Admission(const base::Clock* clock, const raft::RaftNode* node,
            const AlarmWatch* alarms = nullptr, RequestPipeline* pipeline = nullptr)
      : clock_(clock), node_(node), alarms_(alarms), pipeline_(pipeline) {}

  // Not OK: what the caller is told, and nothing else is done.
  absl::Status Admit(const CallContext& context, Call call) const;
  // `wants_leader`: the caller's `hasleader: true`, however it came.
  absl::Status Admit(bool wants_leader, Call call) const;
  // For what is answered later than it was admitted: whether this member's data may still be shown.
  absl::Status CheckTrust() const;
  // Fails while this member's store is contested (server/members/store_record.h). CheckTrust
  // includes it. The check must stay valid while requests are served, and null removes it.
  absl::Status CheckStore() const;
  void SetStoreCheck(const std::function<absl::Status()>* check) { store_check_ = check; }
  // For what makes the data larger (a put, a grant), beside Admit: ErrNoSpace while this member is
  // short of space, or when a request of so many bytes does not fit into what is left
  // (server/maintenance/space_guard.h). The alarm NOSPACE is looked at when applied.
  absl::Status CheckSpace(uint64_t request_bytes = 0) const;
  // Who is denied writes nothing, and must not use up the room.
  absl::Status CheckSpace(const Caller& caller, uint64_t request_bytes) const {
    return caller.kind == Caller::Kind::kDeniedUser ? absl::OkStatus() : CheckSpace(request_bytes);
  }

  // The same for a correction, which may use the reserve (space_reserve.h).
  absl::Status CheckSpaceForCorrection(const Caller& caller, uint64_t request_bytes,
                                       const KvStateMachine& machine) const;
  // Whether this member is short of space, or the alarm NOSPACE is in force.
  bool is_full() const { return short_of_space_ || (alarms_ != nullptr && alarms_->no_space()); }

  // Charges a put or a transaction to the rates of its prefixes. Call it before CheckSpace.
  template <class Request>
  absl::Status CheckRate(const Caller& caller, const Request& request,
                         const KvStateMachine& machine) const {
    const std::shared_ptr<const LimitRules> limits = machine.limits();
    if (limits == nullptr || caller.kind == Caller::Kind::kDeniedUser) return absl::OkStatus();
    return rates_.Take(*limits, machine, request, absl::Nanoseconds(clock_->Sample().boot_ns));
  }
  const WriteRates& rates() const { return rates_; }

  // Rollout S12: a plain write must not become a proposal if it may be a revocation.
  absl::Status CheckRevocations(const command::v1::Command& command) const;
  void SetRevocations(CredentialPrefixes held);

  // By the newest users and roles, their age, and who is denied on this member.
  CallerPermissions RightsOf(const Caller& caller, const KvStateMachine& machine) const;
  // Auth P4: the same, with the data of the same instant.
  struct Reading {
    std::shared_ptr<storage::MvccStore> store;
    std::unique_ptr<storage::MvccStore::View> view;
    CallerPermissions rights;
  };
  Reading BeginReading(const Caller& caller, const KvStateMachine& machine) const;
  // Auth O1: of what is looked at after this call. nullopt: unknown.
  std::optional<absl::Duration> Age() const;
  // Auth P3: before a no that newer data could turn. `done` at once or on a responder. OK: all that
  // was acknowledged before is here. ErrNoLeader: nothing newer is to be had.
  void CatchUp(RequestPipeline::ReadDone done) const;
  // What the caller is told of a verdict that was reached after CatchUp gave `caught_up`.
  static absl::Status Settled(absl::Status verdict, const absl::Status& caught_up);
  // The same for a write. A member without a leader could not make it anyway, so it sends the
  // caller on instead of denying what another member may allow.
  static absl::Status SettledForWrite(absl::Status verdict, const absl::Status& caught_up);
  // Auth O5.
  void SetDeniedUsers(std::set<std::string> names);
  std::set<std::string> DeniedUsers() const;
  uint64_t denials_version() const { return denials_version_; }  // moves with each of those

  // Set only while no request is served. Null (tests): writes with attributes need no gate.
  void SetAttributeGate(AttributeGate* gate) { attribute_gate_ = gate; }
  AttributeGate* attribute_gate() const { return attribute_gate_; }

  // For good: until the process ends.
  void Fence() { fenced_.store(true, std::memory_order_release); }
  bool fenced() const { return fenced_.load(std::memory_order_acquire); }
  void SetShortOfSpace(bool is_short) {
    short_of_space_.store(is_short, std::memory_order_release);
    if (!is_full()) reserve_.Refill();
  }
  // A value lies in the store as the newest record and twice in the history.
  static constexpr int64_t kCopiesStored = 3;
  static constexpr int64_t kNoLimit = INT64_MAX;
  // How much the store may grow until the next call; requests take from it.
  void SetRoom(int64_t bytes) { room_.store(bytes, std::memory_order_relaxed); }
  // How many bytes a second this member's clients may write (server/maintenance/space_plan.h).
  void SetWriteRate(double rate) { write_rate_.store(rate, std::memory_order_relaxed); }
  double write_rate() const { return write_rate_.load(std::memory_order_relaxed); }
  // `call` gives the error for a refusal by CheckSpace. Set only while no request is served.
  void OnNoSpace(std::function<absl::Status()> call) { on_no_space_ = std::move(call); }
  // Whether a request did not fit since the last call.
  bool TakeRefusedForRoom() { return refused_for_room_.exchange(false); }

 private:
  absl::Status RefuseForSpace() const;
  bool TakeRoom(uint64_t request_bytes) const;
  void DenyIfListed(CallerPermissions* rights) const;

  const base::Clock* const clock_;
  const raft::RaftNode* const node_;
  const AlarmWatch* const alarms_;
  RequestPipeline* const pipeline_;
  std::atomic<bool> denies_some_ = false;
  std::atomic<uint64_t> denials_version_ = 0;
  mutable std::mutex denied_mutex_;
  std::set<std::string> denied_users_;
  std::atomic<const std::function<absl::Status()>*> store_check_ = nullptr;
  std::atomic<bool> has_revocations_ = false;
  mutable std::mutex revocations_mutex_;
  CredentialPrefixes revocations_;
  std::function<absl::Status()> on_no_space_;
  AttributeGate* attribute_gate_ = nullptr;
  std::atomic<bool> fenced_ = false;
  std::atomic<bool> short_of_space_ = false;
  std::atomic<double> write_rate_ = std::numeric_limits<double>::infinity();
  mutable std::atomic<int64_t> room_ = kNoLimit;
  mutable std::atomic<bool> refused_for_room_ = false;
  mutable SpaceReserve reserve_;
  mutable WriteRates rates_;
};

}  // namespace holdfast::server
