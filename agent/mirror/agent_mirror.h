// The agent's mirrors. A mirror is an in-memory replica of all keys under one prefix. The client
// library keeps it up to date, and checks each update with guards (built-in checks, such as for
// mass deletion) and validators (the operator's checks, such as a check program). If one of them
// rejects an update, the mirror keeps serving the previous data. AgentMirror adds what the agent
// needs to serve one mirror to other programs: a buffer of recent events for its watches, the
// requests that wait for it to catch up, and optionally its keys as files. AgentMirrors holds one
// for each mirrored prefix.
//
// Both classes are thread-safe.
#pragma once

#include <atomic>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "agent/common/key_span.h"
#include "agent/config/config.h"
#include "agent/files/file_keeper.h"
#include "agent/mirror/catch_up.h"
#include "agent/mirror/mirror_log.h"
#include "agent/mirror/pending_writes.h"
#include "agent/mirror/prefix_summaries.h"
#include "agent/mirror/watch_hub.h"
#include "agent/store/token_authorizer.h"
#include "base/runtime.h"
#include "client/engine.h"
#include "holdfast/accounts.h"
#include "holdfast/client.h"

namespace holdfast::agent {

// How many versions RetainVersion keeps, and for how long. Beyond that number, it drops the one
// that was retained earliest.
inline constexpr size_t kKeptVersions = 64;
inline constexpr absl::Duration kKeptFor = absl::Seconds(30);

class AgentMirror final : public internal::MirrorTap {
 public:
  // `options` has the prefix and the client library's policy for it, and `settings` has the agent's
  // own settings for it. `engine` is the client library's core, which runs the mirror, and
  // `members` makes its calls to a site agent. `scheduler` runs this object's timers, and `hub`
  // serves its watches. All arguments must outlive this object.
  AgentMirror(base::Runtime* runtime, const PrefixOptions& options, const PrefixConfig& settings,
              internal::Engine* engine, MemberClient* members, internal::Scheduler* scheduler,
              WatchHub* hub, const std::string& disk_dir);
  // Connects this object to the library's mirror. Call it after the engine has opened its mirrors,
  // and before the first read.
  void Attach(internal::MirrorImpl* impl);

  // Lets the watches of this prefix follow what reads return (Agent W7). `handed_over` comes from
  // the previous process in a graceful reload. Call this before the first watch.
  void FollowReads(std::optional<std::string> handed_over);

  const std::string& prefix() const { return options_.prefix; }
  const KeySpan& span() const { return span_; }
  const PrefixConfig& settings() const { return settings_; }
  const internal::MirrorImpl& impl() const { return *impl_; }
  // Reports that the served data harms a program, for the reason `why`. If the mirror is trying an
  // uncommitted change of a staged rollout (a change that some mirrors try before all readers get
  // it), it drops the change and the rollout halts. A change that a rollout has just committed is
  // reverted.
  void MarkBad(std::string_view why) { impl_->MarkBad(why); }
  const Accounts* accounts() const { return accounts_.get(); }  // Null without has_accounts.
  FileKeeper* files() const { return files_.get(); }  // Null if the prefix is not kept as files.
  // Lets a request wait until this mirror has caught up with the cluster.
  CatchUp& catch_up() { return catch_up_; }
  PrefixSummaries& summaries() { return summaries_; }
  // This prefix's event buffer and watches, as an argument for the methods of WatchHub.
  WatchHub::Topic* topic() const { return topic_; }
  // Returns the revision of the data being served, and the history that it belongs to. The revision
  // is 0 if there is no data from the cluster yet.
  Position position() const;
  // Describes a read of `keys` from this mirror, for TokenAuthorizer::Authorize.
  KeyAccess AccessTo(KeySpan keys) const;
  // Returns the incarnation that this mirror last loaded. An incarnation identifies one history of
  // the cluster's data. A restore starts a new one.
  uint64_t loaded_incarnation() const;
  // Increases with each change of the mirror.
  uint64_t updates() const;
  // Returns true if the mirror's data may be saved to disk.
  bool on_disk() const { return !options_.policy.memory_only(); }

  // Returns true if reads must not be forwarded to a member, because the cluster may have data that
  // no caller on this machine should get. That is the case with a check program, with keys kept as
  // files, with an override (an operator's file that replaces values on this machine), and after an
  // update was rejected for any reason but its size (Agent R6).
  bool ForbidsForwarding() const;
  // Returns true if the mirror still serves one of `keys` although a rejected update has deleted
  // it, or if a full sync (a load of the whole prefix) was too large to tell and ForbidsForwarding
  // is true (Agent R10). The keys of a rejected mass deletion do not count.
  bool ServesDeletedKeyIn(const KeySpan& keys) const;

  // Records a write through this agent that the mirror has not reached in time (Agent R4).
  void NoteLateWrite(const std::vector<KeySpan>& keys, int64_t revision);
  // Returns true if the mirror still lacks such a write to one of `keys`, unless an override
  // has replaced its key.
  bool LacksWriteTo(const std::vector<KeySpan>& keys) const;

  // Keeps `version`, a snapshot of the mirror, available to FindVersion, for a client that reads in
  // pages and will request the same revision again.
  void RetainVersion(const Read<MirrorSnapshot>& version);
  // Returns the retained snapshot at `revision` of that incarnation, or nullopt if there is none.
  std::optional<Read<MirrorSnapshot>> FindVersion(uint64_t incarnation, int64_t revision);

