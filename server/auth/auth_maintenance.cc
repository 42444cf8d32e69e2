#include "server/auth/auth_maintenance.h"

#include <algorithm>

#include "base/log.h"
#include "base/strings.h"
#include "server/auth/tokens.h"

namespace holdfast::server {

uint64_t TokenKeyAgeMs(const KvStateMachine& machine) {
  const uint64_t now_ms = machine.logged_time_ms();
  const std::shared_ptr<const AuthTables> tables = machine.auth();
  if (tables->state.token_key().empty()) return 0;
  return now_ms - std::min(now_ms, tables->state.token_key_born_ms());
}

void AuthMaintenance::Step() {
  constexpr absl::Duration kLeaderPollInterval = absl::Milliseconds(20);
  while (!host_.CheckSetUp(*host_.machine->auth()).ok() && !host_.node->status().leader) {
    if (!blocking_calls_.Pause(kLeaderPollInterval)) return;
  }
  const std::shared_ptr<const AuthTables> tables = host_.machine->auth();
  const bool disabled =
      !host_.is_replaying_log() && !tables->never_modified() && !tables->enabled();
  if (!std::exchange(was_disabled_, disabled) && disabled && host_.bootstraps_auth) {
    LOG_WARN(
        "auth is OFF: --root-password-file has no effect on a cluster that has had users or roles. "
        "To enable authentication, run `holdfastctl auth enable`");
  }
  const bool key_is_due = host_.node->status().role == raft::Role::kLeader &&
                          TokenKeyAgeMs(*host_.machine) >= kKeyLifetimeMs;
  absl::Status status;
  if (host_.bootstraps_auth && tables->never_modified()) {
    status = Bootstrap();
  } else if (tables->lacks_token_key() || key_is_due) {
    status = RotateKey(*tables);
  }
  if (!status.ok() && status != ErrStopped() && failure_log_limit_.Allow()) {
    LOG_WARN("{} is postponed: {}",
             tables->enabled() ? "rotating the token signing key" : "enabling authentication",
             base::Message(status));
  }
}

absl::Status AuthMaintenance::Bootstrap() {
  // Catches up first, because a joining member has no users yet although its cluster may have some.
  absl::Status status = blocking_calls_.CatchUp();
  if (!status.ok() || !host_.machine->auth()->never_modified()) return status;
  if (!root_hash_.ok()) return root_hash_.status();
  auth::v1::Change change;
  change.set_kind(auth::v1::Change::FOUND);
  change.set_password_hash(*root_hash_);
  change.set_token_key(Tokens::NewKey());
  status = blocking_calls_.Propose(change);
  if (host_.machine->auth()->state.token_key() == change.token_key()) {
    LOG_INFO("auth is on, and root has the password from this member's --root-password-file");
    host_.Audit("auth-founded", {});
  }
  return status;
}

absl::Status AuthMaintenance::RotateKey(const AuthTables& tables) {
  auth::v1::Change change;
  change.set_kind(auth::v1::Change::ROTATE_KEY);
  change.set_token_key(Tokens::NewKey());
  change.set_token_key_number(tables.state.token_key_number() + 1);
  absl::Status status = blocking_calls_.Propose(change);
  if (host_.machine->auth()->state.token_key() == change.token_key()) {
    LOG_INFO("tokens are signed by key {} from now on", change.token_key_number());
    host_.Audit("key-rotated", {});
  }
  return status;
}

}  // namespace holdfast::server
