// Lets a client reach its endpoints while DNS is down. It remembers the IP address at which each
// endpoint with a DNS name last responded, and sends new connections there while the name does not
// resolve (docs/internals/client.md, "Remembered addresses").
//
// A check of an endpoint connects by name. If DNS fails or is slow, it also connects to the
// remembered address. That address is used only if the same server is still there: TLS verifies the
// name, and without TLS the cluster id must match. A check sends no password and no token.
//
// All methods are thread-safe.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include <grpcpp/channel.h>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "client/call/event_loop.h"
#include "client/call/rpc.h"
#include "client/config/endpoint.h"
#include "client/disk/scheduler.h"
#include "client/reach/address_file.h"

namespace holdfast::internal {

class AddressKeeper {
 public:
  // The remembered address is tried once the name has taken this long.
  static constexpr absl::Duration kFallbackDelay = absl::Milliseconds(500);
  // The time limit of each RPC of a check.
  static constexpr absl::Duration kRpcDeadline = absl::Seconds(3);
  // The interval between two checks of an endpoint doubles while its name does not work.
  static constexpr absl::Duration kCheckIntervalMin = absl::Seconds(1);
  static constexpr absl::Duration kCheckIntervalMax = absl::Seconds(10);
  // The interval between checks while the name works. They detect a changed address.
  static constexpr absl::Duration kRefreshEvery = absl::Minutes(10);
  // The interval between checks while no address is known.
  static constexpr absl::Duration kLearnEvery = absl::Minutes(1);

  // Returns true if the endpoint's host is a DNS name. Such an endpoint needs a FallbackAddress
  // (Endpoint::detour), the shared object through which this class redirects its new connections.
  static bool NeedsDns(const Endpoint& endpoint);

  // Manages the endpoints that have a FallbackAddress, and calls `on_change` on the loop's thread
  // after it changes one. An endpoint is identified by its index in `endpoints`. The addresses are
  // saved in the directory `dir`. If that is empty, nothing is stored on disk. `loop` must outlive
  // this object.
  AddressKeeper(const std::vector<Endpoint>& endpoints, EventLoop* loop, std::string dir,
                std::function<void(size_t endpoint)> on_change);

  // Schedules an early check of the endpoint, because a connection to it has failed or is slow.
  void Check(size_t endpoint);
  // Waits for running checks and disk writes. Call it once before the loop stops, and not on the
  // loop's thread.
  void Close();

 private:
  // One connection attempt of a check.
  struct Attempt {
    std::shared_ptr<grpc::Channel> channel;
    std::shared_ptr<Rpc> rpc;  // Null once the attempt has ended.
  };
  enum class Route { kByName, kByAddress };
  struct NamedEndpoint {
    Endpoint endpoint;
    std::optional<KnownAddress> known;
    Attempt by_name;
    Attempt by_address;
    // The results of the current check.
    bool resolves = false;
    bool address_was_quicker = false;
    absl::Duration check_at;
    absl::Duration not_before;
    absl::Duration try_address_at = absl::InfiniteDuration();
    absl::Duration interval = kCheckIntervalMin;

    bool checking() const { return by_name.rpc != nullptr || by_address.rpc != nullptr; }
    Attempt& attempt(Route route) { return route == Route::kByName ? by_name : by_address; }
  };

  void OnTimer();
  void OnReply(size_t endpoint, Route route, Method method, RpcReply reply);
  // Starts the attempts that are due, and sets the timer.
  void Update() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void StartAttempt(size_t endpoint, Route route) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void SendRpc(size_t endpoint, Route route, Method method) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // These two handle the end of an attempt. `found` identifies the server that responded, if any.
  // They return true if the FallbackAddress has changed.
  bool EndByName(NamedEndpoint& name, const RpcReply& reply,
                 const std::optional<KnownAddress>& found) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  static bool EndByAddress(NamedEndpoint& name, const std::optional<KnownAddress>& found);
  void Remember(NamedEndpoint& name, const KnownAddress& address)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  EventLoop& loop_;
  const std::string dir_;
  const std::function<void(size_t)> on_change_;

  absl::Mutex mutex_;
  absl::CondVar ended_;
  std::vector<NamedEndpoint> names_ ABSL_GUARDED_BY(mutex_);
  // Writes the address files. It is started by the first change, and each check queues at most one
  // write.
  std::unique_ptr<ThreadScheduler> writer_ ABSL_GUARDED_BY(mutex_);
  std::shared_ptr<EventLoop::Timer> timer_ ABSL_GUARDED_BY(mutex_);
  absl::Duration timer_at_ ABSL_GUARDED_BY(mutex_);
  bool closed_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace holdfast::internal