  // The remaining methods implement MirrorTap, and are called by the library's mirror.
  // KeepsDeletions is true if a deletion must stay in effect even after a crash or a rejected
  // update. That holds for a Cloudflare Workers KV prefix without guards and validators.
  bool KeepsDeletions() const override { return keeps_deletions_; }
  // With a guard or a check, only reads of Workers KV are kept from a deleted key (Agent R10). A
  // site agent must not give a new machine what it has seen revoked before a crash.
  bool LogsDeletions() const override { return settings_.workers_kv || IsNeutral(); }
  bool IsNeutral() const override { return settings_.is_of_site_agent; }
  // Makes the mirror validate a rejected update again later. The result of a check of files also
  // depends on the machine, for example on DNS or a certificate, so it may change.
  bool RepeatsValidation() const override {
    return settings_.files && !settings_.files->check.empty();
  }
  bool KeepsFiles() const override { return files_ != nullptr; }
  bool IsUpdatingFiles() const override { return files_ != nullptr && files_->IsUpdating(); }
  uint64_t RevisionInUse(uint64_t served) const override {
    return files_ != nullptr ? files_->RevisionInUse(served) : served;
  }
  // Returns why the prefix's files are not up to date, or an empty string.
  std::string Problem() const override { return files_ != nullptr ? files_->problem() : ""; }
  bool IsStrict() const override { return settings().strict; }
  // These pass the mirror's input to the watches: a load at a new revision, the events after it,
  // the events of the loaded revision itself, and a number that changes with each step of a staged
  // rollout (`announced`, which is 0 if none is in progress).
  void OnLoaded(const v1::LoadHead& head) override;
  void OnEvents(const etcdserverpb::WatchResponse& response) override;
  void OnInitialEvents(uint64_t revision, const etcdserverpb::WatchResponse& events) override;
  void OnRollouts(int64_t announced) override { hub_.OnRollouts(topic_, announced); }
  void OnReportRequest(uint64_t revision) override { topic_->report_revision = revision; }
  // Receives `records`, the whole prefix as readers get it from now on. `info` has its revision and
  // freshness, and any override or uncommitted change that it includes. This updates the watches
  // and the files, and releases the requests that have waited for them.
  void OnPublished(const MirrorSnapshot& records, const internal::VersionInfo& info) override;

 private:
  const bool keeps_deletions_;
  struct KeptVersion {
    Read<MirrorSnapshot> version;
    absl::Duration until;
  };
  void DropServedWrites(const Position& served);
  void QueryRevision();
  void QuerySiteAgent(const internal::MirrorSet::Feeder& feeder);
  void QueryMembers(absl::Duration timeout);
  void DropOldVersions();

  const PrefixOptions& options_;
  const PrefixConfig& settings_;
  const KeySpan span_;
  internal::Engine& engine_;
  MemberClient& members_;
  internal::Scheduler& scheduler_;
  WatchHub& hub_;
  WatchHub::Topic* const topic_;
  PrefixSummaries summaries_{&hub_, topic_};
  const std::string served_path_;  // Empty if there is no disk cache directory.
  internal::MirrorImpl* impl_ = nullptr;
  std::unique_ptr<Client> client_;  // For the writes of `accounts_`.
  std::unique_ptr<Accounts> accounts_;
  PendingWrites writes_;
  CatchUp catch_up_;
  std::unique_ptr<FileKeeper> files_;
  // These two describe the store from which the mirror was last loaded.
  std::atomic<uint64_t> forks_ = 0;  // See Origin::forks.
  std::atomic<uint64_t> loaded_incarnation_ = 0;

  mutable std::mutex mutex_;
  Position position_;
  std::deque<KeptVersion> kept_;  // Ordered by `until`.
  bool dropping_ = false;         // True while a timer for DropOldVersions is set.
};

class AgentMirrors {
 public:
  // Loads the mirrors that earlier runs have saved to disk, and starts to follow the cluster,
  // without waiting for it (Agent R7). All arguments must outlive this object. `callers` returns
  // the number of client connections.
  AgentMirrors(base::Runtime* runtime, const Config& config, internal::Engine* engine,
               MemberClient* members, internal::Scheduler* scheduler,
               std::function<uint32_t()> callers);

  // Returns the mirror that contains all of `keys`, or null if there is none.
  AgentMirror* Containing(const KeySpan& keys) const;
  // Returns true if `keys` overlaps a prefix with the never-stale policy, which forbids serving old
  // data. Such a prefix has no mirror, so its reads go to the cluster.
  bool OverlapsNeverStale(const KeySpan& keys) const;
  const std::vector<std::unique_ptr<AgentMirror>>& all() const { return mirrors_; }
  // Returns the sum of the mirrors' update counts.
  uint64_t updates() const;
  // Returns a line for each prefix whose files have never been written.
  std::string MissingFiles() const;
  // Resumes or pauses the writing of files for all prefixes. It is paused at first. Pausing blocks
  // until one attempt to write the latest data has ended.
  void EnableFileUpdates(bool enable);
  WatchHub& hub() { return hub_; }

 private:
  void LogStalenessPeriodically(internal::Scheduler* scheduler);

  internal::Engine& engine_;
  const std::shared_ptr<MirrorEventLog> log_ = std::make_shared<MirrorEventLog>();
  WatchHub hub_;
  std::vector<std::unique_ptr<AgentMirror>> mirrors_;
  std::vector<KeySpan> never_stale_;
};

}  // namespace holdfast::agent
