// Keeps the addresses of a client's named endpoints current, and lets it reach them while DNS is
// down. It remembers the IP address at which each last responded, and sends new connections there
// while the name does not resolve (docs/internals/client.md, "Names and addresses").
//
// A check of an endpoint looks up its name. If that fails or is slow, it connects to the remembered
// address. That address is used only if the same server is still there: TLS verifies the name, and
// without TLS the cluster id must match. A check sends no password and no token.
//
// All methods are thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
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
#include "client/process/scheduler.h"
#include "client/reach/address_file.h"

namespace holdfast::internal {

class AddressKeeper {
 public:
  // The remembered address is tried once the lookup has taken this long.
  static constexpr absl::Duration kFallbackDelay = absl::Milliseconds(500);
  // The time limit of each RPC of a check.
  static constexpr absl::Duration kRpcDeadline = absl::Seconds(3);
  // The interval between two checks of an endpoint doubles while its name does not work.
  static constexpr absl::Duration kCheckIntervalMin = absl::Seconds(1);
  static constexpr absl::Duration kCheckIntervalMax = absl::Seconds(10);
  // The interval between checks while the name works. They detect a changed address.
  static constexpr absl::Duration kRefreshEvery = absl::Minutes(10);
  // The interval between checks while the name resolves, but no server has responded there.
  static constexpr absl::Duration kLearnEvery = absl::Minutes(1);
  // How long a new client waits for its first address, and then for those of the other endpoints.
  static constexpr absl::Duration kFirstAddressWaitMax = absl::Seconds(5);
  static constexpr absl::Duration kOtherAddressesWaitMax = absl::Milliseconds(50);

  // Both are called on the loop's thread, without a lock.
  struct Callbacks {
    // New connections to the endpoint go to another address.
    std::function<void(size_t endpoint)> on_change;
    // The wait for the first addresses is over. It is not called if no endpoint has a name.
    std::function<void()> on_first_addresses;
  };

  // Manages the endpoints that have a HostAddress. An endpoint is identified by its index in
  // `endpoints`. The addresses are saved in the directory `dir`. If that is empty, nothing is
  // stored on disk. `loop` must outlive this object.
  AddressKeeper(const std::vector<Endpoint>& endpoints, EventLoop* loop, std::string dir,
                Callbacks callbacks);

  // Adds, replaces or removes the learned endpoint with this index. Call it on the loop's thread,
  // and before Close.
  void SetLearned(size_t index, const Endpoint& endpoint);
  // Schedules an early check of the endpoint, because a connection to it has failed or is slow.
  void Check(size_t endpoint);
  // Waits for the RPCs of checks and for disk writes, but not for lookups. Call it once before the
  // loop stops, and not on the loop's thread.
  void Close();

 private:
  // One connection of a check.
  struct Attempt {
    std::shared_ptr<grpc::Channel> channel;
    std::shared_ptr<Rpc> rpc;  // Null once the attempt has ended.
  };
  enum class Route : uint8_t { kByName, kByAddress };
  struct NamedEndpoint {
    Endpoint endpoint;
    std::optional<KnownAddress> known;
    Attempt by_name;
    Attempt by_address;
    uint64_t announced_version = 0;  // Of the HostAddress, at the last call of on_change.
    uint64_t successes = 0;          // The lookups whose result has been handled.
    // When the current check stops waiting for its lookup. It is infinite if none is waiting.
    absl::Duration fall_back_at = absl::InfiniteDuration();
    absl::Duration check_at = absl::InfiniteDuration();
    absl::Duration not_before;
    absl::Duration interval = kCheckIntervalMin;

    bool has_rpc() const { return by_name.rpc != nullptr || by_address.rpc != nullptr; }
    bool checking() const { return has_rpc() || fall_back_at != absl::InfiniteDuration(); }
    Attempt& attempt(Route route) { return route == Route::kByName ? by_name : by_address; }
  };

  void OnTimer();
  void Listen(const Endpoint& endpoint) ABSL_LOCKS_EXCLUDED(mutex_);
  NamedEndpoint NewName(const Endpoint& endpoint) const;
  // `address` tells whether the index still has the endpoint to which the RPC was sent.
  void OnReply(size_t endpoint, const std::shared_ptr<HostAddress>& address, Route route,
               Method method, RpcReply reply);
  // Has OnTimer run soon.
  void Hurry() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Takes the next step of the endpoint's check, and returns when another one is due.
  absl::Duration Advance(size_t endpoint, absl::Duration now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Returns when the wait for the first addresses ends, as far as that is known now.
  absl::Duration EndOfFirstWait(absl::Duration now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void StartAttempt(size_t endpoint, Route route, const std::string& target)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void SendRpc(size_t endpoint, Route route, Method method) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Schedules the next check. `works` says whether the name has led to a server.
  static void EndCheck(NamedEndpoint& name, bool works);
  void Remember(NamedEndpoint& name, const KnownAddress& address)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  EventLoop& loop_;
  const std::string dir_;
  const Callbacks callbacks_;
  std::vector<std::shared_ptr<HostAddress>> addresses_;  // Those that have this as their listener.

  absl::Mutex mutex_;
  absl::CondVar ended_;
  std::vector<NamedEndpoint> names_ ABSL_GUARDED_BY(mutex_);
  // The cancelled RPCs to endpoints that have been forgotten.
  int abandoned_rpcs_ ABSL_GUARDED_BY(mutex_) = 0;
  // Empty once the wait for the first addresses is over.
  std::optional<absl::Duration> first_wait_ends_at_ ABSL_GUARDED_BY(mutex_);
  // Writes the address files. It is started by the first change, and each check queues at most one
  // write.
  std::unique_ptr<ThreadScheduler> writer_ ABSL_GUARDED_BY(mutex_);
  std::shared_ptr<EventLoop::Timer> timer_ ABSL_GUARDED_BY(mutex_);
  bool closed_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace holdfast::internal
