// Helpers with which a member builds its own transactions, such as those that write the marker keys
// in which it records unfinished rollbacks and operators' approvals of changes, called acceptances
// (marker_keys.h, Changes M1). An approval lets a change pass clients' checks against mass
// deletions and sudden growth.
//
// All functions are thread-safe.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "etcd/rpc.pb.h"
#include "holdfast/changes.pb.h"
#include "holdfast/client.pb.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// These two append an operation to the transaction's success branch.
void AddPut(std::string_view key, std::string_view value, etcdserverpb::TxnRequest* txn);
void AddDelete(std::string_view key, etcdserverpb::TxnRequest* txn);
// Adds a compare that holds while `key` has `mod_revision`. With 0, the key must be absent.
void RequireUnchanged(std::string_view key, int64_t mod_revision, etcdserverpb::TxnRequest* txn);
// Adds a compare that holds while `key` is as it is in `view`. Returns an error if the disk read
// fails.
absl::Status RequireAsInView(const storage::MvccStore::View& view, std::string_view key,
                             etcdserverpb::TxnRequest* txn);

// Adds a put of `approval` under `key`, and deletes the oldest acceptances if there would be more
// than kApprovalMarkersMax (256). Build `key` with AcceptedKey or AcceptedOnlyKey (marker_keys.h).
// It adds no compare. Returns an error if the disk read fails.
absl::Status AddApproval(const storage::MvccStore::View& view, const std::string& key,
                         const v1::Acceptance& approval, etcdserverpb::TxnRequest* txn);

}  // namespace holdfast::server
