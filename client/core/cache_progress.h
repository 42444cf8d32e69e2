// Tracks which version of a mirror's data its disk cache holds, and whether a new cache file should
// be written. A version is identified by its build number, which grows with each version that the
// mirror builds in memory. The class does no I/O, and is not thread-safe.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string_view>
#include <utility>

#include "absl/time/time.h"
#include "client/core/version.h"
#include "client/disk/changed_keys.h"
#include "client/disk/last_good.h"

namespace holdfast::internal {

class CacheProgress {
 public:
  // A write that has failed, or that was left to another process, is retried this often.
  static constexpr absl::Duration kRetryEvery = absl::Seconds(30);

  // Returns true if the newest cache file has the store's records of this version.
  bool Holds(const Version& version) const { return build_ == version.build; }
  // Returns the revision of the newest cache file.
  uint64_t revision() const { return revision_; }
  // Returns true if the version was loaded from the cache. The files then already hold it, with
  // timestamps from which its age may still be estimated.
  bool WasLoaded(const Version& version) const {
    return version.from_disk && version.revision == loaded_revision_;
  }

  // Records that the mirror has started from the cache. `served` was built from `copy`, the data
  // that was read. Holds is true for it only if that is the newest data of today's cache files.
  void NoteLoaded(const Loaded& copy, const Version& served) {
    // A skipped file must not stay the newest, because the crash that excludes it will be
    // forgotten.
    if (served.from_disk && !copy.has_old_format && copy.passed_over.empty()) build_ = served.build;
    changed_ = ChangedKeys(served.store_records().Digest(), copy.info.revision);
    loaded_revision_ = served.revision;
    revision_ = copy.info.revision;
  }
  // Records that the cache file for this version has been written.
  void NoteWritten(uint64_t build, uint64_t revision) {
    build_ = std::max(build_, build);
    revision_ = revision;
  }
  // Records that the version `new_build` has the same store records as `old_build`.
  void Renumber(uint64_t old_build, uint64_t new_build) {
    if (build_ == old_build) build_ = new_build;
  }
  // Makes Holds false, so that the served version is written again.
  void NoteOutdated() { build_ = 0; }

  // Like NoteOutdated, but also for a version that was loaded from the cache.
  void NoteNeedsRepair() { build_ = loaded_revision_ = 0; }

  // Records that the mirror is about to serve `next` in place of `served`.
  void NoteChange(const Version& served, const Version& next) {
    const StoreRecords before = served.store_records();
    const StoreRecords after = next.store_records();
    using Order = ChangedKeys::Order;
    const Order order = !next.SameHistory(served)         ? Order::kOtherHistory
                        : next.revision < served.revision ? Order::kBack
                                                          : Order::kForward;
    ChangedKeys change(before.Digest(), served.revision, after.Digest(), order);
    if (change.before() != change.after())
      before.ForEachChangedKey(after, [&change](std::string_view key) { change.Add(key); });
    changed_.Extend(std::move(change));
  }
  // Returns the keys that have changed since the last call. If the mirror has come to `served` in
  // another way than NoteChange, the result begins at `served`.
  ChangedKeys TakeChangedKeys(const Version& served) {
    const ChangedKeys none(served.store_records().Digest(), served.revision);
    changed_.Extend(none);
    return std::exchange(changed_, none);
  }

  // TakeWriteRequest returns true once after any number of requests.
  void RequestWrite() { write_requested_ = true; }
  bool TakeWriteRequest() { return std::exchange(write_requested_, false); }
  // Records that a write begins. MayRetry is then false for kRetryEvery. `now` is
  // MirrorCore::Environment::now, the clock that measures waits.
  void NoteAttempt(absl::Duration now) { retry_at_ = now + kRetryEvery; }
  bool MayRetry(absl::Duration now) const { return now >= retry_at_; }

  // Records that the cache files could not be deleted. TakeFailedRemoval then returns true once.
  void NoteFailedRemoval() { removal_failed_ = true; }
  bool TakeFailedRemoval() { return std::exchange(removal_failed_, false); }

 private:
  uint64_t build_ = 0;
  uint64_t revision_ = 0;
  uint64_t loaded_revision_ = 0;
  ChangedKeys changed_;
  bool write_requested_ = false;
  absl::Duration retry_at_;
  bool removal_failed_ = false;
};

}  // namespace holdfast::internal
