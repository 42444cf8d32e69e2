// Finds, creates, renames and deletes Workers KV namespaces. They are stored as ordinary keys
// (layout.h), so backups, permissions and mirrors cover them.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "workers_kv/layout.h"
#include "workers_kv/store.h"
#include "workers_kv/task.h"

namespace holdfast::workers_kv {

// Looks up a namespace by its id or title, through a cache. The result may be a second old, or
// older if the store does not respond. That is safe, because every write uses TransactionIn.
Task<absl::StatusOr<Namespace>> FindNamespace(Store& store, const std::string& name);
// Like FindNamespace, but bypasses the cache.
Task<absl::StatusOr<Namespace>> ReadNamespace(Store& store, const std::string& name,
                                              ReadConsistency consistency, absl::Duration timeout);
// Returns a transaction that fails unless the name in the request still refers to this namespace.
etcdserverpb::TxnRequest TransactionIn(const Namespace& space);
// Drops the namespace from the cache after the compare of TransactionIn has failed. Returns the
// error to respond with.
absl::Status ForgetNamespace(Store& store, const Namespace& space);

// Returns all namespaces, sorted by id.
Task<absl::StatusOr<std::vector<Namespace>>> ListNamespaces(Store& store);
// With an empty `prefix`, the namespace gets one of its own.
Task<absl::StatusOr<Namespace>> CreateNamespace(Store& store, const std::string& title,
                                                const std::string& prefix);
Task<absl::StatusOr<Namespace>> RenameNamespace(Store& store, const Namespace& space,
                                                const std::string& title);
// Deletes the keys in batches and the namespace last, so an interrupted call can be repeated.
Task<absl::Status> DeleteNamespace(Store& store, const Namespace& space);

}  // namespace holdfast::workers_kv
