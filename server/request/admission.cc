#include "server/request/admission.h"

#include <utility>

#include "server/apply/apply_staging.h"
#include "server/rights/auth_change.h"
#include "wire/etcd/call_terms.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

void Sign(const Caller& caller, command::v1::Command* command) {
  command->set_user_id(caller.user_id);
  command->set_password_id(caller.password_id);
  command->set_certificate(caller.certificates.own);
  command->set_intermediate_certificate(caller.certificates.intermediate);
  command->set_by_member(caller.kind == Caller::Kind::kMember);
  if (caller.kind != Caller::Kind::kDeniedUser) return;
  command->set_denied(true);
  if (command->has_put()) command->mutable_put()->Clear();
  if (command->has_delete_range()) command->mutable_delete_range()->Clear();
  if (command->has_txn()) command->mutable_txn()->Clear();
}

absl::Status Admission::Admit(const CallContext& context, Call call) const {
  return Admit(WantsLeader(context), call);
}

absl::Status Admission::Admit(bool wants_leader, Call call) const {
  if (call != Call::kLocal && fenced()) return ErrCorrupt();
  // An administrator must be able to look at the alarm, and to clear it.
  if (call == Call::kRead || call == Call::kWrite) {
    if (absl::Status status = CheckTrust(); !status.ok()) return status;
  }
  if (wants_leader && !node_->status().leader) {
    return ErrNoLeader();
  }
  return absl::OkStatus();
}

absl::Status Admission::CheckTrust() const {
  if (fenced() || (alarms_ != nullptr && alarms_->corrupt())) return ErrCorrupt();
  return CheckStore();
}

absl::Status Admission::CheckStore() const {
  const auto* const check = store_check_.load();
  return check != nullptr ? (*check)() : absl::OkStatus();
}

absl::Status Admission::RefuseForSpace() const {
  return on_no_space_ ? on_no_space_() : ErrNoSpace();
}

absl::Status Admission::CheckRevocations(const command::v1::Command& command) const {
  if (!has_revocations_.load(std::memory_order_relaxed)) return absl::OkStatus();
  const std::lock_guard lock(revocations_mutex_);
  return CheckNoCredentialWrite(command, revocations_);
}

void Admission::SetRevocations(CredentialPrefixes held) {
  const std::lock_guard lock(revocations_mutex_);
  revocations_ = std::move(held);
  has_revocations_ = !revocations_.empty();
}

absl::Status Admission::CheckSpace(uint64_t request_bytes) const {
  if (short_of_space_.load(std::memory_order_acquire)) return RefuseForSpace();
  if (TakeRoom(request_bytes)) return absl::OkStatus();
  refused_for_room_.store(true);
  return RefuseForSpace();
}

bool Admission::TakeRoom(uint64_t request_bytes) const {
  const int64_t cost = kCopiesStored * static_cast<int64_t>(request_bytes);
  int64_t room = room_.load(std::memory_order_relaxed);
  while (room != kNoLimit) {
    if (cost > room) return false;
    if (room_.compare_exchange_weak(room, room - cost, std::memory_order_relaxed)) break;
  }
  return true;
}

absl::Status Admission::CheckSpaceForCorrection(const Caller& caller, uint64_t request_bytes,
                                                const KvStateMachine& machine) const {
  if (caller.kind == Caller::Kind::kDeniedUser) return absl::OkStatus();
  const bool may_push = MayPush(RightsOf(caller, machine)).ok();
  if (((may_push || !is_full()) && TakeRoom(request_bytes)) ||
      reserve_.Take(caller.user_id, may_push, request_bytes))
    return absl::OkStatus();
  return is_full() && !short_of_space_ ? ErrNoSpace() : CheckSpace(request_bytes);
}

std::optional<absl::Duration> Admission::Age() const {
  const std::optional<raft::Claim> claim = node_->claim();
  if (!claim.has_value()) return std::nullopt;
  return claim->AgeAt(clock_->Sample());
}

// A claim holds for what is read after it: so who has a limit is looked up twice, and who has none
// needs no clock.
CallerPermissions Admission::RightsOf(const Caller& caller, const KvStateMachine& machine) const {
  CallerPermissions rights(machine.auth(), caller);
  if (rights.has_age_limit()) {
    const std::optional<absl::Duration> age = Age();
    rights = CallerPermissions(machine.auth(), caller);
    rights.SetAge(age);
  }
  DenyIfListed(&rights);
  return rights;
}

Admission::Reading Admission::BeginReading(const Caller& caller,
                                           const KvStateMachine& machine) const {
  machine.NoteClientRead();
  const auto pin = [&] {
    KvStateMachine::Pinned pinned = machine.Pin();
    Reading reading = {std::move(pinned.store), std::move(pinned.view),
                       CallerPermissions(std::move(pinned.auth), caller)};
    DenyIfListed(&reading.rights);
    return reading;
  };
  if (Reading reading = pin(); !reading.rights.has_age_limit()) return reading;
  const std::optional<absl::Duration> age = Age();
  Reading reading = pin();
  reading.rights.SetAge(age);
  return reading;
}

void Admission::CatchUp(RequestPipeline::ReadDone done) const {
  if (pipeline_ == nullptr || !node_->status().leader) return std::move(done)(ErrNoLeader());
  pipeline_->LinearizableRead([this, done = std::move(done)](absl::Status status) mutable {
    if (!status.ok())
      return std::move(done)(node_->status().leader ? std::move(status) : ErrNoLeader());
    // The age of rights goes by the claim, which a ReadIndex does not renew.
    constexpr absl::Duration kYoung = absl::Milliseconds(kAgeLimitMsMin / 2);
    if (Age().value_or(absl::InfiniteDuration()) <= kYoung)
      return std::move(done)(std::move(status));
    pipeline_->FreshClaim(
        kYoung, kYoung, [done = std::move(done)]() mutable { std::move(done)(absl::OkStatus()); });
  });
}

absl::Status Admission::Settled(absl::Status verdict, const absl::Status& caught_up) {
  const bool stands =
      verdict.ok() || absl::IsUnavailable(verdict) || caught_up.ok() || caught_up == ErrNoLeader();
  if (stands) return verdict;
  return ErrRightsTooOld(
      "this member has a leader, but could not get newer users and roles from it");
}

absl::Status Admission::SettledForWrite(absl::Status verdict, const absl::Status& caught_up) {
  if (absl::IsPermissionDenied(verdict) && caught_up == ErrNoLeader()) return caught_up;
  return Settled(std::move(verdict), caught_up);
}

void Admission::SetDeniedUsers(std::set<std::string> names) {
  const std::lock_guard lock(denied_mutex_);
  denied_users_.swap(names);
  denies_some_ = !denied_users_.empty();
  ++denials_version_;
}

std::set<std::string> Admission::DeniedUsers() const {
  const std::lock_guard lock(denied_mutex_);
  return denied_users_;
}

void Admission::DenyIfListed(CallerPermissions* rights) const {
  if (rights->user() == nullptr || !denies_some_) return;
  const std::lock_guard lock(denied_mutex_);
  if (denied_users_.contains(rights->user()->name())) rights->DenyAll();
}

}  // namespace holdfast::server
