#include "server/auth/root_recovery.h"

#include <fmt/format.h>
#include <unistd.h>

#include <utility>

#include "base/log.h"
#include "base/strings.h"
#include "protocol/operator_file.h"
#include "server/config/data_dir.h"
#include "server/rights/auth_change.h"
#include "server/rights/recovery_votes.h"

namespace holdfast::server {
namespace {

std::string FormatRecoveryResult(std::string_view outcome, std::string_view text) {
  return fmt::format("{}: {}", outcome, text);
}

bool IsRecoveryApplied(const auth::v1::Change& vote, const AuthTables& tables) {
  const UserRecord* const root = tables.FindUser(kRoot);
  return root != nullptr && root->password_hash() == vote.password_hash();
}

}  // namespace

RootRecovery::RootRecovery(const AuthHost* host, BlockingCalls* blocking_calls,
                           std::string data_dir)
    : host_(*host),
      blocking_calls_(*blocking_calls),
      data_dir_(std::move(data_dir)),
      recoveries_logged_(host->machine->auth()->state.recoveries()) {}

void RootRecovery::LogCompletedRecovery() {
  const uint64_t recoveries = host_.machine->auth()->state.recoveries();
  if (std::exchange(recoveries_logged_, recoveries) == recoveries) return;
  LOG_WARN("a majority of the members has set root's password: recovery {} of this cluster",
           recoveries);
  host_.Audit("root-recovered", {{"number", std::to_string(recoveries)}});
}

void RootRecovery::ProcessRequest() {
  const std::string path = fmt::format("{}/{}", data_dir_, protocol::kRecoveryRequestFile);
  const absl::StatusOr<std::string> file =
      protocol::ReadOperatorsFile(path, protocol::kRecoveryBytesMax);
  // If unlink fails, the request may have been withdrawn.
  if (absl::IsNotFound(file.status()) || unlink(path.c_str()) != 0) return;
  const absl::StatusOr<auth::v1::Change> vote = PrepareVote(file);
  const std::string result =
      vote.ok() ? CastVote(*vote)
                : FormatRecoveryResult(protocol::kRecoveryRejected, base::Message(vote.status()));
  LOG_WARN("a request to recover root's password: {}", result);
  const size_t colon = result.find(": ");
  host_.Audit("recovery-vote",
              {{"outcome", result.substr(0, colon)}, {"answer", result.substr(colon + 2)}});
  const absl::Status written =
      DataDir::WriteFile(data_dir_, protocol::kRecoveryResponseFile, result + "\n");
  if (!written.ok()) LOG_ERROR("{}", base::Message(written));
}

// The wall clock decides only whether this member votes. Applying a vote never reads it.
absl::Status RootRecovery::CheckOrigin(const protocol::RecoveryRequest& request) const {
  if (request.cluster_id != host_.ids.cluster_id) {
    return absl::FailedPreconditionError(fmt::format(
        "the request is for cluster {:x}, and this member is of cluster {:x}: make a new one with "
        "this cluster's --endpoints",
        request.cluster_id, host_.ids.cluster_id));
  }
  const absl::Time made = absl::FromUnixSeconds(request.made_unix_s);
  const absl::Duration life = absl::Seconds(protocol::kRecoveryLifeSeconds);
  if (absl::AbsDuration(host_.runtime->WallTime() - made) <= life) return absl::OkStatus();
  return absl::FailedPreconditionError(
      fmt::format("the request is of {}, and holds for {}: make a new one, or check the clocks",
                  absl::FormatTime("%Y-%m-%d %H:%M UTC", made, absl::UTCTimeZone()),
                  absl::FormatDuration(life)));
}

absl::StatusOr<auth::v1::Change> RootRecovery::PrepareVote(
    const absl::StatusOr<std::string>& file) {
  const auto request = file.ok() ? protocol::RecoveryRequest::Parse(*file) : file.status();
  if (!request.ok()) return request.status();
  if (absl::Status status = CheckOrigin(*request); !status.ok()) return status;
  if (const absl::Status status = blocking_calls_.CatchUp(); !status.ok()) {
    return absl::UnavailableError(fmt::format(
        "a recovery needs a leader ({}): start a majority of the members", base::Message(status)));
  }
  const std::shared_ptr<const raft::Membership> members = host_.node->status().membership;
  if (members->joint()) return absl::UnavailableError("the members are being changed: try again");
  auth::v1::Change vote;
  vote.set_kind(auth::v1::Change::RECOVER_ROOT);
  vote.set_password_hash(request->password_hash);
  auth::v1::Recovery& recovery = *vote.mutable_recovery();
  recovery.set_member(host_.ids.self.value);
  recovery.set_auth_revision(request->auth_revision);
  for (const NodeId voter : members->voters) recovery.add_voters(voter.value);
  return vote;
}

std::string RootRecovery::CastVote(const auth::v1::Change& vote) {
  AuthTables dry_run = *host_.machine->auth();
  if (IsRecoveryApplied(vote, dry_run)) {
    return FormatRecoveryResult(protocol::kRecoveryDone,
                                "root has this request's password already; nothing was changed");
  }
  // The dry run tells a request that is rejected from one whose proposal fails.
  absl::Status status = ChangeAuth(vote, 0, &dry_run).status();
  if (!status.ok()) return FormatRecoveryResult(protocol::kRecoveryRejected, base::Message(status));

  status = blocking_calls_.Propose(vote);
  const std::shared_ptr<const AuthTables> tables = host_.machine->auth();
  if (IsRecoveryApplied(vote, *tables)) {
    return FormatRecoveryResult(protocol::kRecoveryDone,
                                "root has the new password, and its earlier logins have ended");
  }
  if (absl::IsFailedPrecondition(status))
    return FormatRecoveryResult(protocol::kRecoveryRejected, base::Message(status));
  if (!status.ok()) {
    return FormatRecoveryResult(
        protocol::kRecoveryUnknown,
        fmt::format("{}; it is safe to run the command again", base::Message(status)));
  }
  const RecoveryTally tally = CountVotes(vote, tables->state);
  return FormatRecoveryResult(
      protocol::kRecoveryCounted,
      fmt::format("{} of {} votes; within an hour, give the same request to another voting member",
                  tally.votes, tally.needed));
}

}  // namespace holdfast::server
