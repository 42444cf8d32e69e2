#include "server/request/admission.h"

#include "server/request/call_terms.h"
#include "server/rpc/etcd_errors.h"

namespace holdfast::server {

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
  return absl::OkStatus();
}

absl::Status Admission::CheckSpace(uint64_t request_bytes) const {
  if (short_of_space_.load(std::memory_order_acquire)) return ErrNoSpace();
  const int64_t cost = kCopiesStored * static_cast<int64_t>(request_bytes);
  int64_t room = room_.load(std::memory_order_relaxed);
  while (room != kNoLimit) {
    if (cost > room) {
      refused_for_room_.store(true);
      return ErrNoSpace();
    }
    if (room_.compare_exchange_weak(room, room - cost, std::memory_order_relaxed)) break;
  }
  return absl::OkStatus();
}

}  // namespace holdfast::server
