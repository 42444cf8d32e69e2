// The agent's mirrors. A mirror is an in-memory replica of all keys under one prefix. The client
// library keeps it up to date, and checks each update with guards (built-in checks, such as for
// mass deletion) and validators. AgentMirror adds what the agent needs to serve one mirror to other
// programs: the event buffer for its watches, the requests that wait for it to catch up, and
// optionally its keys as files. AgentMirrors holds one for each mirrored prefix.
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
#include "agent/config/config.h"
#include "agent/copy/catch_up.h"
#include "agent/copy/watch_hub.h"
#include "agent/files/file_keeper.h"
#include "agent/key_span.h"
#include "agent/store/token_authorizer.h"
#include "base/runtime.h"
#include "client/engine.h"

namespace holdfast::agent {

// How many versions RetainVersion keeps, and for how long.
inline constexpr size_t kKeptVersions = 64;
inline constexpr absl::Duration kKeptFor = absl::Seconds(30);

class AgentMirror final : public internal::MirrorTap {
 public:
  // All arguments must outlive this object.
  AgentMirror(base::Runtime* runtime, const PrefixOptions& options, const PrefixConfig& settings,
              internal::Engine* engine, internal::Scheduler* scheduler, WatchHub* hub);
  // Connects this object to the library's mirror. Call it after the engine has opened its mirrors,
  // and before the first read.
  void Attach(internal::MirrorImpl* impl);

  const std::string& prefix() const { return options_.prefix; }
  const KeySpan& span() const { return span_; }
  const PrefixConfig& settings() const { return settings_; }
  const internal::MirrorImpl& impl() const { return *impl_; }
  void MarkBad(std::string_view why) { impl_->MarkBad(why); }
  FileKeeper* files() const { return files_.get(); }  // Null if the prefix is not kept as files.
  CatchUp& catch_up() { return catch_up_; }
  WatchHub::Topic* topic() const { return topic_; }
  // Returns the position of the data being served. The revision is 0 if there is no data from the
  // cluster yet.
  Position position() const;
  // Describes a read of `keys` from this mirror, for TokenAuthorizer::Authorize.
  KeyAccess AccessTo(KeySpan keys) const;
  ObservedStore observed_store() const;
  bool on_disk() const { return !options_.policy.memory_only(); }

  // Returns true if reads must not be forwarded to a member, because the cluster may have data that
  // no caller on this machine should get. That is the case with a check program, with keys kept as
  // files, with an override (an operator's file that replaces values on this machine), and after an
  // update was rejected for any reason but its size (Agent R6).
  bool ForbidsForwarding() const;
  // Returns true if the mirror still serves one of `keys` although the cluster has deleted it, or
  // if a full sync was too large to tell (Agent R10).
  bool ServesDeletedKeyIn(const KeySpan& keys) const;

  // Keeps `version` available to FindVersion, for a client that reads in pages and will request the
  // same revision again.
  void RetainVersion(const Read<MirrorSnapshot>& version);
  std::optional<Read<MirrorSnapshot>> FindVersion(uint64_t incarnation, int64_t revision);

  bool KeepsDeletions() const override { return keeps_deletions_; }
  // The result of a check of files also depends on the machine, for example on DNS or a
  // certificate, so it may change.
  bool RepeatsValidation() const override {
    return settings_.files && !settings_.files->check.empty();
  }
  std::string Problem() const override { return files_ != nullptr ? files_->problem() : ""; }
  void OnLoaded(const v1::LoadHead& head) override;
  void OnEvents(const etcdserverpb::WatchResponse& response) override;
  void OnInitialEvents(uint64_t revision, const etcdserverpb::WatchResponse& events) override;
  void OnRollouts(int64_t announced) override { hub_.OnRollouts(topic_, announced); }
  void OnPublished(const MirrorSnapshot& records, const internal::VersionInfo& info) override;

 private:
  const bool keeps_deletions_;
  struct KeptVersion {
    Read<MirrorSnapshot> version;
    absl::Duration until;
  };
  void QueryRevision();
  void DropOldVersions();

  const PrefixOptions& options_;
  const PrefixConfig& settings_;
  const KeySpan span_;
  internal::Engine& engine_;
  internal::Scheduler& scheduler_;
  WatchHub& hub_;
  WatchHub::Topic* const topic_;
  internal::MirrorImpl* impl_ = nullptr;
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
  // Loads the disk cache and starts to follow the cluster, without waiting for it (Agent R7). All
  // arguments must outlive this object. `callers` returns the number of client connections.
  AgentMirrors(base::Runtime* runtime, const Config& config, internal::Engine* engine,
               internal::Scheduler* scheduler, std::function<uint32_t()> callers);

  // Returns the mirror that contains all of `keys`, or null if there is none.
  AgentMirror* Containing(const KeySpan& keys) const;
  // Returns true if `keys` overlaps a prefix with the never-stale policy. Such a prefix has no
  // mirror, so its reads go to the cluster.
  bool OverlapsNeverStale(const KeySpan& keys) const;
  const std::vector<std::unique_ptr<AgentMirror>>& all() const { return mirrors_; }
  ObservedStore observed_store() const;
  // Resumes or pauses the writing of files for all prefixes. See FileKeeper::Resume and Pause.
  void EnableFileUpdates(bool enable);
  WatchHub& hub() { return hub_; }

 private:
  WatchHub hub_;
  std::vector<std::unique_ptr<AgentMirror>> mirrors_;
  std::vector<KeySpan> never_stale_;
};

}  // namespace holdfast::agent
