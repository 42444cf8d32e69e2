#include "server/apply/apply_auth.h"

#include <memory>
#include <utility>

#include "absl/container/flat_hash_set.h"
#include "base/strings.h"
#include "server/apply/apply_session.h"
#include "server/apply/cluster_version.h"
#include "server/apply/marker_keys.h"
#include "server/apply/staging_keys.h"
#include "server/rights/auth_change.h"
#include "server/rights/auth_records.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

using command::v1::Command;

enum class Signer { kNone, kUser, kAdministrator };

// The switch has no default, so that a new kind of command does not compile until it is listed
// here.
Signer SignerNeededBy(const Command& command) {
  switch (command.op_case()) {
    case Command::kPut:
    case Command::kDeleteRange:
    case Command::kTxn:
    case Command::kLeaseGrant:
    case Command::kLeaseRevoke:
    case Command::kSessionOpen:
    case Command::kSessionClose:
      return Signer::kUser;
    case Command::kAlarm:
      if (command.alarm().action() == command::v1::Alarm::GET) return Signer::kNone;
      [[fallthrough]];
    case Command::kCompaction:
    case Command::kDowngrade:
    case Command::kRaiseRevision:
    case Command::kAuth:
      return Signer::kAdministrator;
    // No client request turns into one of these commands.
    case Command::kMemberAttributes:
    case Command::kClusterBirth:
    case Command::kLeaseExpiry:
    case Command::kLeaseCheckpoint:
    case Command::kCheck:
    case Command::kSessionTime:
    case Command::kUseSegments:
    case Command::kUseAttributes:
    case Command::kExpire:
    case Command::kCountPrefixes:
    case Command::OP_NOT_SET:
      break;
  }
  return Signer::kNone;
}

bool VisitAccessesOf(const Command& command, AccessVisitor visit) {
  if (command.has_put()) return VisitAccesses(command.put(), visit);
  if (command.has_delete_range()) return VisitAccesses(command.delete_range(), visit);
  return VisitAccesses(command.txn(), visit);  // The txn is empty for any other command.
}

}  // namespace

CallerPermissions PermissionsOfSigner(const Command& command, const AuthTables& tables) {
  auto kind = command.user_id() == 0 ? Caller::Kind::kAnonymous : Caller::Kind::kUser;
  if (command.by_member()) kind = Caller::Kind::kMember;
  std::shared_ptr<const AuthTables> unowned(std::shared_ptr<void>(), &tables);
  return {std::move(unowned), {kind, command.user_id(), command.password_id()}};
}

absl::Status CheckSigner(const Command& command, const CallerPermissions& permissions) {
  if (permissions.tables().IsRevoked({command.certificate(), command.intermediate_certificate()}))
    return ErrPermissionDenied();
  if (permissions.CheckUser().ok() || SignerNeededBy(command) == Signer::kNone)
    return absl::OkStatus();
  return command.user_id() == 0 ? ErrUserEmpty() : ErrAuthOldRevision();
}

absl::Status CheckSignerPermissions(const Command& command, const CallerPermissions& permissions,
                                    const storage::MvccStore::Writer& writer) {
  if (command.denied()) return ErrPermissionDenied();
  if (!permissions.tables().enabled()) return absl::OkStatus();
  if (SignerNeededBy(command) == Signer::kAdministrator) return permissions.CheckRoot();
  if (command.has_lease_revoke()) {
    return permissions.CheckLease(AccessMode::kWrite, command.lease_revoke().id(), writer);
  }
  absl::Status verdict;
  absl::flat_hash_set<int64_t> checked_leases;
  const bool with_markers =
      command.with_marks() &&
      VersionRules::Of(permissions.tables().state.level()).exempts_marker_keys;
  const bool of_rollout = with_markers && command.staging() != command::v1::NOT_STAGING;
  VisitAccessesOf(command, [&](const KeyAccess& access) {
    if (of_rollout && (access.mode == AccessMode::kRead || IsStagingKey(access.keys.begin)))
      return true;
    if (with_markers && access.keys.kind == storage::KeySpan::Kind::kSingle &&
        IsMarkerKey(access.keys.begin)) {
      return true;
    }
    verdict = permissions.CheckKeys(access.mode, access.keys);
    if (verdict.ok() && access.lease != 0 && checked_leases.insert(access.lease).second) {
      verdict = permissions.CheckLease(AccessMode::kWrite, access.lease, writer);
    }
    return verdict.ok();
  });
  return verdict;
}

// The stored response is checked as well as the request, because only the caller's own digest says
// that this request is the same as the original one.
bool MayReplayResponse(const Command& command, const google::protobuf::Message& response,
                       const CallerPermissions& permissions) {
  if (!permissions.tables().enabled()) return true;
  if (command.denied()) {
    return !command.has_txn() &&
           VisitReturnedRecords(response, [](const KeyAccess&) { return false; });
  }
  const auto readable = [&permissions](const KeyAccess& access) {
    return access.mode != AccessMode::kRead ||
           permissions.CheckKeys(AccessMode::kRead, access.keys).ok();
  };
  return VisitAccessesOf(command, readable) && VisitReturnedRecords(response, readable);
}

absl::StatusOr<ApplyResult> ApplyAuthChange(const std::string& encoded, const ApplyContext& context,
                                            storage::MvccStore::Writer& writer) {
  auth::v1::Change change;
  if (!change.ParseFromString(encoded) || !auth::v1::Change::Kind_IsValid(change.kind()) ||
      !IsKnownStoredVersion(change.level())) {
    return absl::DataLossError(
        "this release does not recognize the change to users or roles: run the release that wrote "
        "it");
  }
  const absl::StatusOr<uint64_t> now_ms = LoggedTimeMs(writer);
  if (!now_ms.ok()) return now_ms.status();
  const auto writes = ChangeAuth(change, *now_ms, context.auth);
  if (!writes.ok()) return ApplyResult{writes.status(), nullptr};
  for (const MetaWrite& write : *writes) {
    write.value.has_value() ? writer.PutMeta(write.key, *write.value)
                            : writer.DeleteMeta(write.key);
    context.effects->auth_changed = true;
  }
  auto header = std::make_unique<etcdserverpb::ResponseHeader>();
  header->set_revision(writer.revision());
  return ApplyResult{absl::OkStatus(), std::move(header)};
}

void InvalidateTokens(uint64_t incarnation, const ApplyContext& context,
                      storage::MvccStore::Writer& writer) {
  // An empty key stays empty. A key derived from the incarnation alone would not be secret.
  if (context.auth == nullptr || context.auth->state.token_key().empty()) return;
  auth::v1::State& state = context.auth->state;
  std::string key = state.token_key();
  base::AppendBigEndian64(key, incarnation);
  ReplaceTokenKey(std::move(key), &state);
  writer.PutMeta(kMetaAuthState, state.SerializeAsString());
  context.effects->auth_changed = true;
}

}  // namespace holdfast::server
