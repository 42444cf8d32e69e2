// Counts the live keys of a span as of a revision (Store K1, K2).
#pragma once

#include <cstdint>

#include "absl/status/statusor.h"
#include "storage/key_span.h"
#include "storage/mvcc/mvcc_reader.h"

namespace holdfast::storage::mvcc {

// With the index of keys, it reads a value only if its key was created or deleted after `revision`.
// REQUIRES: the span is not a single key, and the reader can read that revision.
absl::StatusOr<int64_t> CountKeys(const RecordReader& reader, const KeySpan& span,
                                  int64_t revision);

}  // namespace holdfast::storage::mvcc
