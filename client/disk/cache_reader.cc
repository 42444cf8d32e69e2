#include "client/disk/cache_reader.h"

#include <algorithm>
#include <deque>
#include <utility>

#include "client/disk/live_value_file.h"

namespace holdfast::internal {

namespace {

// A live value tries this many of its records in each change log.
constexpr size_t kLoggedRecordsMax = 3;

}  // namespace

absl::StatusOr<CachedData> ReadCachedData(const std::string& path, uint32_t last_step) {
  absl::StatusOr<GenerationContent> file = ReadGenerationContent(path, /*with_entries=*/true);
  if (!file.ok()) return file.status();
  auto log = std::make_unique<ChangeLog>(path, *file);
  {
    RecordBatch::Editor editor(&file->entries);
    log->ReadOn(last_step, [&editor](std::string_view key, const EntryView* record) {
      record != nullptr ? editor.Put(*record) : editor.Delete(key);
    });
  }
  file->DescribeEntries();
  if (file->digest != log->newest().id.digest)
    return absl::DataLossError("damaged: its changes do not lead to their digest");
  return CachedData{*std::move(file), std::move(log)};
}

// Trying every step would let a service crash on each of them in turn.
std::vector<uint32_t> CachedData::FallbackSteps() const {
  const uint32_t newest = log->newest().id.step;
  std::vector<uint32_t> steps;
  for (const uint32_t step : {newest - 1, log->newest_good(), 0U}) {
    if (step < (steps.empty() ? newest : steps.back())) steps.push_back(step);
  }
  return steps;
}

CacheReader::CacheReader(const std::string& dir, const std::vector<GenerationName>& files,
                         Surroundings surroundings, double max_clock_slow)
    : surroundings_(std::move(surroundings)), max_clock_slow_(max_clock_slow) {
  if (!files.empty()) side_ = ReadClaimFile({dir, files.front().stem});
  if (side_.has_value()) latest_wall_ = side_->claim.wall.now;
  for (const GenerationName& name : files) {
    const auto header = ReadGenerationHeader(dir + "/" + FileNameOf(name));
    if (header.ok()) latest_wall_ = std::max(latest_wall_, header->claim.wall.now);
    if (!header.ok() || !header->claim.wall.synchronized || dated_.has_value()) continue;
    dated_ = *header;
    dated_path_ = dir + "/" + FileNameOf(name);
  }
}

// Data that was written just after a boot has no usable time, but is as fresh as earlier data.
std::optional<StoredClaim> CacheReader::EarlierDatedClaim(const CachedData& data) const {
  const CachedStep& own = data.log->newest();
  if (own.claim.wall.synchronized) return std::nullopt;
  const auto applies = [&own](const StoredClaim* claim, uint64_t revision) {
    return claim != nullptr && std::max(revision, claim->claim.revision) <= own.revision;
  };
  if (applies(data.log->dated_claim(), own.revision)) return *data.log->dated_claim();
  if (!dated_.has_value() || dated_->store != data.content.header.store ||
      dated_->number >= own.id.number || !applies(&dated_->claim, dated_->revision)) {
    return std::nullopt;
  }
  const absl::StatusOr<GenerationContent> file = ReadGenerationOutline(dated_path_);
  if (!file.ok()) return dated_->claim;
  ChangeLog log(dated_path_, *file);
  log.ReadOn();
  return applies(log.dated_claim(), log.newest().revision) ? *log.dated_claim() : dated_->claim;
}

Loaded CacheReader::Describe(CachedData data, bool is_file_good) {
  GenerationContent& content = data.content;
  const CachedStep& own = data.log->newest();
  const bool has_side = side_ && side_->generation == own.id.InClaimFile();
  latest_wall_ = std::max(latest_wall_, data.log->latest_wall());
  Loaded loaded;
  const StoredClaim& side = has_side ? side_->claim : own.claim;
  // Either claim shows that the store still had these records at its revision.
  const uint64_t revision = std::max({own.revision, own.claim.claim.revision, side.claim.revision});
  loaded.claim_now = [*this, dated = EarlierDatedClaim(data), written = own.claim, side, revision] {
    const Claim older = ClaimNow(written, surroundings_, max_clock_slow_, latest_wall_);
    const Claim newer = ClaimNow(side, surroundings_, max_clock_slow_, latest_wall_);
    Claim claim = Better(newer, older, surroundings_.clock->Sample(), max_clock_slow_);
    if (claim.proof == Proof::kUnknown && dated.has_value())
      claim = ClaimNow(*dated, surroundings_, max_clock_slow_, latest_wall_);
    claim.revision = std::max(claim.revision, revision);
    claim.superseded = side.claim.superseded;
    return claim;
  };
  loaded.info = {content.header.store, own.revision, loaded.claim_now(), own.held_before};
  const absl::Duration since = SinceWritten(own.claim, surroundings_, max_clock_slow_);
  for (SnapshotSummary& set : loaded.info.held_before) set.ago += since;
  loaded.generation = own.id.number;
  loaded.step = own.id.step;
  loaded.good = loaded.step == 0 ? is_file_good : data.log->IsGood(loaded.step);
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
    const std::string path = dir + "/" + FileNameOf(name);
    const auto file = ReadGenerationContent(path, /*with_entries=*/true);
    if (!file.ok() || file->header.store != store) continue;
    std::deque<Entry> logged;  // The newest comes first.
    ChangeLog(path, *file).ReadOn(ChangeLog::kAllSteps, [&](auto changed, const EntryView* record) {
      if (changed != key || record == nullptr) return;
      logged.push_front(record->ToEntry());
      if (logged.size() > kLoggedRecordsMax) logged.pop_back();
    });
    records.insert(records.end(), logged.begin(), logged.end());
    if (const auto found = file->entries.Find(key)) records.push_back(found->ToEntry());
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
  GenerationInfo& info = loaded->info;
  const JournalChange& last = changes->back();
  const bool leaves_history = std::ranges::any_of(*changes, &JournalChange::other_history);
  // The claim may be from a process that has missed these changes and the ones that undid them.
  // The cached records are then newer than the journal's.
  const auto is_undone = [&info](const JournalChange& change) {
    return std::max(change.after.revision, change.rejected_revision) <= info.claim.revision;
  };
  if (!leaves_history && std::ranges::all_of(*changes, is_undone)) return absl::OkStatus();
  // An age holds for the records of its revision and for later ones, but not for earlier ones.
  if (leaves_history ||
      (last.after.revision < info.claim.revision && last.after.digest != loaded->digest)) {
    info.claim = {.source = Source::kDisk};
    loaded->claim_now = nullptr;
  }
  ApplyChanges(*changes, &loaded->entries);
  for (const JournalChange& change : *changes) {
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
