// Finds, creates, renames and deletes Workers KV namespaces. They are stored as ordinary keys
// (layout.h), so backups, permissions and mirrors (local copies of a prefix) cover them. In every
// function, `store` makes the etcd calls for the current request, and errors are the HTTP errors of
// errors.h. The limits named below are in limits.h.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "workers_kv/layout.h"
#include "workers_kv/store.h"
#include "workers_kv/task.h"

namespace holdfast::workers_kv {

// Looks up a namespace by its id or title, through a cache. The result may be a second old, or
// older if the cluster does not respond. That is safe, because every write uses TransactionIn.
// Returns NoSuchNamespace, a 404, if there is none.
Task<absl::StatusOr<Namespace>> FindNamespace(Store& store, const std::string& name);
// Like FindNamespace, but bypasses the cache. `consistency` says how stale the record may be, and
// `timeout` applies to each etcd call. A malformed record is a 500.
Task<absl::StatusOr<Namespace>> ReadNamespace(Store& store, const std::string& name,
                                              ReadConsistency consistency, absl::Duration timeout);
// Returns a transaction, without operations yet, that fails unless the id or title by which `space`
// was found still refers to it.
etcdserverpb::TxnRequest TransactionIn(const Namespace& space);
// Drops the namespace from the cache after the compare of TransactionIn has failed. Returns the
// error to respond with.
absl::Status ForgetNamespace(Store& store, const Namespace& space);

// Returns all namespaces, sorted by id. Malformed records are skipped.
Task<absl::StatusOr<std::vector<Namespace>>> ListNamespaces(Store& store);
// Creates a namespace with a random id, whose keys are those under the etcd prefix `prefix`. With
// an empty `prefix`, the namespace gets one of its own. Returns a 400 if the title is invalid or
// taken, if the prefix is too long or overlaps "/kv/" (kRootPrefix), or if there are kNamespacesMax
// already.
Task<absl::StatusOr<Namespace>> CreateNamespace(Store& store, const std::string& title,
                                                const std::string& prefix);
// Returns the namespace with its new title. A valid title has 1 to kTitleBytesMax bytes. Returns a
// 400 if the title is invalid or taken, and a 409 if the namespace was renamed or deleted
// meanwhile.
Task<absl::StatusOr<Namespace>> RenameNamespace(Store& store, const Namespace& space,
                                                const std::string& title);
// Deletes the keys in batches and the namespace last, so an interrupted call can be repeated. If
// the namespace was created with a `prefix`, its keys remain.
Task<absl::Status> DeleteNamespace(Store& store, const Namespace& space);

}  // namespace holdfast::workers_kv
