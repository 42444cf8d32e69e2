// The store as the backup and migration commands talk to it: single calls on whatever endpoint
// answers, and the watch. Works on Holdfast and on etcd from 3.4 on.
//
// Threads: Remote's calls from any thread. A call blocks for at most its timeout.
// Errors: the server's code and text. Unavailable: no endpoint gave an answer; a call that changes
// something may have been carried out then, so only what may be done twice is asked here.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include <grpcpp/channel.h>
#include <grpcpp/client_context.h>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "base/clock.h"
#include "client/config/endpoint.h"
#include "client/config/tls_files.h"
#include "client/reach/seen_stores.h"
#include "ctl/remote/login.h"
#include "etcd/rpc.grpc.pb.h"
#include "holdfast/freshness.h"
#include "protocol/store_id.h"

namespace holdfast::ctl {

absl::Status FromGrpc(const grpc::Status& status);
// With the likely cause, if it is a handshake with `from` that failed.
absl::Status FromGrpc(const grpc::Status& status, const internal::Endpoint& from);

// For one use: it shares its last good files with no other.
absl::StatusOr<internal::Endpoint> EndpointOf(const std::string& text, const TlsOptions& tls);

// An endpoint and the channel to it.
struct Route {
  internal::Endpoint endpoint;
  std::shared_ptr<grpc::Channel> channel = nullptr;
  std::shared_ptr<const internal::TlsMaterial> made_with = nullptr;
  const internal::SeenStores* stores = nullptr;   // Those of its Remote.
  absl::Duration made_at = absl::ZeroDuration();  // By the steady clock.
  uint64_t address_version = 0;                   // Of the HostAddress, when the channel was made.
  size_t index = 0;                               // Its place among the endpoints of that Remote.

  // Tells the member who is calling, and which stores the caller has seen.
  void Address(const internal::AuthToken& token, grpc::ClientContext& context) const;
};

// Returns a route with a new channel. It waits up to `timeout` for the address of a name.
// `asks_why` is that of MakeChannel. The caller must then treat that error as one without effect.
Route ConnectTo(const internal::Endpoint& endpoint, absl::Duration timeout, bool asks_why = false);
// Returns true for the error of a paused member on such a route.
bool IsPausedMember(const absl::Status& status);

using ChannelCall =
    std::function<grpc::Status(const std::shared_ptr<grpc::Channel>&, grpc::ClientContext*)>;

// Sends the reason for a change, unless it is empty.
void AddReason(const std::string& why, grpc::ClientContext& context);
// Of a call that has ended; valid as long as `context`.
std::optional<std::string_view> Trailer(const grpc::ClientContext& context, const char* key);
// By the trailers of a call that has ended, and was sent after `before`.
Freshness FreshnessTold(const grpc::ClientContext& context, const base::ClockSample& before,
                        int64_t revision);

// Of a watch that the server has canceled: Unavailable if another member may serve it.
absl::Status WhyCanceled(const etcdserverpb::WatchResponse& response);

// Which data answers, and how far it is.
struct StoreState {
  protocol::StoreId store;
  int64_t revision = 0;
  uint64_t epoch = 0;  // Of `revision` (docs/internals/recovery.md); 0: unknown.
};

// One of the two moves with each change of users and roles: `auth enable` counts no revision.
struct AuthState {
  bool enabled = false;
  uint64_t revision = 0;
  friend bool operator==(const AuthState&, const AuthState&) = default;
};

// Everything: etcd's form of "from the first key on".
inline constexpr char kFirstKey[] = {'\0'};
std::string AllKeys();

class Remote {
 public:
  // InvalidArgument: an endpoint is none.
  static absl::StatusOr<std::unique_ptr<Remote>> Open(const std::vector<std::string>& endpoints,
                                                      absl::Duration timeout,
                                                      const TlsOptions& tls = {},
                                                      const Credentials& credentials = {});

