// Counts the keys that exist in a range as of a revision (Store K1, K2).
#pragma once

#include <cstdint>

#include "absl/status/statusor.h"
#include "storage/key_span.h"
#include "storage/mvcc/mvcc_reader.h"

namespace holdfast::storage::mvcc {

// If the store has its index of keys (key_index.h), which lists the keys without their values, this
// reads a value only for keys that were created or deleted after `revision`. Otherwise it reads
// every record in the range. Fails if a read fails, or if the reader's meter, which limits the work
// of a read, stops it.
// REQUIRES: `span` is not a single key, and `reader` can read that revision.
absl::StatusOr<int64_t> CountKeys(const RecordReader& reader, const KeySpan& span,
                                  int64_t revision);

}  // namespace holdfast::storage::mvcc
