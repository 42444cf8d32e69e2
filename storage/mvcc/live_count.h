// The exact number and size of the keys that exist (Store K6). The writer updates the count, and
// each fold (a write of recent commits to RocksDB) stores it in the column family `meta`:
//
//   kLiveCountKey -> revision, keys, bytes (8 bytes each, big endian)
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "storage/mvcc/mvcc_codec.h"

namespace holdfast::storage::mvcc {

class Database;

inline constexpr std::string_view kLiveCountKey{"\0live", 5};

struct LiveCount {
  // What a key counts in addition to its bytes, for its revisions and its place in a table.
  static constexpr uint64_t kKeyOverheadBytes = 32;

  uint64_t keys = 0;
  uint64_t bytes = 0;  // Of their keys, values and metadata.

  void Add(std::string_view key, const Record& record) {
    ++keys;
    bytes += key.size() + record.value.size() + record.metadata.size();
  }
  void Remove(std::string_view key, const Record& record) {
    --keys;
    bytes -= key.size() + record.value.size() + record.metadata.size();
  }
  uint64_t BytesWithOverhead() const { return bytes + keys * kKeyOverheadBytes; }
  std::string Encode(int64_t revision) const;
};

// Returns the stored count if it is that of `revision`, the store's newest. Otherwise a restore or
// an earlier release has written the store, and this reads all its records.
absl::StatusOr<LiveCount> LoadLiveCount(const Database& database, int64_t revision);

}  // namespace holdfast::storage::mvcc
