// One connection of a client's mirrors to one endpoint: loads, and one watch stream for all
// prefixes.
//
// A silent or broken connection is given up as a whole, and the next one is another object with
// another number: what an old one still says is recognised by its number and dropped.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "client/config/endpoint.h"
#include "client/config/login_secret.h"
#include "client/process/scheduler.h"
#include "etcd/rpc.pb.h"
#include "holdfast/client.pb.h"
#include "holdfast/rollouts.pb.h"

namespace grpc {
class Channel;
}  // namespace grpc

namespace holdfast::internal {

// Hears what the connection brings, on the scheduler's thread, in order per load and per stream.
class UplinkSink {
 public:
  virtual ~UplinkSink() = default;
  virtual void OnLoadPart(uint64_t connection, size_t feed, v1::LoadResponse part) = 0;
  // After the last part, or in place of it.
  struct LoadEnd {
    absl::Status status;
    std::optional<absl::Duration> retry_after = {};  // the server is too busy now
    // Freshness 5: of the data at the head's revision, when the head was made; nullopt: not told.
    // Of a refusal: of the rights that it rests on.
    std::optional<absl::Duration> age = {};
  };
  virtual void OnLoadEnd(uint64_t connection, size_t feed, const LoadEnd& end) = 0;
  virtual void OnWatch(uint64_t connection, etcdserverpb::WatchResponse response) = 0;
  virtual void OnWatchEnd(uint64_t connection, const absl::Status& status) = 0;
  // Only an answer that says something.
  virtual void OnReportAnswer(uint64_t /*connection*/, const v1::ReportResponse& /*response*/) {}
  // The member did not know whose report it was.
  virtual void OnReportUnknown(uint64_t /*connection*/) {}
};

// Threads: the scheduler's.
class Uplink {
 public:
  // Cancels everything; nothing is told any more.
  virtual ~Uplink() = default;

  // For what is begun from now on.
  virtual void UseToken(AuthToken token) = 0;
  // The watch stream names this id, so that an agent can tell the cluster when the client has gone.
  virtual void UseClientId(const std::string& /*id*/) {}
  // Has a member of an unrelated store reject the loads (SeenStores::OwnHeader).
  virtual void UseOwnStore(const std::string& /*header*/) {}
  // One load of a feed at a time. A server without the Mirror service (etcd) is read by pages
  // instead: the head then has no incarnation.
  virtual void Load(size_t feed, const v1::LoadRequest& request, const std::string& klass) = 0;
  // Opens the stream with the first request.
  virtual void Watch(const etcdserverpb::WatchRequest& request) = 0;
  // Whether the endpoint has said anything; an error is an answer too.
  virtual bool answered() const = 0;
  // For further calls on this connection. Null if it is not one of gRPC.
  virtual std::shared_ptr<grpc::Channel> channel() const { return nullptr; }
  // Best effort. `done` may be null, and runs as for CheckIn.
  virtual void Report(const v1::ReportRequest& request, std::function<void()> done) = 0;
  // `done` runs once, on the scheduler's thread, even after this is destroyed.
  using CheckedIn = std::function<void(const absl::StatusOr<v1::CheckInResponse>&)>;
  virtual void CheckIn(const v1::CheckInRequest& request, CheckedIn done) = 0;
};

class UplinkFactory {
 public:
  virtual ~UplinkFactory() = default;
  // `sink` may go before the connection does.
  virtual std::unique_ptr<Uplink> Connect(const Endpoint& endpoint, uint64_t connection,
                                          std::weak_ptr<UplinkSink> sink) = 0;
  // Returns true if the endpoint has sent anything within that time, even if only a part of its
  // handshake. Any thread may call this.
  virtual bool IsSending(const Endpoint& /*endpoint*/, absl::Duration /*time*/) const {
    return false;
  }
};

// Bytes that a connection's watch stream may have handed over and the mirrors not yet taken; then
// it reads no further, and the server's flow control holds the rest back.
inline constexpr size_t kUplinkBacklogMax = size_t{16} << 20;
// The same for a load. Parsed parts take about twice their size, and the allocator keeps that
// memory after the load. A few parts are enough to keep the mirror busy.
inline constexpr size_t kLoadBacklogMax = size_t{4} << 20;
// No answer to a load's next part for so long: it has failed.
inline constexpr absl::Duration kLoadSilenceMax = absl::Seconds(10);

inline constexpr char kClientIdKey[] = "holdfast-client-id";

// Connections by gRPC.
std::unique_ptr<UplinkFactory> MakeGrpcUplinks(std::shared_ptr<Scheduler> scheduler);

}  // namespace holdfast::internal
