// The end of the logs of one prefix: it finds the newest data, whichever process wrote it, and adds
// to it (docs/internals/disk-cache.md, "Sharing a directory"). It reads each record once, and lists
// the directory only when a log has ended.
//
// Only one thread at a time may use it.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "client/disk/cache_directory.h"
#include "client/disk/change_log.h"
#include "client/disk/last_good.h"

namespace holdfast::internal {

class CacheTip {
 public:
  // A process waits this long for another one's append. It then writes without the lock, and does
  // not wait again before it has had the lock.
  static constexpr absl::Duration kLockPatience = absl::Milliseconds(250);

  // The data of this process.
  struct Offer {
    const CacheUpdate& update;  // Its own `changed` is not used.
    const ChangedKeys& changed;
    StoredClaim claim;
    std::optional<StoredClaim> dated = std::nullopt;  // See CachedState.
  };
  // What the newest data is, compared with an offer.
  enum class Relation { kSame, kNewer, kOneStepBefore, kUnrelated };

  // Both arguments must outlive the tip.
  CacheTip(const CachePlace* place, const LastGood::Options* options)
      : place_(*place), options_(*options) {}

  // Reads on. The const methods describe what the last call has found.
  absl::Status Refresh();
  // The same, but it always lists the directory.
  absl::StatusOr<CacheFiles> List();
  // Returns the log with the newest data, or null if there is none.
  const ChangeLog* log() const { return log_.has_value() ? &*log_ : nullptr; }
  // Returns the ascending numbers of the logs that lead to the newest data without a gap.
  const std::vector<uint64_t>& chain() const { return chain_; }
  // Returns the newest data that a start has to have, or null if there is none. That is log()'s,
  // unless a power cut has taken the changes that led to it.
  const CachedState* required() const {
    if (!log_.has_value()) return nullptr;
    return before_gap_.has_value() ? &*before_gap_ : &log_->state();
  }
  Relation RelationTo(const Offer& offer) const;
  // Returns true if the proof of `claim` is clearly later than the writing of `stored`. It would
  // include that revision, unless the store has lost it.
  bool IsProvenAfter(const Claim& claim, const StoredClaim& stored) const;

  // These make the offer the newest data, unless there is newer data, and return kSame or kNewer.
  // Append returns kUnrelated if no step of at most `bytes_max` leads there. With revocations, that
  // may be a step with all records. If BeginLog returns kSame, the offer is the base of log(),
  // which is a new one unless `may_reuse` is true.
  absl::StatusOr<Relation> Append(const Offer& offer, uint64_t bytes_max);
  absl::StatusOr<Relation> BeginLog(const Offer& offer, bool may_reuse);

  // Removes the newest log if it has only a base with the records of `update`, and no cache file.
  // It stays if another process has taken that base for its record of a revocation.
  void RemoveUnusedLog(const CacheUpdate& update);
  // Removes the logs around the newest known one, which needs neither space nor a descriptor.
  void RemoveLogs();

 private:
  // Writes a record if `may_write` is true. Returns the result, or nullopt to be called again.
  using Attempt = absl::FunctionRef<absl::StatusOr<std::optional<Relation>>(bool may_write)>;

  absl::StatusOr<Relation> Repeat(Attempt attempt);
  bool TakesSteps() const;
  std::optional<std::string> StepFor(const Offer& offer, Relation relation,
                                     uint64_t bytes_max) const;
  bool NeedsStep(const Offer& offer, Relation relation) const;
  bool IsBehind(const Offer& offer, uint64_t revision, const StoredClaim& written) const;
  StoredClaim BestClaimFor(const Offer& offer) const;
  CachedState BaseOf(const Offer& offer) const;
  absl::Status CreateNextLog(CachedState base) const;
  absl::Status EndLog() const;

  const CachePlace& place_;
  const LastGood::Options& options_;
  std::optional<ChangeLog> log_;
  std::vector<uint64_t> chain_;
  std::optional<CachedState> before_gap_;  // While it is set, log() takes no step.
  uint64_t newest_file_ = 0;  // The number of the newest cache file at the last listing.
  bool is_lock_stuck_ = false;
};

}  // namespace holdfast::internal
