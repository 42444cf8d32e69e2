// The operations on marks (Changes M1) that a member adds to a transaction.
//
// Threads: any.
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

void AddPut(std::string_view key, std::string_view value, etcdserverpb::TxnRequest* txn);
void AddDelete(std::string_view key, etcdserverpb::TxnRequest* txn);
// `mod_revision` 0: there is no such key.
void RequireUnchanged(std::string_view key, int64_t mod_revision, etcdserverpb::TxnRequest* txn);
// The same, of whatever the key holds. Errors: the disk's.
absl::Status RequireAsInView(const storage::MvccStore::View& view, std::string_view key,
                             etcdserverpb::TxnRequest* txn);

// Puts it under `key`, and deletes the oldest ones that are beyond kAcceptancesMax then. Errors:
// the disk's.
absl::Status AddAcceptance(const storage::MvccStore::View& view, const std::string& key,
                           const v1::Acceptance& acceptance, etcdserverpb::TxnRequest* txn);

}  // namespace holdfast::server
