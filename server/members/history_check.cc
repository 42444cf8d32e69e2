#include "server/members/history_check.h"

#include <xxhash.h>

#include <algorithm>
#include <set>

namespace holdfast::server {

using raft::v1::History;

HistoryCheck::HistoryCheck(const storage::LogStore* log, const KvStateMachine* machine)
    : log_(log), machine_(machine), committed_at_start_(log->recovered().hard_state.commit) {}

// This does not use the node's commit index, which may refer to an entry that has not yet replaced
// a conflicting one on the disk.
Index HistoryCheck::KnownCommitted() const {
  return std::max(committed_at_start_, machine_->applied());
}

std::optional<History::Entry> HistoryCheck::EntryAt(Index index) const {
  const bool committed = index <= KnownCommitted();
  // The log is reset only after a snapshot has been installed, so its entries up to the snapshot
  // may be outdated.
  const std::optional<storage::LogMark> snapshot = machine_->installed_mark();
  if (index <= (snapshot.has_value() ? snapshot->index : Index())) return std::nullopt;
  const auto entries = log_->Read(index, index, /*max_bytes=*/1);
  if (!entries.ok()) return std::nullopt;
  const storage::Entry& entry = *entries->front();
  History::Entry place;
  place.set_index(index.value);
  place.set_term(entry.term.value);
  place.set_digest(XXH3_64bits(entry.payload.data(), entry.payload.size()));
  place.set_committed(committed);
  return place;
}

History HistoryCheck::Describe(Index last) const {
  History history;
  // The first entry of a term is empty, and so equal in both histories. The entry before the last
  // committed one is therefore included too.
  const Index committed = KnownCommitted();
  const Index before(std::max<uint64_t>(committed.value, 1) - 1);
  for (const Index index : std::set{before, committed, last}) {
    if (const auto entry = EntryAt(index)) *history.add_entries() = *entry;
  }
  history.set_revision(machine_->applied_state().revision);
  history.set_epoch(machine_->EpochOf(history.revision()).value_or(0));
  return history;
}

bool HistoryCheck::Contradicts(const History& theirs) const {
  constexpr int kEntriesMax = 8;
  for (int i = 0; i < std::min(theirs.entries_size(), kEntriesMax); ++i) {
    const History::Entry& their = theirs.entries(i);
    const std::optional<History::Entry> our = EntryAt(Index(their.index()));
    if (!our.has_value()) continue;
    const bool differs = our->term() == their.term() ? our->digest() != their.digest()
                                                     : our->committed() && their.committed();
    if (differs) return true;
  }
  if (theirs.epoch() == 0) return false;
  const uint64_t epoch = machine_->EpochOf(theirs.revision()).value_or(0);
  return epoch != 0 && epoch != theirs.epoch();
}

}  // namespace holdfast::server
