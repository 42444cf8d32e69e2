#include "agent/mirror/pending_writes.h"

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "base/strings.h"
#include "client/disk/byte_codec.h"
#include "client/disk/record_log.h"

namespace holdfast::agent {
namespace {

constexpr uint8_t kPendingWriteFormat = 1;

void WarnOfLostWrites(const absl::Status& why) {
  LOG_WARN("while an update is rejected, reads may miss writes from before a restart: {}",
           base::Message(why));
}

}  // namespace

PendingWrites::PendingWrites(std::string path) : path_(std::move(path)) {
  if (path_.empty()) return;
  const auto content = internal::RecordLog(path_).Read();
  if (!content.ok()) {
    WarnOfLostWrites(content.status());
    return;
  }
  if (content->damaged) WarnOfLostWrites(absl::DataLossError(path_ + " is damaged"));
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

bool PendingWrites::Overlap(const std::vector<KeySpan>& keys,
                            absl::FunctionRef<bool(const KeySpan&)> is_replaced) const {
  const std::lock_guard lock(mutex_);
  return std::ranges::any_of(writes_, [&](const Write& write) {
    return std::ranges::any_of(keys,
                               [&](const KeySpan& one) { return one.Overlaps(write.keys); }) &&
           !is_replaced(write.keys);
  });
}

void PendingWrites::Save() {
  if (path_.empty()) return;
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
  const absl::Status status = internal::RecordLog(path_).Replace(records);
  if (!std::exchange(is_failing_, !status.ok()) && !status.ok()) WarnOfLostWrites(status);
}

}  // namespace holdfast::agent
