// A real store, the real apply, and the real plans between them: a member without Raft and gRPC.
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
#include "tests/server/kv/kv_test_util.h"

namespace holdfast::server::testing {

// Value and lease by key, without marks.
using Contents = std::map<std::string, std::pair<std::string, int64_t>>;

class ChangeWorld {
 public:
  static constexpr uint64_t kIncarnation = 77;
  static constexpr int64_t kBeginMs = 1'000'000'000'000;
  // The clock moves by a second with each command.
  static constexpr int64_t kStepMs = 1000;

  ChangeWorld();

  // In the name of `user`, and with a note unless it is of an old release.
  ApplyResult Apply(command::v1::Command command, command::v1::Note note = {});
  // Of the text of a Command. Returns the revision. REQUIRES: it is not refused.
  int64_t Run(const std::string& text);
  int64_t Put(const std::string& key, const std::string& value, int64_t lease = 0);
  int64_t Delete(const std::string& key);
  // Users: root, and `a` and `b`, who may read and write below their names. Then auth is on.
  void EnableAuth(uint32_t level);
  void RunAuth(const std::string& change);

  absl::StatusOr<ChangePlan> Plan(const v1::RestoreRequest& request, v1::RestoreResponse* response);
  // False: its compares failed.
  absl::StatusOr<bool> Write(const ChangePlan& plan);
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

  SearchLimits limits;
  std::string user;  // empty: nobody
  bool old_release = false;
  int64_t now_ms = kBeginMs;
  AlarmSet alarms;

 private:
  Caller caller() const;
  Rights rights() const;
  PlanTerms TermsOf(const Rights& rights) const;

  TempDir dir_;
  std::unique_ptr<storage::MvccStore> store_;
  std::unique_ptr<storage::MvccStore::Writer> writer_;
  AuthTables tables_;
  RuleTable rules_;
  Index index_;
};

}  // namespace holdfast::server::testing
