// A test harness for the holdfastctl operations history, diff, rollback and accept. An acceptance
// lets an intended change pass the clients' guards, which are checks against mass deletion and
// growth. The harness has a real store, the real code that applies commands, and the real code that
// plans rollbacks, but neither Raft nor gRPC.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <utility>

#include "holdfast/changes.pb.h"
#include "server/apply/staging_records.h"
#include "server/changes/change_plan.h"
#include "server/rights/auth_tables.h"
#include "tests/scratch_dir.h"
#include "tests/server/kv/kv_test_util.h"

namespace holdfast::server::testing {

// Maps each key to its value and lease id. Marker keys, in which the server records acceptances and
// unfinished rollbacks, are left out.
using Contents = std::map<std::string, std::pair<std::string, int64_t>>;

class ChangeWorld {
 public:
  // The id of the cluster's history, which a restore from a backup would change.
  static constexpr uint64_t kIncarnation = 77;
  static constexpr int64_t kBeginMs = 1'000'000'000'000;  // The initial `now_ms`, in Unix time.
  // Each command advances the clock (`now_ms`) by one second.
  static constexpr int64_t kStepMs = 1000;

  ChangeWorld();

  // Applies a command as `user`. It gets `metadata` and the time as its revision metadata (the
  // record of who made a change, when and why), unless `old_release` is set.
  ApplyResult Apply(command::v1::Command command, command::v1::Note metadata = {});
  // Applies a Command given in protobuf text format, and returns the store's revision. REQUIRES:
  // the command succeeds.
  int64_t Run(const std::string& text);
  // Like Run, these return the store's revision and require success.
  int64_t Put(const std::string& key, const std::string& value, int64_t lease = 0);
  int64_t Delete(const std::string& key);
  // Raises the cluster version, creates the users root, `a` and `b`, and enables auth. `a` may read
  // and write under "a/", and `b` under "b/".
  void EnableAuth(uint32_t cluster_version);
  // Applies an auth.v1.Change, given in protobuf text format, as root.
  void RunAuth(const std::string& change);

  // Plans a rollback (of a prefix to an earlier revision) or an undo (of one revision) without
  // applying it. `response` receives the answer for the caller, as far as it is known before the
  // write. The plan's transaction has no operations if there is nothing to write.
  absl::StatusOr<ChangePlan> Plan(const v1::RestoreRequest& request, v1::RestoreResponse* response);
  // Applies the plan's transaction. Returns false if its compares failed.
  absl::StatusOr<bool> Write(const ChangePlan& plan);
  // These do the work of the RPCs with the same names. Restore plans and writes a rollback or an
  // undo, and also takes its request in text format. Abandon discards an unfinished batched
  // rollback.
  absl::StatusOr<v1::RestoreResponse> Restore(const v1::RestoreRequest& request);
  absl::StatusOr<v1::RestoreResponse> Restore(const std::string& request);
  absl::Status Accept(const std::string& prefix);
  absl::Status Abandon(const std::string& prefix);
  absl::StatusOr<v1::HistoryResponse> History(const v1::HistoryRequest& request) const;
  absl::StatusOr<v1::DiffResponse> Diff(const v1::DiffRequest& request) const;

  Contents contents() const;
  int64_t revision() const { return store_->applied().revision; }
  storage::MvccStore& store() const { return *store_; }
  std::unique_ptr<storage::MvccStore::View> view() const { return store_->NewView(); }

  SearchLimits limits;  // For the searches of the history in Plan, History and Diff.
  std::string user;     // The user that commands run as. Empty for an anonymous caller.
  // If set, commands carry no revision metadata, like those of an older release.
  bool old_release = false;
  int64_t now_ms = kBeginMs;
  CredentialPrefixes credentials;  // What clients mirror as credentials.
  AlarmSet alarms;                 // The cluster's active alarms, which applied commands see.

 private:
  Caller caller() const;
  CallerPermissions permissions() const;
  PlanContext PlanContextOf(const CallerPermissions& caller_permissions) const;

  ScratchDir dir_;
  std::unique_ptr<storage::MvccStore> store_;
  std::unique_ptr<storage::MvccStore::Writer> writer_;
  AuthTables tables_;
  RuleTable rules_;
  Index index_;
};

}  // namespace holdfast::server::testing
