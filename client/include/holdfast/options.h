// How a client, a read and a write behave. All defaults are meant for production.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "holdfast/credentials.h"
#include "holdfast/observer.h"
#include "holdfast/policy.h"

namespace holdfast {

namespace base {
class Clock;
}  // namespace base

inline constexpr absl::Duration kDefaultDeadline = absl::Seconds(5);

// How often and how fast a call tries again. Two rules are not options: a write that may have taken
// effect is never sent again without its session's stamp (ClientOptions::exactly_once), and gRPC's
// own retries are off.
struct RetryPolicy {
  // Of one call, over all endpoints. The budget below bounds the load; this bounds one call's
  // waits.
  int max_attempts = 10;
  // Waits are uniform in [0, min(base * 2^n, cap)] ("full jitter"). The first round over the
  // endpoints does not wait.
  absl::Duration base = absl::Milliseconds(50);
  absl::Duration cap = absl::Seconds(10);
  // If a read, or a write in a session, has no response after this long or after half of the time
  // that is left, a second try goes to another endpoint. The first one lives until the deadline.
  // The second starts sooner if probes find the endpoint silent.
  absl::Duration try_timeout = absl::Seconds(2);
  // An endpoint's failures are forgotten only after it was healthy for this long.
  absl::Duration healthy_after = absl::Seconds(60);
  // Writes and linearizable reads fail fast: once no endpoint has served one for this long, a call
  // asks each endpoint once and then says so, instead of trying until its deadline. Longer than an
  // election, so that a failover is waited out.
  absl::Duration quorum_patience = absl::Seconds(3);
  // What the client may send beyond one attempt per call: this share of the calls plus so many a
  // second. In an outage the servers see at most (1 + budget_ratio) x calls + budget_per_second.
  double budget_ratio = 0.1;
  double budget_per_second = 1.0;

  absl::Status Validate() const;
};

// A second try beside the first, for a read that accepts a stale answer and takes longer than most.
struct HedgePolicy {
  // After this share of the recent reads' times, and never sooner than `floor`.
  double after_quantile = 0.95;
  absl::Duration floor = absl::Milliseconds(5);
  // At most this share of the bounded reads; 0: never.
  double budget_ratio = 0.02;

  absl::Status Validate() const;
};

// Whom this client trusts, and how it proves who it is (docs/use/library.md, TLS). The files are
// PEM or DER. Each new connection takes them as they are then; while they cannot be read, or the
// key is not the certificate's, the last good ones stay in use.
struct TlsOptions {
  // The CAs that may have signed a server's certificate. Empty: the system's.
  std::string ca_file = {};
  // This client's certificate with its intermediates behind it, and its key, without a password.
  // Both or neither.
  std::string cert_file = {};
  std::string key_file = {};
  // Any certificate of any name is accepted: whoever is on the way can pose as the store.
  bool insecure_skip_verify = false;

  // Whether anything is set.
  bool given() const;
  // Opens no file.
  absl::Status Validate() const;
};

// Which endpoint a client's calls and mirrors use. Either way they avoid one that is silent.
enum class EndpointChoice {
  // A random one of those with the shortest round trip. The client returns to it after a failure.
  kNearest,
  // A random one of all, until it fails.
  kRandom,
};

struct ClientOptions {
  // Seeds: "host:port", "10.0.0.1:2379", "[::1]:2379" or "http://host:port"; 1 to 32, DNS names are
  // resolved again on every reconnect. Name every member, so that any of them can be the first.
  // "https://host:port" speaks TLS, "http://" never does, one without a scheme if `tls` is given.
  std::vector<std::string> endpoints;
  RetryPolicy retry = {};
  HedgePolicy hedge = {};
  // The prefixes of which this process keeps a copy (holdfast/mirror.h), or never does.
  std::vector<PrefixOptions> prefixes = {};
  // Where last-known-good copies lie; created with mode 0700. Empty: $HOLDFAST_CACHE_DIR, else
  // $STATE_DIRECTORY/holdfast (systemd), else $XDG_STATE_HOME/holdfast, else
  // $HOME/.local/state/holdfast. Several processes may share it. The addresses of named endpoints
  // are kept there too, if it is set or a prefix has a disk cache.
  std::string disk_dir = {};
  // An end on purpose is no crash: where SIGTERM, SIGINT or SIGHUP is left to the kernel (SIG_DFL),
  // Open() takes it, says on disk that this process was told to end, and then lets the kernel go
  // on. The service's own handlers are never touched; a service that has one destroys its Client in
  // an orderly end. During a rollout it also tells the cluster, which takes up to 1.5 seconds.
  // It closes the write sessions too. False: no handler at all.
  bool handle_termination = true;
  // As `holdfastctl clients` shows this process. Empty: the executable's name.
  std::string name = {};
  std::shared_ptr<Observer> observer = nullptr;
  // Writes carry a session, so that they take effect once however often they are sent. False: a
  // write is sent once, and its outcome may stay unknown. (etcd has no sessions: there it is
  // false.)
  bool exactly_once = true;
  // Reads and writes travel in batches, many a message, on one stream for each endpoint: what is
  // asked while a message is being written goes with the next. False: each is a call of its own.
  // (A server without the batch door, etcd, is found out, and gets calls.)
  bool batch_stream = true;

  // By how much this machine's clock may run slow (0.002 = 0.2 %): widens every age.
  double max_clock_slow = 0.002;

  // For tests: the clock that ages, budgets and back-offs are measured with (null: the kernel's)
  // and the seed of all jitter and shuffling (nullopt: from the operating system).
  std::shared_ptr<const base::Clock> clock = nullptr;
  std::optional<uint64_t> seed = std::nullopt;

