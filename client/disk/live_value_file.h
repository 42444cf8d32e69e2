// Stores the last valid record of one live value, which is a key that a mirror keeps parsed. The
// cache files cannot keep that record, because they follow the cluster past a deletion, and any
// process that shares the directory replaces them (docs/internals/disk-cache.md).
//
// Any thread or process may use the file at any time. The methods block on the disk.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "client/disk/record_log.h"
#include "holdfast/entry.h"
#include "protocol/store_id.h"

namespace holdfast::internal {

class LiveValueFile {
 public:
  // Does not open the file yet. `stem` is the CacheStem (cache_directory.h) of the key's prefix.
  LiveValueFile(const std::string& dir, std::string_view stem, std::string_view key);

  // Returns nullopt if the file is missing or damaged, or if its record is from another store.
  std::optional<Entry> Read(const protocol::StoreId& store) const;
  // Replaces the record, unless the file has it already. It does not sync the file.
  absl::Status Write(const protocol::StoreId& store, const Entry& record) const;

 private:
  std::string ReadPayload() const;

  const std::string key_;
  const RecordLog file_;
};

}  // namespace holdfast::internal
