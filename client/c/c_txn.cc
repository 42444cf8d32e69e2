// Implements the transactions of the C API.
#include <string>
#include <utility>
#include <vector>

#include "client/c/c_bridge.h"

namespace holdfast::c_bridge {
namespace {

// The maximum number of keys that the library reads in one page.
constexpr int64_t kKeysOfTxnScanMax = 10'000;

template <class Subject, class Value>
Compare CompareWithRelation(const Subject& subject, int32_t relation, const Value& value) {
  if (relation == HF_EQUAL) return subject.Equal(value);
  if (relation == HF_NOT_EQUAL) return subject.NotEqual(value);
  return relation == HF_GREATER ? subject.Greater(value) : subject.Less(value);
}

absl::Status AddCompares(const hf_txn& given, Txn* txn) {
  for (size_t i = 0; i < given.compares_size; ++i) {
    const hf_compare& one = given.compares[i];
    if (one.target < HF_VALUE || one.target > HF_LEASE || one.relation < HF_EQUAL ||
        one.relation > HF_LESS) {
      return absl::InvalidArgumentError("an hf_compare has an invalid target or relation");
    }
    const std::string_view key = View(one.key);
    const Compare::Number number = one.target == HF_VERSION           ? Compare::Version(key)
                                   : one.target == HF_CREATE_REVISION ? Compare::CreateRevision(key)
                                   : one.target == HF_MOD_REVISION    ? Compare::ModRevision(key)
                                                                      : Compare::Lease(key);
    txn->If({one.target == HF_VALUE
                 ? CompareWithRelation(Compare::Value(key), one.relation, View(one.value))
                 : CompareWithRelation(number, one.relation, one.number)});
  }
  return absl::OkStatus();
}

absl::StatusOr<std::vector<Op>> OperationsOf(const hf_op* given, size_t size) {
  std::vector<Op> ops;
  for (size_t i = 0; i < size; ++i) {
    const hf_op& one = given[i];
    const std::string_view key = View(one.key);
    RangeQuery all = RangeQuery::Prefix(key);
    all.limit = kKeysOfTxnScanMax;
    switch (one.kind) {
      case HF_OP_PUT:
        ops.push_back(
            Op::Put(key, View(one.value))
                .With({FromMs(one.ttl_ms), one.expires, std::string(View(one.metadata))}));
        break;
      case HF_OP_DELETE:
        ops.push_back(Op::Delete(key));
        break;
      case HF_OP_DELETE_PREFIX:
        ops.push_back(Op::DeletePrefix(key));
        break;
      case HF_OP_GET:
        ops.push_back(Op::Get(key));
        break;
      case HF_OP_SCAN:
        ops.push_back(Op::Range(std::move(all)));
        break;
      default:
        return absl::InvalidArgumentError("hf_op.kind is not a valid hf_op_kind");
    }
  }
  return ops;
}

absl::StatusOr<TxnResult> CommitFromC(Client& client, const hf_txn& given) {
  Txn txn;
  auto then_ops = OperationsOf(given.then_ops, given.then_size);
  auto else_ops = OperationsOf(given.else_ops, given.else_size);
  absl::Status status = AddCompares(given, &txn);
  status.Update(then_ops.status());
  status.Update(else_ops.status());
  if (!status.ok()) return status;
  WriteOptions options = WriteOptionsOf(given.deadline_ms);
  if (given.why != nullptr) options.why = given.why;
  return client.Commit(txn.Then(*std::move(then_ops)).Else(*std::move(else_ops)), options);
}

}  // namespace
}  // namespace holdfast::c_bridge

extern "C" hf_code hf_commit(hf_client* client, const hf_txn* txn, hf_write_result* result,
                             hf_op_result* op_results, uint64_t* rollout, hf_error** error) {
  auto done = holdfast::c_bridge::CommitFromC(*client->client, *txn);
  if (!done.ok()) return holdfast::c_bridge::Fail(done.status(), error);
  const size_t size = done->succeeded ? txn->then_size : txn->else_size;
  done->results.resize(size);
  int64_t deleted = 0;
  for (size_t i = 0; i < size; ++i) {
    holdfast::OpResult& one = done->results[i];
    deleted += one.deleted;
    if (op_results == nullptr) continue;
    op_results[i] = {.read = new hf_read{std::move(one.range.entries), done->fresh},
                     .deleted = one.deleted,
                     .count = one.range.count};
  }
  holdfast::c_bridge::FillWriteResult(*done, deleted, done->succeeded, result);
  if (rollout != nullptr) *rollout = done->rollout;
  return HF_OK;
}
