// Stands in front of the request pipeline of a restored or forced store. Clients' writes and
// linearizable reads wait here until the store has its id and its first revision. The first write
// also waits until the store is marked as used, and fails if the store is contested
// (store_record.h).
//
// Thread-safe.
#pragma once

#include <functional>
#include <mutex>

#include "protocol/store_id.h"
#include "server/members/call_gate.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class NewStoreGate final : public CallGate {
 public:
  // `context.pipeline` gets the calls that pass. `store` returns this member's store.
  NewStoreGate(MemberContext context, std::function<protocol::StoreId()> store);
  ~NewStoreGate() override;
  NewStoreGate(const NewStoreGate&) = delete;
  NewStoreGate& operator=(const NewStoreGate&) = delete;

  // Makes the store contested, unless it is in use. Does not block.
  void OnRunningSource(const protocol::StoreId& source);

 private:
  bool Holds(const Call& call) const override;
  absl::Duration Step() override;
  absl::Status AwaitStore();
  absl::Status RecordFirstUse();
  protocol::StoreId running_source();

  const std::function<protocol::StoreId()> store_;
  const std::function<absl::Status()> check_store_;
  std::mutex source_mutex_;  // Guards the next field.
  protocol::StoreId running_source_;
};

}  // namespace holdfast::server
