#include "tests/server/changes/change_world.h"

#include "server/apply/marker_keys.h"
#include "server/changes/differences.h"
#include "server/changes/history_list.h"
#include "server/request/admission.h"

namespace holdfast::server::testing {

using command::v1::Command;

ChangeWorld::ChangeWorld() : store_(OpenStore(dir_ / "db")), writer_(store_->NewWriter()) {}

Caller ChangeWorld::caller() const {
  const UserRecord* const record = tables_.FindUser(user);
  return record == nullptr ? Caller() : Caller{Caller::Kind::kUser, record->id(), 0};
}

CallerPermissions ChangeWorld::permissions() const {
  return {std::make_shared<AuthTables>(tables_), caller()};
}

PlanContext ChangeWorld::PlanContextOf(const CallerPermissions& caller_permissions) const {
  return {&caller_permissions,
          kIncarnation,
          absl::FromUnixMillis(now_ms),
          {},
          [this](const std::string&) { return credentials; }};
}

ApplyResult ChangeWorld::Apply(Command command, command::v1::Note metadata) {
  now_ms += kStepMs;
  metadata.set_at_ms(now_ms);
  if (!old_release) command.set_note(metadata.SerializeAsString());
  Sign(caller(), &command);
  index_ = index_ + 1;
  ApplyEffects effects;
  auto result = ApplyCommand(command, /*want_answer=*/true,
                             {.index = index_,
                              .term = Term(1),
                              .alarms = &alarms,
                              .effects = &effects,
                              .auth = &tables_,
                              .rules = &rules_},
                             *writer_);
  CHECK_MSG(result.ok(), result.status().ToString());
  CHECK_OK(writer_->Commit(index_, Term(1)));
  return *std::move(result);
}

int64_t ChangeWorld::Run(const std::string& text) {
  CHECK_OK(Apply(Parse<Command>(text)).status);
  return revision();
}

int64_t ChangeWorld::Put(const std::string& key, const std::string& value, int64_t lease) {
  Command command;
  command.mutable_put()->set_key(key);
  command.mutable_put()->set_value(value);
  command.mutable_put()->set_lease(lease);
  CHECK_OK(Apply(command).status);
  return revision();
}

int64_t ChangeWorld::Delete(const std::string& key) {
  return Run(fmt::format("delete_range {{ key: '{}' }}", key));
}

void ChangeWorld::RunAuth(const std::string& change) {
  const std::string before = std::exchange(user, "root");
  Command command;
  command.set_auth(Parse<auth::v1::Change>(change).SerializeAsString());
  CHECK_OK(Apply(command).status);
  user = before;
}

void ChangeWorld::EnableAuth(uint32_t cluster_version) {
  RunAuth(fmt::format("kind: RAISE_LEVEL level: {}", cluster_version));
  for (const char* name : {"root", "a", "b"}) {
    RunAuth(fmt::format("kind: ADD_USER user: '{}' no_password: true", name));
    RunAuth(fmt::format("kind: ADD_ROLE role: '{}'", name));
    RunAuth(fmt::format("kind: GRANT_ROLE user: '{0}' role: '{0}'", name));
    RunAuth(fmt::format(
        "kind: GRANT_PERMISSION role: '{0}' permission {{ key: '{0}/' range_end: '{0}0' read: true "
        "write: true }}",
        name));
  }
  RunAuth("kind: ENABLE token_key: 'key'");
}

absl::StatusOr<ChangePlan> ChangeWorld::Plan(const v1::RestoreRequest& request,
                                             v1::RestoreResponse* response) {
  const auto seen = view();
  HistorySearch search(seen.get(), nullptr, limits);
  return PlanRestore(&search, PlanContextOf(permissions()), request, response);
}

absl::StatusOr<bool> ChangeWorld::Write(const ChangePlan& plan) {
  Command command;
  *command.mutable_txn() = plan.txn;
  command.set_with_marks(true);
  const ApplyResult result = Apply(command, plan.note);
  if (!result.status.ok()) return result.status;
  return dynamic_cast<const etcdserverpb::TxnResponse&>(*result.response).succeeded();
}

absl::StatusOr<v1::RestoreResponse> ChangeWorld::Restore(const v1::RestoreRequest& request) {
  v1::RestoreResponse response;
  const auto plan = Plan(request, &response);
  if (!plan.ok()) return plan.status();
  if (plan->txn.success().empty()) return response;
  const absl::StatusOr<bool> written = Write(*plan);
  if (!written.ok()) return written.status();
  CHECK(*written);
  FinishRestore(revision(), &response);
  return response;
}

absl::StatusOr<v1::RestoreResponse> ChangeWorld::Restore(const std::string& request) {
  return Restore(Parse<v1::RestoreRequest>(request));
}

absl::Status ChangeWorld::Accept(const std::string& prefix) {
  v1::AcceptRequest request;
  request.set_prefix(prefix);
  const auto seen = view();
  HistorySearch search(seen.get());
  v1::AcceptResponse response;
  const auto plan = PlanAccept(&search, PlanContextOf(permissions()), request, &response);
  return plan.ok() ? Write(*plan).status() : plan.status();
}

absl::Status ChangeWorld::Abandon(const std::string& prefix) {
  v1::AbandonRequest request;
  request.set_prefix(prefix);
  const auto plan = PlanAbandon(HistorySearch(view().get()), PlanContextOf(permissions()), request);
  return plan.ok() ? Write(*plan).status() : plan.status();
}

absl::StatusOr<v1::HistoryResponse> ChangeWorld::History(const v1::HistoryRequest& request) const {
  const auto seen = view();
  HistorySearch search(seen.get(), nullptr, limits);
  v1::HistoryResponse response;
  if (absl::Status status = ListHistory(&search, request, &response); !status.ok()) return status;
  return response;
}

absl::StatusOr<v1::DiffResponse> ChangeWorld::Diff(const v1::DiffRequest& request) const {
  const auto seen = view();
  HistorySearch search(seen.get(), nullptr, limits);
  v1::DiffResponse response;
  const absl::Status status =
      ListDifferences(&search, request, absl::FromUnixMillis(now_ms), &response);
  if (!status.ok()) return status;
  return response;
}

Contents ChangeWorld::contents() const {
  Contents all;
  CHECK_OK(view()->ScanRecords("", [&all](const storage::KeyValueView& kv) {
    if (!IsMarkerKey(kv.key)) all[std::string(kv.key)] = {std::string(kv.value), kv.lease};
    return true;
  }));
  return all;
}

}  // namespace holdfast::server::testing
