// Remembers the address at which each named endpoint responded, and sends new connections there
// while the name does not resolve (docs/internals/client.md, "Remembered addresses").
//
// A check connects by name. If DNS fails or is slow, it also connects to the remembered address,
// which is used only if the same server is still there: TLS verifies the name, and without TLS the
// cluster id must match. A check sends no password and no token.
//
// Threads: all methods from any thread.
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
  static constexpr absl::Duration kHeadStart = absl::Milliseconds(500);
  static constexpr absl::Duration kQuestionDeadline = absl::Seconds(3);
  // The pause between two checks of an endpoint doubles while it is not reached by name.
  static constexpr absl::Duration kGapMin = absl::Seconds(1);
  static constexpr absl::Duration kGapMax = absl::Seconds(10);
  // Without any trouble, this is how often a changed address is noticed.
  static constexpr absl::Duration kRefreshEvery = absl::Minutes(10);
  static constexpr absl::Duration kLearnEvery = absl::Minutes(1);  // while no address is known

  // Whether the endpoint's host is a name that DNS resolves. Such an endpoint needs a Detour.
  static bool NeedsDns(const Endpoint& endpoint);

  // Looks after the endpoints that have a Detour, and calls `on_change` on the loop's thread after
  // changing one. With an empty `dir` nothing is kept on disk. `loop` outlives this.
  AddressKeeper(const std::vector<Endpoint>& endpoints, EventLoop* loop, std::string dir,
                std::function<void(size_t endpoint)> on_change);

  // Checks the endpoint soon, because a connection to it has failed or is slow.
  void Check(size_t endpoint);
  // Waits for the checks and the disk. Call it once before the loop stops, not on its thread.
  void Close();

 private:
  // One connection of a check.
  struct Visit {
    std::shared_ptr<grpc::Channel> channel;
    std::shared_ptr<Rpc> question;  // null: the visit is over
  };
  enum class Way { kByName, kByAddress };
  struct Name {
    Endpoint endpoint;
    std::optional<KnownAddress> known;
    Visit by_name;
    Visit by_address;
    // What the current check has shown.
    bool resolves = false;
    bool address_was_quicker = false;
    absl::Duration check_at;
    absl::Duration not_before;
    absl::Duration try_address_at = absl::InfiniteDuration();
    absl::Duration gap = kGapMin;

    bool checking() const { return by_name.question != nullptr || by_address.question != nullptr; }
    Visit& visit(Way way) { return way == Way::kByName ? by_name : by_address; }
  };

  void OnTimer();
  void OnReply(size_t endpoint, Way way, Method method, RpcReply reply);
  // Starts the visits that are due, and sets the timer.
  void Update() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Begin(size_t endpoint, Way way) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Ask(size_t endpoint, Way way, Method method) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // `found` is whoever responded. These two return whether the detour has changed.
  bool EndByName(Name& name, const RpcReply& reply, const std::optional<KnownAddress>& found)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  static bool EndByAddress(Name& name, const std::optional<KnownAddress>& found);
  void Remember(Name& name, const KnownAddress& address) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  EventLoop& loop_;
  const std::string dir_;
  const std::function<void(size_t)> on_change_;

  absl::Mutex mutex_;
  absl::CondVar ended_;
  std::vector<Name> names_ ABSL_GUARDED_BY(mutex_);
  // Started by the first change. Its queue grows by at most one write for each check.
  std::unique_ptr<ThreadScheduler> writer_ ABSL_GUARDED_BY(mutex_);
  std::shared_ptr<EventLoop::Timer> timer_ ABSL_GUARDED_BY(mutex_);
  absl::Duration timer_at_ ABSL_GUARDED_BY(mutex_);
  bool closed_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace holdfast::internal
