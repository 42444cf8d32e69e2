// Tracks the keys that a fail-closed mirror (one that prefers errors to stale data) has withdrawn,
// which means that reads of them fail. While the mirror rejects an update, later changes wait
// behind it. Such a change may revoke a credential, so the key's old value must not be served
// (docs/internals/mirror.md, "Invariants").
//
// A method that withdraws keys returns true if the disk cache's log has to record that first.
//
// A mirror is a client's in-memory copy of a prefix. A history is one sequence of revisions, which
// ends when the store is replaced or rolled back. The class is not thread-safe.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "client/core/version.h"
#include "client/disk/last_good.h"
#include "client/versions/version_store.h"

namespace holdfast::internal {

// Either argument, and the result, may be null if it has no keys.
std::shared_ptr<const WithdrawnKeys> Union(const std::shared_ptr<const WithdrawnKeys>& a,
                                           const std::shared_ptr<const WithdrawnKeys>& b);

class Withdrawal {
 public:
  // Withdraws the keys that differ between `served` and `rejected`. If there are at most
  // `cause_keys_max`, they are the bad change itself, and keep their old values until they change
  // again. Pass 0 unless `rejected` begins the rejection, and is at most one change ahead of
  // `served`.
  bool WithdrawChanges(const Version& served, const Version& rejected, size_t cause_keys_max);
  // Withdraws all keys, after a full sync that was too large to be examined. `revision` is the
  // revision of that sync, which the mirror must reach to end the withdrawal.
  bool WithdrawAll(uint64_t revision) { return Withdraw(revision, {""}); }
  // Withdraws these keys until the mirror reaches `revision`.
  bool Withdraw(uint64_t revision, std::vector<std::string> keys);
  // The same for the keys that the disk cache lists, when the mirror starts from it.
  void Restore(std::shared_ptr<const WithdrawnKeys> keys, uint64_t revision);
  // Returns 0 if no key is withdrawn.
  uint64_t until_revision() const { return keys_ != nullptr ? until_revision_ : 0; }
  // Call this when `next` is about to replace `served`. It ends the withdrawal if `next` includes
  // the waiting changes or belongs to another history.
  void EndAt(const Version& served, const Version& next);
  // Ends the withdrawal of all keys. Returns false if no key was withdrawn.
  bool Clear();

  // Returns the withdrawn keys, or null if there are none. The empty key stands for all keys.
  const std::shared_ptr<const WithdrawnKeys>& keys() const { return keys_; }
  // The same, together with `others`, which may be null. The agent, a local proxy that feeds this
  // mirror, has withdrawn those.
  std::shared_ptr<const WithdrawnKeys> KeysWith(
      const std::shared_ptr<const WithdrawnKeys>& others) const {
    return Union(keys_, others);
  }

  // Exempts this write from WithdrawChanges, as the cause of the rejection.
  void NoteCause(const EntryView& write) { cause_.emplace(write.key, write.mod_revision); }

 private:
  bool Contains(std::string_view key) const { return keys_ != nullptr && keys_->contains(key); }

  // The keys of the change that caused the rejection, each with its mod_revision, or 0 if deleted.
  std::map<std::string, uint64_t, std::less<>> cause_;
  std::shared_ptr<const WithdrawnKeys> keys_;
  uint64_t until_revision_ = 0;
};

}  // namespace holdfast::internal
