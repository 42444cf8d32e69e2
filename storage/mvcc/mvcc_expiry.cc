// The writer's part of key expiry: it maintains the index of expiry times, and deletes the keys
// that are due.
#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "base/check.h"
#include "base/strings.h"
#include "storage/mvcc/mvcc_database.h"
#include "storage/mvcc/mvcc_writer.h"

namespace holdfast::storage::mvcc {
namespace {

// How far beyond `until` Expire() looks for the next key. Overwritten keys leave tombstones in the
// index, and one call must not walk over all of them.
constexpr int64_t kExpiryLookaheadSeconds = 60;

int64_t SecondOfEntry(std::string_view entry) {
  return static_cast<int64_t>(base::ReadBigEndian64(entry.substr(1)));
}

}  // namespace

void RocksWriter::Schedule(std::string_view key, int64_t from_second, int64_t to_second) {
  if (from_second == to_second) return;
  ExpiryState& state = next_.expiry;
  if (from_second != 0) {
    SetMeta(EncodeExpiryPrefix(from_second).append(key), Version::Kind::kDeletion, {});
    --state.keys;
  }
  if (to_second == 0) return;
  std::string entry = EncodeExpiryPrefix(to_second).append(key);
  SetMeta(entry, Version::Kind::kFirstValue, {});
  const bool only = ++state.keys == 1;
  state.first = only ? to_second : std::min(state.first, to_second);
  if (only || entry < expiry_cursor_) expiry_cursor_ = std::move(entry);
}

absl::StatusOr<int64_t> RocksWriter::Expire(int64_t until, size_t max_keys, size_t max_bytes) {
  CHECK(open_);
  ExpiryState& state = next_.expiry;
  if (!state.MayBeDue(until)) return 0;

  std::vector<std::string> due;
  size_t key_bytes = 0;
  std::string next = EncodeExpiryPrefix(until + kExpiryLookaheadSeconds);
  const auto collect = [&](std::string_view entry, std::string_view /*value*/) {
    if (SecondOfEntry(entry) > until || due.size() == max_keys || key_bytes >= max_bytes) {
      next = entry;
      return false;
    }
    due.emplace_back(entry);
    key_bytes += entry.size();
    return true;
  };
  const absl::Status scanned =
      reader_.ScanMeta(std::string_view(&kExpiryPrefix, 1), expiry_cursor_, collect, next);
  if (!scanned.ok()) return scanned;

  // As in Prefetch: reading the records together is much cheaper, and fills the record cache.
  std::vector<std::string_view> keys(due.begin(), due.end());
  for (std::string_view& key : keys) key.remove_prefix(kExpiryPrefixBytes);
  size_t read_bytes = 0;
  const auto within_budget = [&](size_t, const FoundRecord* found) {
    read_bytes += found != nullptr ? found->bytes.size() : 0;
    return read_bytes < max_bytes;
  };
  reader_.FindMany(keys, within_budget).IgnoreError();

  int64_t deleted = 0;
  size_t bytes = 0;
  for (const std::string& entry : due) {
    if (bytes >= max_bytes) {
      next = entry;
      break;
    }
    const HashedKey key(std::string_view(entry).substr(kExpiryPrefixBytes));
    const absl::StatusOr<bool> found = reader_.FindNewest(key, &previous_);
    if (!found.ok()) return found.status();
    const Record& record = previous_.record;
    if (!*found || !record.live || record.expires != SecondOfEntry(entry)) {
      return DamagedData("", "the index of expiring keys does not match the keys");
    }
    // Do not use the encoded size, which may differ between members.
    bytes += key.key.size() + record.metadata.size() + record.value.size();
    Delete(key, record, previous_.bytes);
    ++deleted;
  }
  state.first = SecondOfEntry(next);
  expiry_cursor_ = std::move(next);
  return deleted;
}

}  // namespace holdfast::storage::mvcc
