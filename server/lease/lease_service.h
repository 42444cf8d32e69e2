// etcd's Lease service (docs/internals/watch-and-lease.md).
//
// Grants and revocations are proposals. Renewals and the time left go to the leader's lessor
// (lease_router.h), from whichever member was asked. The list of leases, and the keys of one, come
// from this member's own data.
// A keep-alive stream may carry many leases' renewals, pipelined: answers come in the order of the
// requests. Beyond kPipelinedMax unanswered ones the stream is not read, so that a client that does
// not read its answers costs no more. A stream ends with ErrNoLeader when a renewal finds none; one
// that was opened with `hasleader: true`, also when it is idle (kLeaderlessTimeoutsMax).
//
// Threads: the port's, the pipeline's and the router's; a pool for answers that read much
// of the store, so that none of the others ever does.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>

#include "absl/time/time.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/lease/lease_ends.h"
#include "server/lease/lease_router.h"
#include "server/request/admission.h"
#include "server/request/request_pipeline.h"
#include "server/request/response_helpers.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

class LeaseService {
 public:
  // etcd's. A TTL beyond it is ErrLeaseTtlTooLarge.
  static constexpr int64_t kTtlMaxS = 9'000'000'000;
  // Renewals of one stream that wait for their answers.
  static constexpr size_t kPipelinedMax = 1024;
  // LeaseLeases and the keys of LeaseTimeToLive, beyond which they are ResourceExhausted: what one
  // answer takes in memory is bounded, and a gRPC message is by 2 GiB.
  static constexpr size_t kLeasesAnswerMax = 4'000'000;
  static constexpr size_t kKeysAnswerBytesMax = size_t{512} << 20;
  // Such answers that wait for the thread that gives them; beyond it ErrTooManyRequests.
  static constexpr size_t kScansQueuedMax = 256;
  // etcd's: how long a stream opened with `hasleader` outlives the leader, in election timeouts.
  static constexpr int kLeaderlessTimeoutsMax = 3;

  struct Options {
    absl::Duration heartbeat_interval = absl::Milliseconds(100);
    absl::Duration election_timeout = absl::Seconds(1);
    size_t response_memory = SIZE_MAX;  // What the memory limit allows for one response.
  };
  // etcd's: the least TTL, one and a half election timeouts in whole heartbeats and seconds.
  static int64_t MinTtlS(absl::Duration heartbeat_interval, absl::Duration election_timeout);

  static std::unique_ptr<LeaseService> Create(const MemberContext& member, const Options& options,
                                              LeaseRouter* router, LeaseEnds* ends);
  virtual ~LeaseService() = default;

  virtual RpcService* service() = 0;
  // Ends all streams with ErrStopped, and refuses what comes later. Before the router's Stop and
  // the server's Shutdown. Idempotent.
  virtual void Stop() = 0;
};

}  // namespace holdfast::server
