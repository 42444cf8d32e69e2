#include "client/disk/old_cache.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "client/disk/byte_codec.h"
#include "client/disk/entry_codec.h"
#include "client/disk/record_log.h"
#include "client/disk/slot_file.h"

namespace holdfast::internal {
namespace {

// Stands in place of the index of a summary in the step before.
constexpr uint8_t kOldNewSummary = 0xff;
constexpr size_t kOldClaimSlotBytes = 1024;

std::vector<SnapshotSummary> DecodeOldSummaries(ByteDecoder in,
                                                const std::vector<SnapshotSummary>& before) {
  std::vector<SnapshotSummary> summaries;
  while (!in.at_end() && summaries.size() < kSummariesMax) {
    if (const uint8_t index = in.U8(); index == kOldNewSummary) {
      summaries.append_range(DecodeHeld(in));
    } else if (index < before.size()) {
      summaries.emplace_back(before[index]).ago = in.Length();
    }
  }
  return summaries;
}

void ApplyOldSteps(const CachePlace& place, uint32_t last_step, const ChangeObserver& observe,
                   CachedData* data) {
  CachedState& state = data->state;
  RecordBatch::Editor editor(&data->content.entries);
  const RecordLog log(fmt::format("{}/{}.{:012}.changes", place.dir, place.stem, state.id.number),
                      data->content.file_bytes + kRecordLogBytesMax);
  const auto end = log.Scan(0, [&](std::string_view record) {
    ByteDecoder in(record);
    const uint8_t kind = in.U8();
    if (in.U32() != data->content.header_crc) return true;
    const uint32_t step = in.U32();
    if (kind == 'G' && step <= state.id.step) data->newest_good = std::max(data->newest_good, step);
    if (kind != 'S' || step != state.id.step + 1 || step > last_step ||
        in.Digest() != state.id.digest) {
      return true;
    }
    state.id = {state.id.number, step, in.Digest()};
    const uint64_t revision = in.U64();
    state.dated = state.DatedFor(revision);
    state.revision = revision;
    if (in.U8() != 0) data->newest_good = step;
    state.held_at = state.claim = DecodeStoredClaim(in);
    state.latest_wall = std::max(state.latest_wall, state.claim.wall.now);
    state.held_before = DecodeOldSummaries(ByteDecoder(in.Text()), state.held_before);
    DecodeChanges(in, [&](std::string_view key, const EntryView* entry) {
      if (entry != nullptr && observe) observe(*entry);
      entry != nullptr ? editor.Put(*entry) : editor.Delete(key);
    });
    return true;
  });
  data->steps = state.id.step;
  if (data->steps > 0) state.is_good = data->newest_good == data->steps;
  data->health =
      end.ok() && end->damaged ? absl::DataLossError("its change log is damaged") : end.status();
}

void ApplyOldClaimFile(const CachePlace& place, CachedState* state) {
  const auto fd = OpenFile(place.PathOf("claim"), O_RDONLY | O_NONBLOCK);
  const auto slot = fd.ok() ? ReadSlots(fd->get(), kOldClaimSlotBytes) : std::nullopt;
  if (!slot.has_value()) return;
  ByteDecoder in(slot->bytes);
  if (in.U8() != 1) return;
  const TrialGeneration named = {in.U64(), in.Digest()};
  StoredClaim claim = DecodeStoredClaim(in);
  TrialGeneration own = state->id.InProbationFile();
  if (state->id.step != 0)
    own.digest.Add(protocol::DigestOfContent("step", std::to_string(state->id.step)));
  if (in.ok()) state->latest_wall = std::max(state->latest_wall, claim.wall.now);
  if (in.ok() && named == own) state->renewed = std::move(claim);
}

struct JournalRecord {
  uint8_t format = 0;
  protocol::RecordDigest before = {};
  protocol::RecordDigest digest = {};
  protocol::StoreId store = {};
  uint64_t revision = 0;
  bool is_other_history = false;
  uint64_t rejected_revision = 0;
  std::string changes = {};
  size_t parent = 0;

