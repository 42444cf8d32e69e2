#include "storage/mvcc/live_count.h"

#include <utility>

#include "base/strings.h"
#include "storage/mvcc/mvcc_database.h"

namespace holdfast::storage::mvcc {

std::string LiveCount::Encode(int64_t revision) const {
  std::string out;
  for (const uint64_t number : {static_cast<uint64_t>(revision), keys, bytes})
    base::AppendBigEndian64(out, number);
  return out;
}

absl::StatusOr<LiveCount> LoadLiveCount(const Database& database, int64_t revision) {
  rocksdb::ReadOptions options;
  options.fill_cache = false;
  std::string stored;
  const auto number = [&stored](size_t index) {
    return base::ReadBigEndian64(std::string_view(stored).substr(index * sizeof(uint64_t)));
  };
  if (database.db()->Get(options, database.meta(), kLiveCountKey, &stored).ok() &&
      stored.size() == 3 * sizeof(uint64_t) && std::cmp_equal(number(0), revision)) {
    return LiveCount{.keys = number(1), .bytes = number(2)};
  }
  LiveCount count;
  const auto records = database.NewIterator(ColumnFamily::kCurrent, options);
  for (records->SeekToFirst(); records->Valid(); records->Next()) {
    Record record;
    if (!DecodeRecord(records->value().ToStringView(), &record))
      return DamagedData("", "a record cannot be decoded");
    if (record.live) count.Add(records->key().ToStringView(), record);
  }
  if (!records->status().ok()) return ToStatus(records->status(), "cannot count the live data");
  return count;
}

}  // namespace holdfast::storage::mvcc
