// Writes and deletes the keys of a Workers KV namespace. Each key changes in one transaction, which
// also removes the parts of a previous large value (which is stored under several etcd keys), so a
// reader sees either the old value or the new one. `store` makes the etcd calls for the current
// request.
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

// The result of writing several keys. They are written in order and in batches, until a batch fails
// (Workers KV C6).
struct WriteResult {
  size_t count = 0;     // The first `count` keys have certainly been written.
  absl::Status status;  // An HTTP error of errors.h. After a 504, more may have been written.
};

// Validates the value size and the expiry of all pairs before it writes any. An absolute expiry
// must be at least kTtlSecondsMin ahead, less a little slack. With `is_bulk`, which is for the REST
// API's bulk write, it may be up to kImportDelaySecondsMax in the past. It may move the values out
// of `pairs`. A bad expiry is a 400. A value above kValueBytesMax is a 413, and so is one above
// kPartBytes unless space.owns_prefix(). The limits are in limits.h.
// REQUIRES: the keys are distinct.
Task<WriteResult> Put(Store& store, const Namespace& space, std::vector<Pair>& pairs,
                      bool is_bulk = false);
// A key that does not exist counts as deleted.
Task<WriteResult> Delete(Store& store, const Namespace& space,
                         const std::vector<std::string>& keys);

}  // namespace holdfast::workers_kv