  uint64_t LastRevision() const { return std::max(revision, rejected_revision); }
};

// Each process appended its own changes, so they form a tree whose root is the cached data. Returns
// the path to the newest snapshot.
absl::StatusOr<std::vector<JournalRecord>> ReadJournal(const std::string& path,
                                                       const CachedState& root) {
  std::vector<JournalRecord> nodes = {
      {.digest = root.id.digest, .store = root.store, .revision = root.revision}};
  std::map<std::string, size_t> by_digest = {{root.id.digest.ToBytes(), 0}};
  size_t newest = 0;
  const auto end = RecordLog(path).Scan(0, [&](std::string_view bytes) {
    ByteDecoder in(bytes);
    JournalRecord one = {in.U8(),  in.Digest(),  in.Digest(), {in.U64(), in.U64()},
                         in.U64(), in.U8() != 0, in.U64()};
    const auto parent = by_digest.find(one.before.ToBytes());
    if (parent == by_digest.end()) return true;
    const auto follows = [&](const JournalRecord& at) {
      // A rejection may take back earlier changes, but none that the cached data has.
      const bool goes_back = one.rejected_revision != 0 && one.digest != one.before;
      return one.store == at.store &&
             (goes_back ? one.revision >= root.revision : one.LastRevision() > at.revision);
    };
    // A digest can repeat, for an empty snapshot or for the same records in another store.
    const JournalRecord& from = nodes[one.parent = parent->second];
    const bool leads_elsewhere = one.store != from.store || one.digest != from.digest;
    if (one.is_other_history ? !leads_elsewhere : !follows(from)) return true;
    if (one.parent == newest || (one.rejected_revision == 0 && follows(nodes[newest])))
      newest = nodes.size();
    by_digest[one.digest.ToBytes()] = nodes.size();
    one.changes = in.Rest();
    nodes.push_back(std::move(one));
    return true;
  });
  if (!end.ok()) return end.status();
  if (end->damaged) return absl::DataLossError("the journal of its later changes is damaged");
  std::vector<JournalRecord> changes;
  for (size_t at = newest; at != 0; at = changes.back().parent)
    changes.push_back(std::move(nodes[at]));
  std::ranges::reverse(changes);
  return changes;
}

void ApplyJournal(const std::vector<JournalRecord>& changes, CachedData* data) {
  CachedState& state = data->state;
  const uint64_t claimed =
      std::max({state.revision, state.claim.claim.revision, state.last_claim().claim.revision});
  const bool leaves_history = std::ranges::any_of(changes, &JournalRecord::is_other_history);
  // The claim may be from a process that has missed these changes and the ones that undid them.
  const auto is_undone = [claimed](const auto& one) { return one.LastRevision() <= claimed; };
  if (!leaves_history && std::ranges::all_of(changes, is_undone)) return;
  // An age holds for the records of its revision and for later ones, but not for earlier ones.
  if (leaves_history ||
      (changes.back().revision < claimed && changes.back().digest != state.id.digest)) {
    state.claim.claim = {.source = Source::kDisk};
    state.renewed.reset();
    state.dated.reset();
  }
  RecordBatch::Editor editor(&data->content.entries);
  for (const JournalRecord& one : changes) {
    if (one.is_other_history || one.revision >= state.withdrawn_until) state.EndWithdrawals();
    ByteDecoder in(one.changes);
    const auto each = [&in](absl::FunctionRef<void()> decode) {
      for (uint32_t left = in.U32(); left > 0 && in.ok(); --left) decode();
    };
    each([&] { editor.Put(DecodeEntry(in, one.format == kGenerationFormatWithAttributes)); });
    each([&] { editor.Delete(in.Text()); });
    each([&] { state.withdrawn.emplace(in.Text()); });
    each([&] { state.enforced.emplace(in.Text()); });
    if (one.rejected_revision != 0) state.withdrawn_until = one.rejected_revision;
    state.store = one.store;
    state.revision = one.revision;
  }
  // Only enforced keys show that the changes have not ended the hold of a guard.
  StoredClaim& last = state.renewed.has_value() ? *state.renewed : state.claim;
  last.claim.superseded = last.claim.superseded && !state.enforced.empty();
}

}  // namespace

absl::StatusOr<CachedData> WithOldChanges(CachedData data, const CachePlace& place,
                                          uint32_t last_step, const ChangeObserver& observe) {
  ApplyOldSteps(place, last_step, observe, &data);
  if (data.content.entries.records_digest() != data.state.id.digest)
    return absl::DataLossError("damaged: its changes do not lead to their digest");
  ApplyOldClaimFile(place, &data.state);
  struct stat journal = {};
  data.state.may_revoke = lstat(place.PathOf("journal").c_str(), &journal) == 0;
  const auto changes = ReadJournal(place.PathOf("journal"), data.state);
  data.health.Update(changes.status());
  if (changes.ok()) ApplyJournal(*changes, &data);
  data.content.DescribeEntries();
  data.state.id.digest = data.content.digest;
  return data;
}

bool IsNewer(const CachedState& old, const CachedState& own) {
  if (old.store != own.store) return old.last_claim().wall.now > own.last_claim().wall.now;
  const auto revision_of = [](const CachedState& one) {
    return std::max(one.revision, one.last_claim().claim.revision);
  };
  if (revision_of(old) > revision_of(own)) return true;
  return old.withdrawn_until > std::max(revision_of(own), own.withdrawn_until);
}

}  // namespace holdfast::internal
