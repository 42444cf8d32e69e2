// Which of the changes between a mirror's served set and its head somebody has looked at (Changes
// K1; docs/internals/mirror.md, "Accepting").
//
//   served                 log_from_                                   head
//     ├────── the gap ─────────┼────────────── the log ──────────────────┤
//      no events are known:     each event's revision, key and size
//      a load, or too many
//
// An acceptance is settled once, as soon as the head has come to its revisions: what it excuses is
// noted by key, and stays so. Otherwise a gap that swallows its revisions later would turn it into
// an excuse for all that followed it.
//
// Threads: one at a time.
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

#include "client/mirror/excused.h"
#include "client/mirror/version.h"
#include "holdfast/snapshot.h"

namespace holdfast::internal {

// Beyond it the oldest events become part of the gap. Some 80,000 of them, with keys of 20 bytes.
inline constexpr size_t kChangeLogBytesMax = size_t{8} << 20;
// Beyond it the oldest are forgotten, and not taken again. A member tells 256 for a prefix.
inline constexpr size_t kAcceptancesMax = 1024;

class Excuses {
 public:
  // The changes of keys below `prefix` in these revisions, both included.
  struct Acceptance {
    uint64_t last = 0;
    uint64_t first = 0;
    std::string prefix = {};
    auto operator<=>(const Acceptance&) const = default;  // NOLINT(modernize-use-nullptr)
  };

  explicit Excuses(size_t log_bytes_max = kChangeLogBytesMax) : log_bytes_max_(log_bytes_max) {}

  // The head has come to `revision` by no events.
  void OnLoaded(uint64_t revision);
  // An event that follows `head`, which was built last. `bytes`: as in ExcusedChange.
  void OnEvent(const Version& head, uint64_t revision, std::string_view key,
               std::optional<size_t> bytes);
  // What is served shows everything up to `revision` of the head's history.
  void OnServed(uint64_t revision);

  // False: it is known, or of no more use. REQUIRES: of the head's incarnation.
  bool Add(const Acceptance& acceptance);
  // Brings excused() up to date, and the log within its limit. REQUIRES: `head` shows every event,
  // and is of the chain of `served`.
  void Settle(const MirrorSnapshot& served, const Version& head);

  // At most the keys that are served, and those that there were when somebody looked.
  const Excused& excused() const { return excused_; }
  size_t log_bytes() const { return log_bytes_; }

 private:
  struct Change {
    uint64_t revision = 0;
    uint64_t build = 0;  // the head that it came after
    std::string key;
    std::optional<size_t> bytes;
    std::optional<size_t> bytes_in_build;
  };

  void ExcuseLogged(const std::string& prefix, uint64_t first, uint64_t last);
  void ExcuseGap(const std::vector<const Acceptance*>& acceptances, const MirrorSnapshot& served,
                 const MirrorSnapshot& head);
  void Excuse(std::string_view key, const ExcusedChange& change);
  void DropOldest();

  size_t log_bytes_max_;
  uint64_t served_ = 0;    // 0: nothing of this history
  uint64_t log_from_ = 0;  // the log has every event behind this revision and served_
  std::deque<Change> log_;
  size_t log_bytes_ = 0;
  std::map<Acceptance, uint64_t> acceptances_;  // and up to which revision each is settled
  uint64_t forgotten_to_ = 0;                   // none that ends here or before is taken
  Excused excused_;
};

}  // namespace holdfast::internal
