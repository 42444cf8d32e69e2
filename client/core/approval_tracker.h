// Tracks which of the changes that a mirror has received but does not serve yet are approved, so
// that its guards ignore them (Changes K1; docs/internals/mirror.md, "Approvals"). An approval
// comes from `holdfastctl accept`, a rollback or an undo, and covers a prefix and a range of
// revisions. The head is the newest data that the mirror has received.
//
//   served                 log_from_                                   head
//     |------ the gap ---------|-------------- the log ------------------|
//      no events are known:     each event's revision, key and size
//      a full sync, or too many
//
// An approval is resolved once, as soon as the head has reached its revisions. The changes that it
// covers are then recorded by key. Otherwise, if the gap later grew to include its revisions, it
// would also approve all changes that followed it.
//
// Only one thread at a time may use a tracker.
//
// A mirror is a client's in-memory copy of a prefix, and its guards reject mass deletions and
// sudden growth. A history is one sequence of revisions, and a restore or a forced recovery starts
// a new one with a new id, the incarnation. A tracker covers one history. A Version (version.h) is
// an immutable snapshot of the records, which the mirror builds in its in-memory VersionStore.
#pragma once

#include <compare>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "client/core/approved_changes.h"
#include "client/core/version.h"
#include "holdfast/snapshot.h"

namespace holdfast::internal {

// Beyond this size, the oldest events become part of the gap. It is enough for about 80,000 events
// with keys of 20 bytes.
inline constexpr size_t kChangeLogBytesMax = size_t{8} << 20;
// Beyond this number, the oldest approvals are dropped and not accepted again. A member sends up to
// 256 for a prefix.
inline constexpr size_t kApprovalsMax = 1024;

class ApprovalTracker {
 public:
  // Covers the changes of keys under `prefix` from revision `first` to `last`, inclusive.
  struct Approval {
    uint64_t last = 0;
    uint64_t first = 0;
    std::string prefix = {};
    auto operator<=>(const Approval&) const = default;  // NOLINT(modernize-use-nullptr)
  };

  struct Change {
    uint64_t revision = 0;
    uint64_t build = 0;  // The build number of the head that the event followed.
    std::string key;
    std::optional<size_t> bytes;
    std::optional<size_t> bytes_in_build;
    // Whether the key has a lease or an expiry, after the event and in that build.
    bool is_temporary = false;
    bool is_temporary_in_build = false;
  };

  explicit ApprovalTracker(size_t log_bytes_max = kChangeLogBytesMax)
      : log_bytes_max_(log_bytes_max) {}

  // Reports that the head has reached `revision` through a full sync, without events.
  void OnLoaded(uint64_t revision);
  // Logs an event that follows `head`, the version that was built last. `bytes` is the size of the
  // key, value and metadata after the event, or nullopt for a deletion.
  void OnEvent(const Version& head, uint64_t revision, std::string_view key,
               std::optional<size_t> bytes, bool is_temporary = false);
  // Reports that the served data includes everything up to `revision` of the head's history.
  void OnServed(uint64_t revision);

  // Returns false if the approval is already known or obsolete.
  // REQUIRES: it belongs to the head's incarnation.
  bool Add(const Approval& approval);
  // Updates approved(), and trims the log to its limit. REQUIRES: `head` includes every event, and
  // was built by the same VersionStore as `served`.
  void Resolve(const MirrorSnapshot& served, const Version& head);

  // Returns the newest approved change of each key, as of the last Resolve. It holds at most the
  // served keys and the keys that existed at the time of an approval.
  const ApprovedChanges& approved() const { return approved_; }
  bool IsApproved(std::string_view key, uint64_t revision) const {
    const auto found = approved_.find(key);
    return found != approved_.end() && revision <= found->second.revision;
  }
  // Returns the size of the log, which may exceed `log_bytes_max` until the next Resolve.
  size_t log_bytes() const { return log_bytes_; }
  const std::deque<Change>& log() const { return log_; }
  uint64_t log_from() const { return log_from_; }
  uint64_t newest_approval() const {
    return approvals_.empty() ? 0 : approvals_.rbegin()->first.last;
  }

 private:
  void ApproveLogged(const std::string& prefix, uint64_t first, uint64_t last);
  void ApproveGap(const std::vector<const Approval*>& approvals, const MirrorSnapshot& served,
                  const MirrorSnapshot& head);
  void Approve(std::string_view key, const ApprovedChange& change);
  void DropOldest();

  size_t log_bytes_max_;
  uint64_t served_ = 0;    // 0 if nothing of this history is served.
  uint64_t log_from_ = 0;  // The log has every event after both this revision and served_.
  std::deque<Change> log_;
  size_t log_bytes_ = 0;
  // Maps each approval to the revision up to which it is resolved.
  std::map<Approval, uint64_t> approvals_;
  uint64_t forgotten_to_ = 0;  // Approvals that end at or before this revision are ignored.
  ApprovedChanges approved_;
};

}  // namespace holdfast::internal
