#include "server/kv/write_memory.h"

#include <fmt/format.h>

#include <algorithm>

#include "server/apply/deletion_memory.h"
#include "server/apply/kv_codec.h"

namespace holdfast::server {

size_t WriteMemory::BytesOf(storage::RangeOptions range) const {
  const auto too_many = static_cast<int64_t>(bytes_max_ / kDeletedRecordBytes) + 1;
  if (range.limit <= 0 || range.limit > too_many) range.limit = too_many;
  range.max_bytes = bytes_max_ / kDeletedValueCopies;
  storage::RangeResult result;
  // The write itself will run into any other error again.
  if (absl::IsResourceExhausted(store_.NewView()->Range(range, &result))) return bytes_max_ + 1;
  size_t bytes = 0;
  for (const storage::KeyValue& kv : result.kvs)
    bytes += DeletionMemory(kv.key.size(), kv.value.size() + kv.metadata.size());
  return bytes;
}

size_t WriteMemory::BytesOf(const etcdserverpb::DeleteRangeRequest& deletion) const {
  return BytesOf(storage::RangeOptions{
      .key = deletion.key(), .range_end = deletion.range_end(), .keys_only = !deletion.prev_kv()});
}

// NOLINTNEXTLINE(misc-no-recursion): CheckTxn has limited the depth.
size_t WriteMemory::BytesOf(const etcdserverpb::TxnRequest& txn) const {
  size_t peak = 0;
  for (const etcdserverpb::Compare& compare : txn.compare()) {
    peak = std::max(peak, BytesOf(storage::RangeOptions{
                              .key = compare.key(),
                              .range_end = compare.range_end(),
                              .keys_only = compare.target() != etcdserverpb::Compare::VALUE}));
  }
  for (const auto* branch : {&txn.success(), &txn.failure()}) {
    size_t bytes = 0;
    for (const etcdserverpb::RequestOp& op : *branch) {
      if (op.has_request_range()) bytes += BytesOf(ToRangeOptions(op.request_range(), bytes_max_));
      if (op.has_request_delete_range()) bytes += BytesOf(op.request_delete_range());
      if (op.has_request_txn()) bytes += BytesOf(op.request_txn());
      if (bytes > bytes_max_) return bytes;
    }
    peak = std::max(peak, bytes);
  }
  return peak;
}

absl::Status WriteMemory::Check(const etcdserverpb::DeleteRangeRequest& deletion) const {
  return CheckBytes(BytesOf(deletion));
}

absl::Status WriteMemory::Check(const etcdserverpb::TxnRequest& txn) const {
  return CheckBytes(BytesOf(txn));
}

absl::Status WriteMemory::CheckBytes(size_t bytes) const {
  if (bytes <= bytes_max_) return absl::OkStatus();
  return absl::ResourceExhaustedError(fmt::format(
      "holdfast: this write needs more than the {} MiB that the member's memory limit leaves for "
      "it; nothing was changed: delete or read in smaller ranges, and without prev_kv",
      bytes_max_ >> 20));
}

}  // namespace holdfast::server
