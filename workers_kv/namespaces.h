// Finding, creating and deleting namespaces. They are ordinary keys (layout.h), so backups,
// permissions and mirrors cover them.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "workers_kv/layout.h"
#include "workers_kv/store.h"
#include "workers_kv/task.h"

namespace holdfast::workers_kv {

// `name` is an id or a title. The result may be a second old, or older if the store does not
// respond. That is safe, because every write uses TransactionIn.
Task<absl::StatusOr<Namespace>> FindNamespace(Store& store, const std::string& name);
// The same without the cache.
Task<absl::StatusOr<Namespace>> ReadNamespace(Store& store, const std::string& name,
                                              ReadLevel level, absl::Duration timeout);
// A transaction that fails unless the request's name still means this namespace.
etcdserverpb::TxnRequest TransactionIn(const Namespace& space);
// For a write whose TransactionIn has failed. Returns the error to respond with.
absl::Status ForgetNamespace(Store& store, const Namespace& space);

// In the order of their ids.
Task<absl::StatusOr<std::vector<Namespace>>> ListNamespaces(Store& store);
// With an empty `prefix`, the namespace gets one of its own.
Task<absl::StatusOr<Namespace>> CreateNamespace(Store& store, const std::string& title,
                                                const std::string& prefix);
Task<absl::StatusOr<Namespace>> RenameNamespace(Store& store, const Namespace& space,
                                                const std::string& title);
// Deletes the keys in steps and the namespace last, so an interrupted call can be repeated.
Task<absl::Status> DeleteNamespace(Store& store, const Namespace& space);

}  // namespace holdfast::workers_kv
