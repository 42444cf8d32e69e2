#include "client/disk/cache_reader.h"

#include <algorithm>
#include <utility>

#include "client/disk/live_value_file.h"

namespace holdfast::internal {

CacheReader::CacheReader(const std::string& dir, const std::vector<GenerationName>& files,
                         Surroundings surroundings, double max_clock_slow)
    : surroundings_(std::move(surroundings)), max_clock_slow_(max_clock_slow) {
  if (!files.empty()) side_ = ReadClaimFile({dir, files.front().stem});
  if (side_.has_value()) latest_wall_ = side_->claim.wall.now;
  for (const GenerationName& name : files) {
    const auto header = ReadGenerationHeader(dir + "/" + FileNameOf(name));
    if (header.ok()) latest_wall_ = std::max(latest_wall_, header->claim.wall.now);
    if (header.ok() && header->claim.wall.synchronized && !dated_) dated_ = *header;
  }
}

Loaded CacheReader::Describe(GenerationContent content, bool is_good) const {
  const GenerationHeader& header = content.header;
  const bool has_side =
      side_ && side_->generation == TrialGeneration{header.number, content.digest};
  // A file that was written just after a boot has no usable time, but is as fresh as an earlier
  // one.
  const bool inherits = !header.claim.wall.synchronized && dated_ &&
                        dated_->store == header.store && dated_->number < header.number &&
                        std::max(dated_->revision, dated_->claim.claim.revision) <= header.revision;
  Loaded loaded;
  loaded.claim_now = [*this, inherits, own = header.claim,
                      side = has_side ? side_->claim : header.claim, revision = header.revision] {
    const Claim older = ClaimNow(own, surroundings_, max_clock_slow_, latest_wall_);
    const Claim newer = ClaimNow(side, surroundings_, max_clock_slow_, latest_wall_);
    Claim claim = Better(newer, older, surroundings_.clock->Sample(), max_clock_slow_);
    if (claim.proof == Proof::kUnknown && inherits)
      claim = ClaimNow(dated_->claim, surroundings_, max_clock_slow_, latest_wall_);
    claim.revision = std::max(claim.revision, revision);
    claim.superseded = side.claim.superseded;
    return claim;
  };
  loaded.info = {header.store, header.revision, loaded.claim_now(), header.held_before};
  const absl::Duration since = SinceWritten(header.claim, surroundings_, max_clock_slow_);
  for (SnapshotSummary& set : loaded.info.held_before) set.ago += since;
  loaded.generation = header.number;
  loaded.good = is_good;
  loaded.digest = content.digest;
  loaded.content = content.content;
  loaded.entries = std::move(content.entries);
  return loaded;
}

std::vector<Entry> CachedRecordsOf(const std::string& dir, const std::string& prefix,
                                   const protocol::StoreId& store, std::string_view key) {
  std::vector<Entry> records;
  const CacheFiles files = ListCacheFiles(dir, CacheStem(prefix)).value_or(CacheFiles());
  for (const GenerationName& name : files.generations) {
    const auto file = ReadGenerationContent(dir + "/" + FileNameOf(name), /*with_entries=*/true);
    if (!file.ok() || file->header.store != store) continue;
    if (const EntryView* const found = file->entries.Find(key)) records.push_back(found->ToEntry());
  }
  if (std::optional<Entry> saved = LiveValueFile(dir, CacheStem(prefix), key).Read(store))
    InsertByRevision(*std::move(saved), &records);
  return records;
}

void InsertByRevision(Entry record, std::vector<Entry>* records) {
  const auto at = std::ranges::find_if(*records, [&record](const Entry& other) {
    return other.mod_revision <= record.mod_revision;
  });
  records->insert(at, std::move(record));
}

absl::Status ApplyJournal(Journal& journal, Loaded* loaded) {
  const auto changes =
      journal.ChangesAfter({loaded->digest, loaded->info.store, loaded->info.revision});
  if (!changes.ok() || changes->empty()) return changes.status();
  ApplyChanges(*changes, &loaded->entries);
  GenerationInfo& info = loaded->info;
  for (const JournalChange& change : *changes) {
    if (change.other_history) {
      info.claim = {.source = Source::kDisk};
      loaded->claim_now = nullptr;
    }
    if (change.other_history || change.after.revision >= loaded->withdrawn_until) {
      loaded->withdrawn.clear();
      loaded->enforced.clear();
    }
    loaded->withdrawn.insert(loaded->withdrawn.end(), change.withdrawn.begin(),
                             change.withdrawn.end());
    loaded->enforced.insert(loaded->enforced.end(), change.enforced.begin(), change.enforced.end());
    if (change.rejected_revision != 0) loaded->withdrawn_until = change.rejected_revision;
    info.store = change.after.store;
    info.revision = change.after.revision;
  }
  info.claim.revision = std::max(info.claim.revision, info.revision);
  loaded->has_journal = true;
  return absl::OkStatus();
}

}  // namespace holdfast::internal
