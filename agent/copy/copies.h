// The agent's copies: for each mirrored prefix the library's mirror, with the ring that it feeds
// and those who wait for it. Threads: all.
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
#include "agent/store/readers.h"
#include "base/runtime.h"
#include "client/engine.h"

namespace holdfast::agent {

inline constexpr size_t kKeptVersions = 64;
inline constexpr absl::Duration kKeptFor = absl::Seconds(30);

class Copy final : public internal::MirrorTap {
 public:
  // All outlive it.
  Copy(base::Runtime* runtime, const PrefixOptions& options, const PrefixTerms& terms,
       internal::Engine* engine, internal::Scheduler* scheduler, WatchHub* hub);
  // Once the engine's mirrors are open, and before anybody reads.
  void Attach(internal::MirrorImpl* mirror);

  const std::string& prefix() const { return options_.prefix; }
  const KeySpan& span() const { return span_; }
  const PrefixTerms& terms() const { return terms_; }
  const internal::MirrorImpl& mirror() const { return *mirror_; }
  void MarkBad(std::string_view why) { mirror_->MarkBad(why); }
  FileKeeper* files() const { return files_.get(); }  // null: it keeps none
  CatchUp& catch_up() { return catch_up_; }
  WatchHub::Topic* topic() const { return topic_; }
  // Of what is served; revision 0: nothing of the store.
  Position position() const;
  // For Readers::Judge.
  Wanted Wants(KeySpan keys) const;
  StoreSeen store_seen() const;
  bool on_disk() const { return !options_.policy.memory_only(); }

  // Agent R6: the store may have what nobody on this machine is to get.
  bool Shields() const;
  // Agent R10: one of these keys is served although the store has deleted it.
  bool HoldsBackDeletionIn(const KeySpan& keys) const;

  // For a client that pages: it will ask for this revision again.
  void Keep(const Read<MirrorSnapshot>& version);
  std::optional<Read<MirrorSnapshot>> Kept(uint64_t incarnation, int64_t revision);

  bool KeepsDeletions() const override { return keeps_deletions_; }
  // A check of files depends on the machine too, for example on DNS or a certificate.
  bool RepeatsValidation() const override { return terms_.files && !terms_.files->check.empty(); }
  std::string Problem() const override { return files_ != nullptr ? files_->problem() : ""; }
  void OnLoaded(const v1::LoadHead& head) override;
  void OnEvents(const etcdserverpb::WatchResponse& response) override;
  void OnOpening(uint64_t revision, const etcdserverpb::WatchResponse& events) override;
  void OnRollouts(int64_t announced) override { hub_.OnRollouts(topic_, announced); }
  void OnPublished(const MirrorSnapshot& records, const internal::VersionInfo& info) override;

 private:
  const bool keeps_deletions_;
  struct KeptVersion {
    Read<MirrorSnapshot> version;
    absl::Duration until;
  };
  void AskStore();
  void DropOldVersions();

  const PrefixOptions& options_;
  const PrefixTerms& terms_;
  const KeySpan span_;
  internal::Engine& engine_;
  internal::Scheduler& scheduler_;
  WatchHub& hub_;
  WatchHub::Topic* const topic_;
  internal::MirrorImpl* mirror_ = nullptr;
  CatchUp catch_up_;
  std::unique_ptr<FileKeeper> files_;
  // Of the store that the mirror has loaded from last.
  std::atomic<uint64_t> forks_ = 0;  // as in Origin
  std::atomic<uint64_t> loaded_incarnation_ = 0;

  mutable std::mutex mutex_;
  Position position_;
  std::deque<KeptVersion> kept_;  // by `until`
  bool dropping_ = false;         // a timer is set
};

class Copies {
 public:
  // Loads what is on disk and begins to follow the store, for which it does not wait (Agent R7).
  // All outlive it.
  Copies(base::Runtime* runtime, const Config& config, internal::Engine* engine,
         internal::Scheduler* scheduler, std::function<uint32_t()> callers);

  // The one that has all of these keys; null: none has.
  Copy* Holding(const KeySpan& keys) const;
  bool NeverStale(const KeySpan& keys) const;
  const std::vector<std::unique_ptr<Copy>>& all() const { return copies_; }
  StoreSeen store_seen() const;
  // As FileKeeper::Resume and Pause, for all prefixes.
  void KeepFiles(bool keep);
  WatchHub& hub() { return hub_; }

 private:
  WatchHub hub_;
  std::vector<std::unique_ptr<Copy>> copies_;
  std::vector<KeySpan> never_stale_;
};

}  // namespace holdfast::agent
