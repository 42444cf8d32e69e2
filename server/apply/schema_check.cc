#include "server/apply/schema_check.h"

#include <algorithm>

namespace holdfast::server {
namespace {

using PutVisitor = absl::FunctionRef<void(const etcdserverpb::PutRequest&)>;

void VisitNewValues(const etcdserverpb::TxnRequest& txn, PutVisitor visit) {
  for (const auto* branch : {&txn.success(), &txn.failure()}) {
    for (const etcdserverpb::RequestOp& op : *branch) {
      if (op.has_request_put() && !op.request_put().ignore_value()) visit(op.request_put());
      if (op.has_request_txn()) VisitNewValues(op.request_txn(), visit);
    }
  }
}

}  // namespace

absl::Status ErrOutdatedSchemaCheck() {
  return absl::AbortedError("holdfast: the schemas keep changing; nothing was written: try again");
}

bool IsSubjectToSchemas(const command::v1::Command& command) {
  if (command.schema_check().changes_schemas()) return false;
  // Rollbacks, undos and reverts pass. The commit of a rollout is a step.
  if (command.with_marks()) return command.staging() == command::v1::ROLLOUT_STEP;
  return command.has_put() || command.has_txn() || command.has_delete_range();
}

void ForEachNewValue(const command::v1::Command& command, PutVisitor visit) {
  if (command.has_put() && !command.put().ignore_value()) visit(command.put());
  if (command.has_txn()) VisitNewValues(command.txn(), visit);
}

SchemaCheck::SchemaCheck(const command::v1::Command& command, const SchemaRules& schemas,
                         const storage::MvccStore::Writer& writer)
    : schemas_(schemas), writer_(writer), checked_revision_(command.schema_check().revision()) {
  const auto& misfits = command.schema_check().misfits();
  if (misfits.empty()) return;
  auto next = misfits.begin();
  uint32_t number = 0;
  ForEachNewValue(command, [&](const etcdserverpb::PutRequest& put) {
    if (next != misfits.end() && next->put() == number) misfits_.emplace(&put, &*next++);
    ++number;
  });
}

absl::Status SchemaCheck::CheckPut(const etcdserverpb::PutRequest& put) const {
  if (put.ignore_value()) return absl::OkStatus();
  const SchemaRules::Found found = schemas_.Find(put.key());
  if (found.empty()) return absl::OkStatus();
  const auto is_newer = [this](const StoredSchema* one) {
    return one->revision() > checked_revision_;
  };
  if (std::ranges::any_of(found, is_newer)) return ErrOutdatedSchemaCheck();
  const auto misfit = misfits_.find(&put);
  if (misfit == misfits_.end()) return absl::OkStatus();
  // The member has stopped at the first schema that refused the value.
  if (!schemas_.table().contains(misfit->second->schema())) return ErrOutdatedSchemaCheck();
  return ErrMisfit(put.key(), misfit->second->schema(), misfit->second->reason());
}

absl::Status SchemaCheck::CheckDeletion(const storage::KeySpan& keys) {
  for (const StoredSchema* const required : schemas_.FindRequired(keys)) {
    const auto record = writer_.Get(required->key());
    if (!record.ok()) return disk_status_ = record.status();
    if (record->has_value()) return ErrRequiredKey(required->key());
  }
  return absl::OkStatus();
}

}  // namespace holdfast::server
