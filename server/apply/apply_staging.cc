#include "server/apply/apply_staging.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/prefix_end.h"
#include "base/user_text.h"
#include "protocol/key_attributes.h"
#include "protocol/reasons.h"

namespace holdfast::server {
namespace {

using command::v1::Command;
using command::v1::Note;

bool IsPlainPut(const etcdserverpb::PutRequest& put) {
  return put.lease() == 0 && !put.ignore_value() && !put.ignore_lease() &&
         !protocol::HasAttributes(put);
}

// Returns whether the command consists only of plain puts and deletions.
bool IsPlainWrite(const Command& command) {
  if (command.has_put()) return IsPlainPut(command.put());
  const auto plain = [](const etcdserverpb::RequestOp& op) {
    return op.has_request_delete_range() || (op.has_request_put() && IsPlainPut(op.request_put()));
  };
  return command.txn().compare().empty() && std::ranges::all_of(command.txn().success(), plain);
}

bool IsWithinPrefix(const storage::KeySpan& keys, std::string_view prefix) {
  using Kind = storage::KeySpan::Kind;
  if (!keys.begin.starts_with(prefix)) return false;
  if (keys.kind == Kind::kSingle) return true;
  const std::string end = base::PrefixEnd(prefix);
  return end == storage::KeySpan::kZero || (keys.kind == Kind::kBounded && keys.end <= end);
}

// Rejects a write to the reserved keys. Without rules those keys do not exist, so ranges are not
// checked and a client can delete all keys again.
absl::Status CheckNotReserved(const Command& command, bool has_rules) {
  std::string_view reserved;
  bool in_range = false;
  ForEachWrite(command, [&](const storage::KeySpan& keys) {
    if (keys.kind != storage::KeySpan::Kind::kSingle && !has_rules) return;
    if (command.schema_check().changes_schemas() && keys.begin.starts_with(kSchemaKeys)) return;
    for (const std::string_view kind : kStagingKeys) {
      if (!TouchesPrefix(keys, kind)) continue;
      reserved = kind;
      in_range = !keys.begin.starts_with(kind);
    }
  });
  if (reserved.empty()) return absl::OkStatus();
  if (in_range) {
    return absl::FailedPreconditionError(fmt::format(
        "holdfast: the range includes {}, which is reserved for staged rollouts; nothing "
        "was deleted: delete less, or first use `holdfastctl rule remove` for each rule",
        reserved));
  }
  return absl::FailedPreconditionError(
      fmt::format("holdfast: {} is reserved for staged rollouts; nothing was written: use "
                  "`holdfastctl rule` and `holdfastctl rollout`",
                  reserved));
}

absl::StatusOr<StagingDecision> AsProposal(const Command& command, const v1::Rule& rule) {
  bool inside = true;
  ForEachWrite(command, [&](const auto& keys) { inside &= IsWithinPrefix(keys, rule.prefix()); });
  if (!inside) {
    return absl::FailedPreconditionError(
        fmt::format("holdfast: {0}{1}and a proposal cannot also change keys outside it; "
                    "nothing was written: change the keys under {0} separately",
                    base::EscapeForMessage(rule.prefix()),
                    protocol::PhraseOf(protocol::Reason::kStagedPrefix)));
  }
  Note note;
  note.set_kind(Note::PROPOSAL);
  return StagingDecision{
      .proposal_under = &rule, .changes_records = true, .metadata = note.SerializeAsString()};
}

}  // namespace

void ForEachWrite(const Command& command, absl::FunctionRef<void(const storage::KeySpan&)> visit) {
  const auto writes = [visit](const KeyAccess& access) {
    if (access.mode == AccessMode::kWrite) visit(access.keys);
    return true;
  };
  if (command.has_put()) VisitAccesses(command.put(), writes);
  if (command.has_delete_range()) VisitAccesses(command.delete_range(), writes);
  if (command.has_txn()) VisitAccesses(command.txn(), writes);
}

const std::string& PushReason(const Command& command) {
  if (command.has_put()) return command.put().holdfast_push();
  if (command.has_delete_range()) return command.delete_range().holdfast_push();
  return command.txn().holdfast_push();
}

bool IsAccepted(const Command& command) {
  return command.staging() == command::v1::ACCEPTED_PROPOSAL || command.put().holdfast_accept() ||
         command.delete_range().holdfast_accept() || command.txn().holdfast_accept();
}

void MarkIfPush(Command* command) {
  if (PushReason(*command).empty() || command->staging() != command::v1::NOT_STAGING) return;
  Note note;
  note.set_kind(Note::PUSH);
  note.AppendToString(command->mutable_note());
}

absl::Status MayPush(const CallerPermissions& permissions) {
  absl::Status verdict =
      permissions.CheckKeys(AccessMode::kWrite, storage::KeySpan::Of(kPushPermissionKey, ""));
  if (!absl::IsPermissionDenied(verdict)) return verdict;
  return absl::PermissionDeniedError(
      fmt::format("holdfast: permission denied: skipping the steps of a rollout needs permission "
                  "to write the key {}",
                  kPushPermissionKey));
}

absl::StatusOr<StagingDecision> CheckStaging(const Command& command,
                                             const CallerPermissions& permissions,
                                             const RuleTable& rules, bool has_other_rules) {
  StagingDecision verdict;
  // Members themselves write rollouts, rollbacks and undos, and none of these is staged.
  if (command.with_marks() || command.by_member()) {
    ForEachWrite(command, [&verdict](const storage::KeySpan& keys) {
      verdict.changes_rules |= keys.begin.starts_with(kRuleKeys);
      verdict.changes_records |= IsStagingKey(keys.begin);
    });
    return verdict;
  }
  verdict.changes_rules = command.schema_check().changes_schemas();
  const v1::Rule* rule = nullptr;
  ForEachWrite(command, [&](const storage::KeySpan& keys) {
    if (rule == nullptr) rule = rules.Find(keys);
  });
  if (absl::Status status = CheckNotReserved(command, has_other_rules || !rules.rules().empty());
      !status.ok())
    return status;
  if (command.staging() != command::v1::NOT_STAGING) {
    if (rule != nullptr) return AsProposal(command, *rule);
    return absl::FailedPreconditionError(
        "holdfast: the keys are not under a staged prefix; nothing was written");
  }
  if (rule == nullptr) return verdict;
  if (const std::string& reason = PushReason(command); !reason.empty()) {
    if (absl::Status status = MayPush(permissions); !status.ok()) return status;
    Note note;
    note.set_kind(Note::PUSH);
    note.set_why(base::IsUtf8(reason) ? reason : base::EscapeForMessage(reason));
    verdict.metadata = note.SerializeAsString();
    return verdict;
  }
  if (rule->propose_plain_writes() && IsPlainWrite(command)) return AsProposal(command, *rule);
  return absl::FailedPreconditionError(fmt::format(
      "holdfast: {}{}so it changes by rollout{}; nothing was written: use `holdfastctl "
      "put --staged`, or `--push REASON` in an emergency",
      base::EscapeForMessage(rule->prefix()), protocol::PhraseOf(protocol::Reason::kStagedPrefix),
      rule->propose_plain_writes()
          ? ", and a write with a compare, a read, a lease, an expiry or metadata cannot become one"
          : ""));
}

}  // namespace holdfast::server
