// One keep-alive stream of a client. See lease_service.h.
//
// Threads: the port's and the router's; all methods from any thread.
// Lifetime: gRPC's reactor, which deletes itself. What the router still holds of a stream that is
// gone is a weak reference to its core.
#pragma once

#include <functional>
#include <memory>
#include <set>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"
#include "etcd/rpc.pb.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/lease/lease_router.h"
#include "server/request/response_helpers.h"
#include "wire/grpc/reactor.h"

namespace holdfast::server {

class LeaseStream;

// The streams that are open, to be ended from outside. Threads: all.
class LeaseStreams {
 public:
  // False: closed for good.
  bool Add(LeaseStream* stream);
  void Remove(LeaseStream* stream);
  // Ends them all, or those that want a leader.
  void EndAll(const absl::Status& status, bool only_leader_wanting);
  // As EndAll; and streams that come later are refused.
  void Close(const absl::Status& status);

 private:
  absl::Mutex mutex_;
  std::set<LeaseStream*> streams_ ABSL_GUARDED_BY(mutex_);
  bool closed_ ABSL_GUARDED_BY(mutex_) = false;
};

// As LeaseRouter::Renew, if the stream's caller may.
using LeaseRenewal = std::function<void(int64_t id, LeaseRouter::Done done)>;

// A stream that serves. `wants_leader`: it was opened with hasleader.
BidiReactor<etcdserverpb::LeaseKeepAliveRequest, etcdserverpb::LeaseKeepAliveResponse>*
NewLeaseStream(const MemberContext& member, LeaseRenewal renew, LeaseStreams* streams,
               bool wants_leader);
// A stream that ends at once.
BidiReactor<etcdserverpb::LeaseKeepAliveRequest, etcdserverpb::LeaseKeepAliveResponse>*
NewRefusedLeaseStream(const absl::Status& status);

}  // namespace holdfast::server