  // Tries the endpoints in turn, from the one that answered last, until one gives an answer.
  absl::Status Try(const ChannelCall& call);
  template <class Stub, class Request, class Response>
  absl::Status Call(grpc::Status (Stub::*method)(grpc::ClientContext*, const Request&, Response*),
                    const Request& request, Response* response) {
    return Try([&](const auto& channel, grpc::ClientContext* context) {
      return (Stub(channel).*method)(context, request, response);
    });
  }
  absl::Status Range(const etcdserverpb::RangeRequest& request,
                     etcdserverpb::RangeResponse* response, StoreState* state = nullptr);
  // Linearizable: at least what was acknowledged before the call.
  absl::StatusOr<StoreState> State();
  // OK if the store's history still leads through `earlier`, as far as the store can tell.
  // FailedPrecondition: it was replaced or rolled back. OutOfRange: that revision is compacted.
  // Unknown: only one of the two has an epoch.
  absl::Status CheckContinues(const StoreState& earlier);
  // The same with a State() that the caller has just fetched.
  absl::Status CheckContinues(const StoreState& earlier, const StoreState& now);
  absl::StatusOr<std::vector<int64_t>> Leases();
  // TTL -1: there is no such lease.
  absl::StatusOr<etcdserverpb::LeaseTimeToLiveResponse> TimeToLive(int64_t lease,
                                                                   bool keys = false);
  // OK also if there is such a lease already.
  absl::Status Grant(int64_t lease, int64_t ttl_s);
  absl::Status KeepAlive(const std::vector<int64_t>& leases);
  // By a member's own data. Unimplemented: it is an etcd.
  absl::StatusOr<bool> AuthIsOn();
  // Linearizable. Unimplemented: it is an etcd 3.4.
  absl::StatusOr<AuthState> AuthStatus();
  // For what may not be done twice: only the endpoint that answered last is asked.
  absl::Status Once(const ChannelCall& call);

  // For streams; the first is the one that answered last.
  std::vector<Route> routes() const;
  absl::Status LoggedIn(const Route& route, const Login::Attempt& attempt) const {
    return login_.RunWithToken(route, timeout_, attempt);
  }
  internal::AuthToken token() const { return login_.token(); }
  // No call or stream uses a store that one of these has replaced.
  internal::SeenStores& stores() { return stores_; }
  absl::Duration timeout() const { return timeout_; }

 private:
  Remote(const Credentials& credentials, size_t endpoints)
      : stores_("", endpoints), login_(credentials) {}
  // A channel without a connection is made anew when the TLS files have changed.
  // It waits for the address of a name until the lookup has run for `lookup_wait`.
  Route RouteTo(size_t endpoint, absl::Duration lookup_wait) const;
  absl::Status CallAt(const Route& route, absl::Duration timeout, const ChannelCall& call);
  // The endpoint that answered last. The first use chooses one with FirstToConnect.
  size_t Preferred() const;

  internal::SeenStores stores_;
  mutable Login login_;
  mutable std::mutex mutex_;
  mutable std::vector<Route> routes_;  // their number is fixed
  absl::Duration timeout_;
  mutable std::once_flag chosen_;
  mutable std::atomic<size_t> preferred_ = 0;
};

// Every event of every key from a revision on, as one call of `visit` per whole revision, in order.
// Reconnects by itself where the stream breaks, and goes on behind the last revision that `visit`
// has seen.
struct WatchedRevision {
  int64_t revision = 0;
  std::vector<mvccpb::Event> events;
};
class RevisionWatch {
 public:
  // False: enough. It must not take longer than the store keeps history.
  using Visit = std::function<bool(WatchedRevision revision)>;

  explicit RevisionWatch(Remote* remote) : remote_(*remote) {}

  // Blocks until `visit` returns false (OK), Stop() (Cancelled), or an error: OutOfRange: the
  // revision was compacted away; Unavailable: no endpoint for `give_up` long.
  absl::Status Run(int64_t from_revision, absl::Duration give_up, const Visit& visit);
  // Any thread; Run ends soon, and later ones at once.
  void Stop();

 private:
  enum class End { kEnough, kBroken, kFailed };
  End RunOnce(const Route& route, const internal::AuthToken& token, const Visit& visit,
              absl::Status* status);

  Remote& remote_;
  int64_t next_ = 0;
  absl::Duration last_heard_;
  std::mutex mutex_;
  grpc::ClientContext* context_ = nullptr;  // of the stream under way
  bool stopped_ = false;
};

}  // namespace holdfast::ctl
