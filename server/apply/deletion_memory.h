// Estimates the memory that a member needs to apply the deletion of one record.
#pragma once

#include <cstddef>

namespace holdfast::server {

inline constexpr size_t kDeletedRecordBytes = 400;
// A deleted key is in the write buffer, and twice each in RocksDB's batch and memtables.
inline constexpr size_t kDeletedKeyCopies = 5;
inline constexpr size_t kDeletedValueCopies = 3;

// `value_bytes` is 0 unless the value is returned.
constexpr size_t DeletionMemory(size_t key_bytes, size_t value_bytes) {
  return kDeletedRecordBytes + kDeletedKeyCopies * key_bytes + kDeletedValueCopies * value_bytes;
}

}  // namespace holdfast::server
