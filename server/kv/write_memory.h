// Estimates the memory that applying a write takes. Every member has to apply a committed entry,
// also after a restart, so a write that would exceed the memory limit must not be proposed.
#pragma once

#include <cstddef>

#include "absl/status/status.h"
#include "etcd/rpc.pb.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

class WriteMemory {
 public:
  // `store` must outlive this object. The estimate itself takes up to about half of `bytes_max`.
  WriteMemory(const storage::MvccStore* store, size_t bytes_max)
      : store_(*store), bytes_max_(bytes_max) {}

  // These return ResourceExhausted, with advice, if the write needs more than `bytes_max`.
  absl::Status Check(const etcdserverpb::DeleteRangeRequest& deletion) const;
  absl::Status Check(const etcdserverpb::TxnRequest& txn) const;

 private:
  size_t BytesOf(storage::RangeOptions range) const;
  size_t BytesOf(const etcdserverpb::DeleteRangeRequest& deletion) const;
  size_t BytesOf(const etcdserverpb::TxnRequest& txn) const;
  absl::Status CheckBytes(size_t bytes) const;

  const storage::MvccStore& store_;
  const size_t bytes_max_;
};

}  // namespace holdfast::server
