#include "client/disk/cache_reader.h"

#include <algorithm>
#include <deque>
#include <memory>
#include <optional>
#include <ranges>
#include <utility>

#include "client/disk/change_log.h"
#include "client/disk/live_value_file.h"
#include "client/disk/old_cache.h"

namespace holdfast::internal {
namespace {

// A live value tries this many of its records in the logs of each cache file.
constexpr size_t kLoggedRecordsMax = 3;

// Returns the logs that continue the cache file of `data`, which gets their state.
std::vector<ChangeLog> ReadLogs(const CachePlace& place, uint32_t last_step, uint64_t end_number,
                                CachedData* data) {
  std::vector<ChangeLog> logs;
  for (uint64_t number = data->state.id.number;
       number != 0 && data->health.ok() && (logs.empty() || data->steps < last_step) &&
       (logs.empty() || number < end_number);
       number = logs.back().next()) {
    absl::StatusOr<ChangeLog> log = ChangeLog::Open(place, number);
    if (!log.ok() && !absl::IsNotFound(log.status())) data->health = log.status();
    if (!log.ok() || !log->Continue(data->state)) break;
    data->health = log->ReadOn(last_step - data->steps);
    if (log->is_damaged()) data->health = absl::DataLossError("its log is damaged");
    for (const auto& [index, step] : std::views::enumerate(log->steps())) {
      if (step.is_good) data->newest_good = data->steps + static_cast<uint32_t>(index);
    }
    data->steps += log->state().id.step;
    data->state = log->state();
    logs.push_back(*std::move(log));
  }
  if (logs.empty() && data->content.header.needs_log) {
    data->state.may_revoke = true;
    data->health.Update(absl::DataLossError("its log is missing"));
  }
  return logs;
}

// A step that does not begin exactly at the one before it also removes the records that were
// created and deleted while its writer saw neither. Those are left out from the start.
absl::Status ApplyLogs(const std::vector<ChangeLog>& logs, const ChangeObserver& observe,
                       RecordBatch* entries) {
  std::vector<uint64_t> kept_up_to;  // For the records of the cache file, and of each step.
  for (const ChangeLog& log : logs) {
    for (const ChangeLog::Step& step : log.steps() | std::views::drop(1))
      kept_up_to.push_back(step.keeps_up_to);
  }
  if (kept_up_to.empty()) return absl::OkStatus();
  kept_up_to.push_back(ChangedKeys::kNoRevision);
  for (size_t i = kept_up_to.size() - 1; i > 0; --i)
    kept_up_to[i - 1] = std::min(kept_up_to[i - 1], kept_up_to[i]);
  std::vector<std::string> removed;
  if (kept_up_to.front() != ChangedKeys::kNoRevision) {
    entries->ForEach([&](const EntryView& record) {
      if (record.mod_revision > kept_up_to.front()) removed.emplace_back(record.key);
    });
  }
  RecordBatch::Editor editor(entries);
  for (const std::string& key : removed) editor.Delete(key);
  absl::Status status;
  size_t earlier_steps = 0;
  for (const ChangeLog& log : logs) {
    status.Update(log.VisitChanges([&](uint32_t step, auto key, const EntryView* record) {
      if (record != nullptr && observe) observe(*record);
      const bool stays =
          record != nullptr && record->mod_revision <= kept_up_to[earlier_steps + step];
      stays ? editor.Put(*record) : editor.Delete(key);
    }));
    earlier_steps += log.state().id.step;
  }
  return status;
}

// `observe` may be null. It receives each record that a step puts.
absl::StatusOr<CachedData> WithSteps(GenerationContent file, const std::string& dir,
                                     const GenerationName& name, uint32_t last_step,
                                     uint64_t end_number, const ChangeObserver& observe) {
  const CachePlace place = {dir, name.stem};
  CachedData data = {std::move(file)};
  data.state.is_good = name.good;
  if (name.has_old_format) return WithOldChanges(std::move(data), place, last_step, observe);
  const std::vector<ChangeLog> logs = ReadLogs(place, last_step, end_number, &data);
  if (absl::Status status = ApplyLogs(logs, observe, &data.content.entries); !status.ok())
    return status;
  data.content.DescribeEntries();
  if (data.content.digest != data.state.id.digest)
    return absl::DataLossError("damaged: its changes do not lead to their digest");
  return data;
}

Withdrawals::Keys Shared(WithdrawnKeys keys) {
  return keys.empty() ? nullptr : std::make_shared<const WithdrawnKeys>(std::move(keys));
}

}  // namespace

absl::StatusOr<CachedData> ReadCachedData(const std::string& dir, const GenerationName& name,
                                          uint32_t last_step, uint64_t end_number) {
  auto file = ReadGenerationContent(dir + "/" + FileNameOf(name), /*with_entries=*/true);
  if (!file.ok()) return file.status();
  return WithSteps(*std::move(file), dir, name, last_step, end_number, nullptr);
}

// Trying every step would let a service crash on each of them in turn.
std::vector<uint32_t> FallbackSteps(const CachedData& data) {
  std::vector<uint32_t> steps;
  for (const uint32_t step : {data.steps - 1, data.newest_good, 0U}) {
    if (step < (steps.empty() ? data.steps : steps.back())) steps.push_back(step);
  }
  return steps;
}

CacheReader::CacheReader(const std::string& dir, const std::vector<GenerationName>& files,
                         Surroundings surroundings, double max_clock_slow)
    : surroundings_(std::move(surroundings)), max_clock_slow_(max_clock_slow) {
  for (const GenerationName& name : files) {
    const auto header = ReadGenerationHeader(dir + "/" + FileNameOf(name));
    if (header.ok()) latest_wall_ = std::max(latest_wall_, header->claim.wall.now);
  }
}

Loaded CacheReader::Describe(CachedData data, const GenerationName& name) {
  CachedState& state = data.state;
  latest_wall_ = std::max(latest_wall_, state.latest_wall);
  Loaded loaded;
  loaded.claim_now = [*this, dated = state.dated, written = state.claim, last = state.last_claim(),
                      revision = state.KnownRevision()] {
    const Claim older = ClaimNow(written, surroundings_, max_clock_slow_, latest_wall_);
    const Claim newer = ClaimNow(last, surroundings_, max_clock_slow_, latest_wall_);
    Claim claim = Better(newer, older, surroundings_.clock->Sample(), max_clock_slow_);
    // Data that was written just after a boot has no usable time, but is as fresh as earlier data.
    if (claim.proof == Proof::kUnknown && dated.has_value())
      claim = ClaimNow(*dated, surroundings_, max_clock_slow_, latest_wall_);
    claim.revision = std::max(claim.revision, revision);
    claim.superseded = last.claim.superseded;
    return claim;
  };
  loaded.info = {state.store, state.revision, loaded.claim_now(), std::move(state.held_before)};
  const absl::Duration since = SinceWritten(state.held_at, surroundings_, max_clock_slow_);
  for (SnapshotSummary& set : loaded.info.held_before) set.ago += since;
  loaded.generation = state.id.number;
  loaded.step = state.id.step;
  loaded.good = state.is_good;
  loaded.digest = data.content.digest;
  loaded.content = data.content.content;
  loaded.may_revoke = state.may_revoke;
  loaded.has_old_format = name.has_old_format;
  loaded.withdrawals = {Shared(std::move(state.withdrawn)), Shared(std::move(state.enforced)),
                        state.withdrawn_until};
  loaded.entries = std::move(data.content.entries);
  return loaded;
}

std::vector<Entry> CachedRecordsOf(const std::string& dir, const std::string& prefix,
                                   const protocol::StoreId& store, std::string_view key) {
  std::vector<Entry> records;
  const CacheFiles files = ListCacheFiles(dir, CacheStem(prefix)).value_or(CacheFiles());
  uint64_t end_number = kAllLogs;
  for (const GenerationName& name : files.generations) {
    auto file = ReadGenerationContent(dir + "/" + FileNameOf(name), /*with_entries=*/true);
    if (!file.ok() || file->header.store != store) continue;
    std::deque<Entry> found;  // The newest comes first.
    const std::optional<Entry> first = file->entries.Find(key).transform(&EntryView::ToEntry);
    const auto data = WithSteps(*std::move(file), dir, name, kAllSteps,
                                std::exchange(end_number, name.number), [&](const EntryView& one) {
                                  if (one.key == key) found.push_front(one.ToEntry());
                                  if (found.size() > kLoggedRecordsMax) found.pop_back();
                                });
    if (data.ok() && data->state.store == store) records.append_range(found);
    if (first.has_value()) records.push_back(*first);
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

}  // namespace holdfast::internal
