// Staged rollouts (docs/internals/rollouts.md): the service, and the leader's driver.
#pragma once

#include <utility>
#include <vector>

#include "server/rollouts/rollouts_service.h"
#include "server/rpc/component.h"

namespace holdfast::server {

class Rollouts : public Component {
 public:
  // What is pointed at outlives this.
  Rollouts(RolloutsService::Options options, CensusRounds::FindRevocations find_revocations,
           const MemberIds& ids, const raft::RaftNode* node, const KvStateMachine* machine,
           RequestPipeline* pipeline, const Admission* admission, Messenger* messenger,
           RolloutBoard* board)
      : censuses_(ids, node, messenger, &check_ins_, std::move(find_revocations)),
        log_(machine, pipeline, admission),
        parts_{node, machine, admission, board, &check_ins_, &censuses_, &log_},
        service_(std::move(options), ids, parts_),
        driver_(parts_) {}
  ~Rollouts() override { Rollouts::Stop(); }

  std::vector<RpcService*> client_services() override { return {&service_}; }
  void Stop() override {
    log_.Stop();
    driver_.Stop();
    service_.Stop();
    censuses_.Stop();
  }

 private:
  CheckIns check_ins_;
  CensusRounds censuses_;
  RolloutLog log_;
  const RolloutParts parts_;
  RolloutsService service_;
  RolloutDriver driver_;
};

}  // namespace holdfast::server
