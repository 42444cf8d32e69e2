// The server component for etcd's Election and Lock services. It also tracks the calls that are
// blocked in them.
#pragma once

#include <memory>
#include <vector>

#include "base/runtime.h"
#include "server/concurrency/election_service.h"
#include "server/concurrency/lock_service.h"
#include "server/concurrency/waiting_calls.h"
#include "server/rpc/component.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class Coordination : public Component {
 public:
  // `grace` is how long Stop lets the blocked calls clean up.
  Coordination(const MemberContext& member, absl::Duration grace)
      : grace_(grace), calls_(std::make_shared<WaitingCalls>(member.runtime)) {}
  ~Coordination() override { Stop(); }

  std::vector<RpcService*> client_services() override { return {&election_, &lock_}; }
  // Both services are implemented as clients of this member, which they call through `self`.
  void OnServing(const std::vector<Url>& /*bound*/,
                 const std::shared_ptr<LocalChannel>& self) override {
    calls_->client().SetChannel(self);
  }
  // Blocked calls clean up by calling the other services, so this must run before those are
  // stopped.
  void Stop() override;

 private:
  const absl::Duration grace_;
  const std::shared_ptr<WaitingCalls> calls_;
  ElectionService election_{calls_};
  LockService lock_{calls_};
};

}  // namespace holdfast::server
