// The keys that a fail-closed mirror no longer serves, because a change of them waits behind a
// rejected update and may be a revocation (docs/internals/mirror.md, "Invariants").
//
// A method that withdraws keys returns the entry that must reach the journal first.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "client/disk/journal.h"
#include "client/disk/last_good.h"
#include "client/mirror/version.h"
#include "client/versions/version_store.h"

namespace holdfast::internal {

// The journal's entry for going from `served` to `next`. Absent if the store's records are equal.
std::optional<JournalChange> JournalChangeBetween(const Version& served, const Version& next);

class Withdrawal {
 public:
  // Withdraws the keys that differ. If `is_the_cause`, then `rejected` is the very change that the
  // service wants to be protected from, and its keys keep their old values until they change again.
  std::optional<JournalChange> WithdrawChanges(const Version& served, const Version& rejected,
                                               bool is_the_cause);
  // For a full sync that was too large to be examined.
  std::optional<JournalChange> WithdrawAll(const Version& served, uint64_t revision);
  void Restore(const Loaded& copy);
  // `next` is about to replace `served`.
  void EndAt(const Version& served, const Version& next);
  // Returns false if no key was withdrawn.
  bool Clear();

  // The journal has failed. A new cache file would then serve the keys again after a restart.
  void NoteUnrecorded() { is_unrecorded_ = keys_ != nullptr; }
  bool ForbidsCacheFile() const { return is_unrecorded_; }

  // Null if there are none.
  const std::shared_ptr<const WithdrawnKeys>& keys() const { return keys_; }
  // The same, together with those that an agent has withdrawn.
  std::shared_ptr<const WithdrawnKeys> KeysWith(
      const std::shared_ptr<const WithdrawnKeys>& others) const;

 private:
  bool Contains(std::string_view key) const { return keys_ != nullptr && keys_->contains(key); }
  std::optional<JournalChange> Add(JournalChange change);

  // The keys of the change that caused the rejection, each with its mod_revision, or 0 if deleted.
  std::map<std::string, uint64_t, std::less<>> cause_;
  std::shared_ptr<const WithdrawnKeys> keys_;
  uint64_t until_revision_ = 0;
  bool is_unrecorded_ = false;
};

}  // namespace holdfast::internal
