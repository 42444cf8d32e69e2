#include "agent/copy/pending_writes.h"

#include <algorithm>
#include <utility>

#include "client/disk/byte_codec.h"
#include "client/disk/record_log.h"

namespace holdfast::agent {
namespace {

constexpr uint8_t kPendingWriteFormat = 1;

}  // namespace

PendingWrites::PendingWrites(std::string path) : path_(std::move(path)) {
  if (path_.empty()) return;
  const auto content = internal::RecordLog(path_).Read();
  if (!content.ok()) return;
  for (const std::string& record : content->records) {
    internal::ByteDecoder in(record);
    if (in.U8() != kPendingWriteFormat) continue;
    const Write write = {{std::string(in.Text()), std::string(in.Text())}, in.U64(), in.I64()};
    if (in.ok()) Add(write.keys, write.incarnation, write.revision);
  }
}

void PendingWrites::Add(const KeySpan& keys, uint64_t incarnation, int64_t revision) {
  const std::lock_guard lock(mutex_);
  auto same =
      std::ranges::find_if(writes_, [&](const Write& one) { return one.keys.Contains(keys); });
  if (same == writes_.end()) {
    if (writes_.size() < kPendingWritesMax) writes_.push_back({keys});
    same = std::prev(writes_.end());
  }
  if (same->incarnation == incarnation) revision = std::max(revision, same->revision);
  *same = {same->keys.ExtendedBy(keys), incarnation, revision};
}

void PendingWrites::DropUpTo(uint64_t incarnation, int64_t revision) {
  const std::lock_guard lock(mutex_);
  std::erase_if(writes_, [&](const Write& one) {
    return one.revision <= revision || (one.incarnation != 0 && one.incarnation != incarnation);
  });
}

bool PendingWrites::Overlap(const std::vector<KeySpan>& keys) const {
  const std::lock_guard lock(mutex_);
  return std::ranges::any_of(writes_, [&](const Write& write) {
    return std::ranges::any_of(keys, [&](const KeySpan& one) { return one.Overlaps(write.keys); });
  });
}

absl::Status PendingWrites::Save() {
  if (path_.empty()) return absl::OkStatus();
  const std::lock_guard file_lock(file_mutex_);
  std::vector<std::string> records;
  for (const std::lock_guard lock(mutex_); const Write& write : writes_) {
    internal::ByteEncoder out;
    out.U8(kPendingWriteFormat);
    out.Text(write.keys.begin);
    out.Text(write.keys.end);
    out.U64(write.incarnation);
    out.U64(static_cast<uint64_t>(write.revision));
    records.push_back(out.Take());
  }
  return internal::RecordLog(path_).Replace(records);
}

}  // namespace holdfast::agent
