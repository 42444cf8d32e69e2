// TokenAuthorizer decides whether a caller's auth token may read keys from the agent's mirrors,
// which are local replicas of key prefixes (Agent A2). It asks the cluster what each token may
// read, and caches the result, so that known callers can still read during an outage. To keep the
// cache current, it polls the cluster's auth version (a counter of changes to users and roles)
// every second, and rechecks every token when that version changes.
//
// This class is thread-safe. Callbacks run inside the call or on the client library's thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "agent/common/key_span.h"
#include "agent/common/runtime_scheduler.h"
#include "agent/store/member_client.h"
#include "agent/store/permission_cache.h"
#include "agent/store/permission_file.h"
#include "base/runtime.h"
#include "holdfast/agent.pb.h"

namespace holdfast::agent {

// A token whose cached result is this old is rechecked when it is used.
inline constexpr absl::Duration kPermissionsValidFor = absl::Seconds(5);
// A token is forgotten after it has been idle for this long, which is the members' default for
// --auth-token-ttl.
inline constexpr absl::Duration kTokenIdleMax = absl::Hours(24);

// The keys of one mirror that a caller wants to read.
struct KeyAccess {
  KeySpan keys;
  // The id of the history that the mirror's data belongs to, or 0 if the mirror has no data from
  // the cluster. A restore or a forced recovery starts a new one.
  uint64_t incarnation = 0;
  // The store was rolled back, and the mirror's data is from before that.
  bool lost_history = false;
};

class TokenAuthorizer {
 public:
  // `members` must outlive this object. `dir` is the agent's disk cache directory, or empty if it
  // has none. `mirror_updates` returns a number that increases with each change of a mirror.
  TokenAuthorizer(base::Runtime* runtime, MemberClient* members, const std::string& dir,
                  std::function<uint64_t()> mirror_updates);

  // Fills the cache from the file of an earlier run. Call either this or Restore first, and then
  // Start or Disable, all before other threads use this object.
  void LoadFromDisk();
  // Fills the cache from the handoff state, which the previous agent process sends in a graceful
  // reload.
  void Restore(const v1::AgentEstate& handoff);
  // Call this instead of Start if no listener checks tokens. It removes the cache's file, which
  // nothing would keep current.
  void Disable() { file_.Remove(); }
  // Rewrites the cache's file, and starts to poll the cluster.
  void Start();

  // Authorize calls `done` with OK if `token` may read all of `access`. The status is Unavailable
  // if that cannot be determined at the moment. An invalid token or a denied read gets the error
  // that a member would return. `token` is empty for a caller without one. An unknown token has to
  // wait for a query to the cluster.
  using Done = absl::AnyInvocable<void(absl::Status) &&>;
  void Authorize(std::string_view token, std::vector<KeyAccess> access, Done done);

  // Adds the cache, including the tokens, to the handoff state for the next agent process.
  void SaveForReload(v1::AgentEstate* out);
  // Stops writing the file. If `for_successor` is true, the file already belongs to the new agent
  // process, so there is no final write.
  void Close(bool for_successor);
  // Returns true while the cache's file cannot be written.
  bool disk_failing() const { return file_.failing(); }

 private:
  struct Waiter {
    std::vector<KeyAccess> access;
    Done done;
  };
  struct Verdict {
    std::optional<absl::Status> status;  // Unset if the cluster has never returned a result.
    bool current = true;
  };

  // These require mutex_.
  Verdict VerdictOf(const TokenEntry* entry, const std::vector<KeyAccess>& access) const;
  bool IsCurrent(const TokenEntry& entry, const AuthEra& era, const AuthResult& result) const;
  // Returns nullopt if the reply contains no usable result.
  std::optional<std::pair<AuthEra, AuthResult>> ParseReply(const Reply& reply,
                                                           const base::ClockSample& asked);
  void PlanRenewals();

  void Tick();
  void Renew();
  // Asks the cluster about `token`. Without a token, it polls the auth version with the agent's own
  // identity.
  void SendQuery(std::optional<std::string> token);
  void OnPollReply(const base::ClockSample& asked, const Reply& reply);
  void OnTokenReply(const std::string& token, const base::ClockSample& asked, const Reply& reply);

  base::Runtime* const runtime_;
  MemberClient& members_;
  const std::function<uint64_t()> mirror_updates_;
  std::mutex mutex_;
  PermissionFile file_;
  PermissionCache cache_;
  // The tokens with a query in flight, by digest, and the reads that wait for each.
  std::unordered_map<std::string, std::vector<Waiter>> queries_;
  std::deque<std::string> to_renew_;  // Token digests.

  AuthEra era_;               // The era of the store that responded last.
  bool unreachable_ = false;  // The agent's last poll got no response.
  bool polling_ = false;      // A poll is in flight.
  uint64_t updates_polled_ = 0;
  absl::Duration next_poll_ = -absl::InfiniteDuration();
  absl::Duration next_plan_ = -absl::InfiniteDuration();
  absl::Duration next_save_ = -absl::InfiniteDuration();
  absl::Duration version_received_at_ = -absl::InfiniteDuration();
  uint64_t version_planned_ = 0;
  // A separate scheduler, because its tasks wait for the disk.
  RuntimeScheduler timers_{runtime_, "hf-readers"};
};

}  // namespace holdfast::agent
