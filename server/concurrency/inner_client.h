// The server as its own client: etcd's public calls, made as local calls, never blocking.
//
// Threads: all methods from any thread. `done` is called exactly once, on the channel's pool or
// inside the call itself, with the call's status and its response. The response is valid during the
// callback, and empty unless the status is OK.
#pragma once

#include <functional>
#include <memory>
#include <string_view>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "base/runtime.h"
#include "etcd/rpc.pb.h"
#include "server/concurrency/caller_terms.h"
#include "wire/grpc/local_call.h"

namespace holdfast::server {

class InnerClient {
 public:
  // Longer than the server takes for its slowest answer ("request timed out" after 5 s and two
  // election timeouts): ends only calls whose answer is lost.
  static constexpr absl::Duration kCallMax = absl::Seconds(30);

  // Null if the call was refused, which its callback has been told.
  using Call = std::shared_ptr<LocalCall>;
  template <class Response>
  using Done = std::function<void(const absl::Status&, Response*)>;

  explicit InnerClient(base::Runtime* runtime) : runtime_(runtime) {}

  // Until a channel is set, every call is answered Unavailable; once it is stopped, Stopped(). Set
  // once.
  void SetChannel(std::shared_ptr<LocalChannel> channel);
  // Of a code that is not worth another try.
  static absl::Status Stopped();

  Call Range(const CallerTerms& terms, const etcdserverpb::RangeRequest& request,
             Done<etcdserverpb::RangeResponse> done);
  Call DeleteRange(const CallerTerms& terms, const etcdserverpb::DeleteRangeRequest& request,
                   Done<etcdserverpb::DeleteRangeResponse> done);
  Call Txn(const CallerTerms& terms, const etcdserverpb::TxnRequest& request,
           Done<etcdserverpb::TxnResponse> done);
  Call Grant(const CallerTerms& terms, const etcdserverpb::LeaseGrantRequest& request,
             Done<etcdserverpb::LeaseGrantResponse> done);
  Call Revoke(const CallerTerms& terms, const etcdserverpb::LeaseRevokeRequest& request,
              Done<etcdserverpb::LeaseRevokeResponse> done);
  // One renewal, on a stream of its own. An answer with TTL 0: there is no such lease.
  Call KeepAliveOnce(const CallerTerms& terms, int64_t lease,
                     Done<etcdserverpb::LeaseKeepAliveResponse> done);
  // A stream with these watches. Each response after the first is asked for with Next, so a slow
  // reader holds up the Watch service. `on_end` comes once and last, and never with OK.
  Call Watch(const CallerTerms& terms, const std::vector<etcdserverpb::WatchCreateRequest>& watches,
             std::function<void(etcdserverpb::WatchResponse)> on_response,
             const std::function<void(const absl::Status&)>& on_end);

 private:
  std::shared_ptr<LocalChannel> channel() const;
  LocalCallOptions TermsFor(const CallerTerms& terms, absl::Duration at_most) const;
  template <class Response>
  Call Start(std::string_view path, const CallerTerms& terms,
             const google::protobuf::MessageLite& request, Done<Response> done);

  base::Runtime* const runtime_;
  mutable absl::Mutex mutex_;
  std::shared_ptr<LocalChannel> channel_ ABSL_GUARDED_BY(mutex_);
};

// Why the server cancelled a watch, for one that was not compacted away.
absl::Status CancelStatus(const etcdserverpb::WatchResponse& response);

}  // namespace holdfast::server
