// Enforces the schemas on the path of one write, before anything is written (Schemas J2, J3). It is
// part of the state machine, so it never looks at a value: it uses what the member that took the
// write has found (server/request/schema_checker.h).
#pragma once

#include <cstdint>
#include <map>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "holdfast/command.pb.h"
#include "server/apply/schema_rules.h"

namespace holdfast::server {

// The result of a write that was checked against other schemas than the current ones. It has no
// effect, and no write session stores it. The member that took the write checks it again.
absl::Status ErrOutdatedSchemaCheck();
inline bool IsOutdatedSchemaCheck(const absl::Status& status) {
  return status.code() == absl::StatusCode::kAborted && status == ErrOutdatedSchemaCheck();
}

// Returns false for a command that passes whatever it writes, such as an undo.
bool IsSubjectToSchemas(const command::v1::Command& command);
// Visits the puts of all branches, in the order in which SchemaCheck.Misfit counts them. A put that
// keeps its key's value is left out.
void ForEachNewValue(const command::v1::Command& command,
                     absl::FunctionRef<void(const etcdserverpb::PutRequest&)> visit);

class SchemaCheck {
 public:
  // The arguments must outlive this object.
  SchemaCheck(const command::v1::Command& command, const SchemaRules& schemas,
              const storage::MvccStore::Writer& writer);

  // Call these for the operations on the path. An error rejects the write, unless it is also
  // disk_status(). `put` must be a part of the command.
  absl::Status CheckPut(const etcdserverpb::PutRequest& put) const;
  absl::Status CheckDeletion(const storage::KeySpan& keys);

  const absl::Status& disk_status() const { return disk_status_; }

 private:
  using Misfit = command::v1::SchemaCheck::Misfit;

  const SchemaRules& schemas_;
  const storage::MvccStore::Writer& writer_;
  const int64_t checked_revision_;
  std::map<const etcdserverpb::PutRequest*, const Misfit*> misfits_;
  absl::Status disk_status_;
};

}  // namespace holdfast::server