  // Files that cannot be used fail Open() only without `prefixes`: with them a service starts from
  // its copy on disk, as in any outage.
  TlsOptions tls = {};
  // The first call logs in. A store without auth is used as if there were none. A file that cannot
  // be used: as for `tls`.
  Credentials credentials = {};

  EndpointChoice endpoint_choice = EndpointChoice::kNearest;

  // By which the steps of a rollout select this client's mirrors, such as {{"zone", "fra1"}}. At
  // most 32; names and values consist of letters, digits and -_./
  std::map<std::string, std::string> labels = {};

  // The site agents that feed the mirrors in place of the members, so that a new machine can start
  // while every member is down (docs/run/site-agents.md). At most 32, written like `endpoints`. A
  // client with `credentials` ignores them.
  std::vector<std::string> site_agents = {};

  // Sets `tls` from a directory that `holdfastctl service add` has made. Unless `endpoints` are
  // set, it also sets those, and `site_agents` if there are none. InvalidArgument if `tls` is
  // already given, or the endpoints cannot be read.
  absl::Status UseServiceDir(const std::string& dir);

  absl::Status Validate() const;
};

// "At least this revision": hand it from the process that wrote to the one that reads.
struct Token {
  uint64_t revision = 0;
  uint64_t cluster_id = 0;  // 0: not checked
  // Of the cluster; another one after a restart from one member's data or from a backup, where the
  // revision means nothing. 0: not checked.
  uint64_t incarnation = 0;

  std::string Serialize() const;
  // InvalidArgument if `text` is not a token.
  static absl::StatusOr<Token> Parse(std::string_view text);
};

// Which answers a read accepts. A linearizable read is never silently downgraded: a stale answer
// comes only out of Bounded(), AtLeast() or an explicit OrStale().
class ReadOptions {
 public:
  // Linearizable().
  ReadOptions() = default;

  // Shows every write acknowledged before the call. Needs a quorum.
  static ReadOptions Linearizable() { return ReadOptions(); }
  // Any member's answer whose age is proven to be at most `max_age`; the other members are asked if
  // one is too old. InfiniteDuration() accepts any answer, of unknown age too.
  static ReadOptions Bounded(absl::Duration max_age);
  // Any member's answer that is at or past the token; a linearizable read if no member is.
  static ReadOptions AtLeast(Token token);
  // This process's copy alone, at once: the network is never used. FAILED_PRECONDITION if the key
  // is of no mirrored prefix, or older than the prefix's policy allows.
  static ReadOptions Local();

  // The ladder: if the read above cannot be had within half of the deadline, any member's answer of
  // at most `max_age` (InfiniteDuration(): of any age, unknown too). While the store has no quorum,
  // the first rung is probed about once a second and the other reads go straight to the second.
  // The last rung is this process's own copy, if the key is of a mirrored prefix.
  ReadOptions& OrStale(absl::Duration max_age);
  // For the whole call, all its attempts included.
  ReadOptions& Deadline(absl::Duration deadline);
  // Never a second try beside the first (see HedgePolicy).
  ReadOptions& NoHedge();
  // Scan only: more keys than this is RESOURCE_EXHAUSTED, not an answer without end.
  ReadOptions& MaxEntries(int64_t entries);

  enum class Level { kLinearizable, kBounded, kAtLeast, kLocal };
  Level level() const { return level_; }
  absl::Duration max_age() const { return max_age_; }  // of kBounded
  const Token& token() const { return token_; }        // of kAtLeast
  std::optional<absl::Duration> or_stale() const { return or_stale_; }
  absl::Duration deadline() const { return deadline_; }
  bool hedge() const { return hedge_; }
  int64_t max_entries() const { return max_entries_; }

 private:
  Level level_ = Level::kLinearizable;
  absl::Duration max_age_ = absl::ZeroDuration();
  Token token_;
  std::optional<absl::Duration> or_stale_;
  absl::Duration deadline_ = kDefaultDeadline;
  bool hedge_ = true;
  int64_t max_entries_ = 100'000;
};

inline constexpr size_t kWhyBytesMax = 256;

// What a put gives a key beside its value (docs/use/expiry.md). A put without them clears them. A
// server that does not support them stores nothing: the put is FAILED_PRECONDITION.
struct KeyAttributes {
  // At most one of these two. The TTL is counted by the cluster's clock, and rounded up to seconds.
  absl::Duration ttl = absl::ZeroDuration();
  int64_t expires = 0;        // in Unix seconds
  std::string metadata = {};  // any bytes, at most 1,024

  bool empty() const { return ttl == absl::ZeroDuration() && expires == 0 && metadata.empty(); }
};

struct WriteOptions {
  absl::Duration deadline = kDefaultDeadline;
  // The reason, which the store's history keeps with the revision (docs/run/rollback.md); an etcd
  // passes it over. UTF-8 of at most kWhyBytesMax, else the write is INVALID_ARGUMENT and is not
  // sent. A write that has one is a call of its own, never part of a batch.
  std::string why = {};
  // For Put alone; any other write is INVALID_ARGUMENT with them. In a Txn, use Op::With.
  KeyAttributes attributes = {};
  // Not empty: the write takes effect at once even under a staged prefix, and the history keeps
  // this reason for it. It is limited as `why` is.
  std::string push = {};
  // The write is meant to delete or add much, so it passes the guards that `holdfastctl rule set`
  // has set. It does not pass limits on sizes.
  bool accept = false;

  WriteOptions& Why(std::string_view reason);
  WriteOptions& Push(std::string_view reason);
};

struct ProposeOptions {
  absl::Duration deadline = kDefaultDeadline;
  std::string why = {};  // as in WriteOptions
  // The change is meant to delete or add much: the guards of mirrors let it pass.
  bool accept = false;
  // Try the change even if the same one has failed before.
  bool retry = false;
};

}  // namespace holdfast
