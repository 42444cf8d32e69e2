// Writing and deleting the keys of a namespace. Each key changes in one transaction, together with
// the removal of its old parts, so a reader sees the old value or the new one.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "workers_kv/input.h"
#include "workers_kv/layout.h"
#include "workers_kv/store.h"
#include "workers_kv/task.h"

namespace holdfast::workers_kv {

// The keys are written in order and in batches, until a batch fails (Workers KV C6).
struct Written {
  size_t count = 0;  // So many keys, from the first, are certainly written.
  absl::Status status;
};

// Checks all pairs before it writes any. It may empty their values. REQUIRES: distinct keys.
Task<Written> Put(Store& store, const Namespace& space, std::vector<Pair>& pairs,
                  bool is_bulk = false);
Task<Written> Delete(Store& store, const Namespace& space, const std::vector<std::string>& keys);

}  // namespace holdfast::workers_kv
