// Decides who may read from a site agent (Site S3, S4 in docs/internals/site-agents.md). It polls
// the member that feeds the mirrors for its table of readers, and saves each table before it is
// used. No caller ever waits for a member, so a caller that is new is served in an outage too.
//
// This class is thread-safe. It lives as long as the process.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "agent/common/runtime_scheduler.h"
#include "agent/mirror/agent_mirror.h"
#include "agent/site/reader_file.h"
#include "agent/site/reader_table.h"
#include "agent/store/member_client.h"
#include "base/log_limit.h"
#include "base/runtime.h"
#include "client/engine.h"
#include "protocol/deny_file.h"
#include "wire/tls/tls_context.h"

namespace holdfast::agent {

// The error for keys that begin with `prefix` and are in none of the mirrors.
absl::Status NotMirroredBySiteAgent(std::string_view prefix);

class SiteReaders {
 public:
  // How soon to ask again after Check has returned Aborted.
  static constexpr absl::Duration kRecheckAfter = absl::Milliseconds(50);

  // Everything that these point to must outlive this object. `dir` is the directory of the disk
  // cache, and `callers` returns the number of connections.
  struct Options {
    base::Runtime* runtime;
    internal::Engine* engine;
    MemberClient* members;
    AgentMirrors* mirrors;
    std::string dir;
    std::function<uint32_t()> callers;
  };
  explicit SiteReaders(Options options);

  // Loads the saved table, and starts to poll. `tls` is that of the listener, which gets the
  // revocations, or null. If a member feeds the mirrors, this waits briefly for its table.
  void Start(std::shared_ptr<server::TlsContext> tls);
  // Leaves the file to the next process, after a graceful reload.
  void StopSaving();

  // Returns OK if `reader` may get `keys` from `mirror` now. Aborted means that the table is about
  // to catch up with the data, as after an outage, so the caller should wait and ask again.
  // Unavailable means that this site agent serves nobody from that mirror.
  absl::Status Check(const SiteReader& reader, const AgentMirror& mirror,
                     const KeySpan& keys) const;
  // Returns OK if the table admits `reader` to `keys`, or to anything if that is null. It ignores
  // the state of the mirrors, so it suits only a call that returns none of their data.
  absl::Status CheckPermission(const SiteReader& reader, const KeySpan* keys) const;

  // Returns why some mirror with data is served to nobody, or an empty string.
  std::string Problem() const;
  bool disk_failing() const { return file_.failing(); }

 private:
  struct State {
    ProvenTable proven;                  // Its table is null until there is one.
    std::set<std::string> denied_users;  // From this agent's own file deny-users.
    std::string poll_error;              // That of the last poll, or empty.
  };

  std::shared_ptr<const State> state() const { return state_.load(); }
  // Returns true unless the mirror may have data from after a revocation that `table` lacks.
  bool IsInStep(const ProvenTable& table, const AgentMirror& mirror) const;
  bool AreAllInStep(const ProvenTable& table) const;
  bool AreAllInStep() const { return AreAllInStep(state()->proven); }
  absl::Status CheckTable(const State& now, const SiteReader& reader, const KeySpan* keys) const;

  // The rest runs on `timers_`.
  void Tick();
  void Poll();
  void OnPollReply(const base::ClockSample& asked, const Reply& reply);
  // Returns what is to be used after this response.
  ProvenTable Merge(uint64_t incarnation, v1::ReadersResponse& response,
                    const internal::Claim& freshness);
  void Publish(State next);
  void ReadDenyFile();
  void PublishNews();

  const Options options_;
  std::shared_ptr<server::TlsContext> tls_;
  std::atomic<std::shared_ptr<const State>> state_ = std::make_shared<const State>();
  // When the table was first found to be behind the data, in nanoseconds, or INT64_MAX.
  std::atomic<int64_t> out_of_step_since_ns_ = INT64_MAX;

  std::mutex file_mutex_;
  ReaderFile file_;        // Guarded by file_mutex_.
  bool is_saving_ = true;  // Guarded by file_mutex_.

  protocol::DenyFile deny_file_;
  base::ClockSample table_arrival_;
  bool has_carried_denials_ = false;  // The table has denials that its member did not send.
  bool is_polling_ = false;
  uint64_t known_id_ = 0;
  uint64_t updates_polled_ = 0;
  absl::Duration next_poll_ = -absl::InfiniteDuration();
  absl::Duration responded_at_ = -absl::InfiniteDuration();
  absl::Duration next_deny_check_ = -absl::InfiniteDuration();
  uint64_t members_hash_ = 0;
  std::map<uint64_t, absl::Duration> leaderless_;  // When each member last said so.
  base::LogLimit warnings_{1, std::chrono::minutes(1)};
  // A separate scheduler, because its tasks wait for the disk.
  RuntimeScheduler timers_{options_.runtime, "hf-readers"};
};

}  // namespace holdfast::agent
