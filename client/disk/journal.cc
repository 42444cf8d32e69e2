#include "client/disk/journal.h"

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include <fmt/format.h>

#include "client/disk/byte_codec.h"
#include "client/disk/entry_codec.h"
#include "client/versions/store_records.h"

namespace holdfast::internal {
namespace {

constexpr uint8_t kJournalFormat = 1;
// This format is used for a change in which a record has an expiry or metadata.
constexpr uint8_t kJournalFormatWithAttributes = 2;

std::string EncodeChange(const JournalChange& change) {
  ByteEncoder out;
  const bool attributes = std::ranges::any_of(change.put, HasAttributes<Entry>);
  out.U8(attributes ? kJournalFormatWithAttributes : kJournalFormat);
  out.Digest(change.before);
  out.Digest(change.after.digest);
  out.U64(change.after.store.cluster_id);
  out.U64(change.after.store.incarnation);
  out.U64(change.after.revision);
  out.U8(change.other_history ? 1 : 0);
  out.U64(change.rejected_revision);
  out.U32(static_cast<uint32_t>(change.put.size()));
  for (const Entry& entry : change.put) EncodeEntry(entry, attributes, out);
  for (const auto* const keys : {&change.deleted, &change.withdrawn, &change.enforced}) {
    if (keys == &change.enforced && keys->empty()) break;
    out.U32(static_cast<uint32_t>(keys->size()));
    for (const std::string& key : *keys) out.Text(key);
  }
  return out.Take();
}

std::optional<JournalChange> DecodeChange(std::string_view bytes) {
  ByteDecoder in(bytes);
  const uint8_t format = in.U8();
  if (format != kJournalFormat && format != kJournalFormatWithAttributes) return std::nullopt;
  JournalChange change;
  change.before = in.Digest();
  change.after = {in.Digest(), {in.U64(), in.U64()}, in.U64()};
  change.other_history = in.U8() != 0;
  change.rejected_revision = in.U64();
  for (uint32_t left = in.U32(); left > 0 && in.ok(); --left) {
    change.put.push_back(DecodeEntry(in, format == kJournalFormatWithAttributes).ToEntry());
  }
  for (auto* const keys : {&change.deleted, &change.withdrawn, &change.enforced}) {
    if (keys == &change.enforced && in.at_end()) break;
    for (uint32_t left = in.U32(); left > 0 && in.ok(); --left) keys->emplace_back(in.Text());
  }
  return in.ok() ? std::optional(std::move(change)) : std::nullopt;
}

// The changes form a tree whose root is the cache file. Returns the path to the newest snapshot.
std::vector<JournalChange> PathFrom(const JournalPosition& cache_file,
                                    const std::vector<std::string>& records) {
  struct Node {
    JournalChange change;
    size_t parent = 0;
  };
  std::vector<Node> nodes = {{{.after = cache_file}}};
  std::map<std::string, size_t> by_digest = {{cache_file.digest.ToBytes(), 0}};
  size_t newest = 0;
  for (const std::string& record : records) {
    // Most changes come before the snapshot, so they are not decoded beyond their first digest.
    ByteDecoder head(record);
    head.U8();
    const auto parent = by_digest.find(head.Digest().ToBytes());
    if (parent == by_digest.end()) continue;
    std::optional<JournalChange> change = DecodeChange(record);
    if (!change.has_value()) continue;
    const auto follows = [&](size_t node) {
      const JournalPosition& at = nodes[node].change.after;
      if (change->after.store != at.store) return false;
      // A rejection may take back earlier changes, but none that the cache file has.
      if (change->rejected_revision != 0 && change->after.digest != change->before)
        return change->after.revision >= cache_file.revision;
      return std::max(change->after.revision, change->rejected_revision) > at.revision;
    };
    // A digest can repeat, for an empty snapshot or for the same records in another store.
    const JournalPosition& from = nodes[parent->second].change.after;
    const bool leads_elsewhere =
        change->after.store != from.store || change->after.digest != from.digest;
    if (change->other_history ? !leads_elsewhere : !follows(parent->second)) continue;
    if (parent->second == newest || (change->rejected_revision == 0 && follows(newest))) {
      newest = nodes.size();
    }
    nodes.push_back({*std::move(change), parent->second});
    by_digest[nodes.back().change.after.digest.ToBytes()] = nodes.size() - 1;
  }
  std::vector<JournalChange> path;
  for (size_t at = newest; at != 0; at = nodes[at].parent)
    path.push_back(std::move(nodes[at].change));
  std::reverse(path.begin(), path.end());
  return path;
}

}  // namespace

Journal::Journal(const std::string& dir, std::string_view stem)
    : log_(fmt::format("{}/{}.journal", dir, stem)) {}

absl::Status Journal::Append(const JournalChange& change) {
  const std::string record = EncodeChange(change);
  const std::lock_guard lock(mutex_);
  return log_.Append(record);
}

absl::StatusOr<std::vector<JournalChange>> Journal::ChangesAfter(
    const JournalPosition& cache_file) {
  const std::lock_guard lock(mutex_);
  const absl::StatusOr<RecordLog::Content> content = log_.Read();
  if (!content.ok()) return content.status();
  if (content->damaged) return absl::DataLossError("the journal of its later changes is damaged");
  is_torn_ = !content->intact;
  return PathFrom(cache_file, content->records);
}

absl::Status Journal::Trim(const JournalPosition& cache_file, absl::FunctionRef<bool()> is_newest) {
  const bool is_forbidden = log_.IsForbidden();
  if (log_.Bytes() == 0 && !is_forbidden) return absl::OkStatus();
  const std::lock_guard lock(mutex_);
  return log_.Rewrite([&]() -> std::optional<std::vector<std::string>> {
    const absl::StatusOr<RecordLog::Content> content =
        is_forbidden || log_.IsInvalidated() ? RecordLog::Content{.records = {}, .intact = false}
                                             : log_.Read();
    if (!content.ok() || !is_newest()) return std::nullopt;
    std::vector<std::string> kept;
    for (const JournalChange& change : PathFrom(cache_file, content->records))
      kept.push_back(EncodeChange(change));
    if (content->intact && kept.size() == content->records.size()) return std::nullopt;
    return kept;
  });
}

absl::Status Journal::DropTornTail() {
  const std::lock_guard lock(mutex_);
  if (!std::exchange(is_torn_, false)) return absl::OkStatus();
  return log_.Rewrite([this]() -> std::optional<std::vector<std::string>> {
    absl::StatusOr<RecordLog::Content> content = log_.Read();
    if (!content.ok() || content->intact || content->damaged) return std::nullopt;
    return std::move(content->records);
  });
}

absl::Status Journal::Remove() {
  const std::lock_guard lock(mutex_);
  return log_.Remove();
}

void Journal::Invalidate() {
  const std::lock_guard lock(mutex_);
  log_.Invalidate();
}

void ApplyChanges(const std::vector<JournalChange>& changes, RecordBatch* entries) {
  RecordBatch::Editor editor(entries);
  for (const JournalChange& change : changes) {
    for (const Entry& entry : change.put) editor.Put(ToView(entry));
    for (const std::string& key : change.deleted) editor.Delete(key);
  }
}

}  // namespace holdfast::internal
