#include "server/features/features.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include "base/log.h"
#include "base/log_limit.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "holdfast/auth.pb.h"
#include "protocol/reasons.h"
#include "server/apply/staging_records.h"
#include "server/apply/state_machine.h"
#include "server/peers/peers.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

// Returns a member's name with the id that `member remove` needs. A member that has never started
// has no name yet.
std::string NameOf(NodeId id, const raft::Membership& membership, const KvStateMachine& machine) {
  if (const std::optional<MemberAttributes> published = machine.member(id.value)) {
    return fmt::format("{} ({:x})", base::EscapeForMessage(published->name), id.value);
  }
  const auto urls = membership.peer_urls.find(id);
  if (urls == membership.peer_urls.end()) return fmt::format("{:x}", id.value);
  return fmt::format("{} ({:x})", fmt::join(urls->second, ","), id.value);
}

// Returns the command that raises the cluster version. It is safe to propose it twice, and from
// several members.
command::v1::Command RaisingCommand(const Feature& feature) {
  command::v1::Command command;
  if (feature.store_format == kSegments.store_format) {
    command.mutable_use_segments();
  } else if (feature.store_format == kKeyAttributes.store_format) {
    command.mutable_use_attributes();
  } else {
    auth::v1::Change raise;
    raise.set_kind(auth::v1::Change::RAISE_LEVEL);
    raise.set_level(feature.raises_to);
    command.set_auth(raise.SerializeAsString());
    command.set_by_member(true);
  }
  return command;
}

}  // namespace

bool Features::IsEnabled(const Feature& feature) const {
  if (feature.record == Feature::Record::kNowhere) return false;
  const bool with_users = feature.record == Feature::Record::kWithUsers;
  return (with_users ? member_.machine->level() : member_.machine->store_level()) >=
         feature.cluster_version;
}

void Features::Require(const Feature& feature, Done done) {
  if (IsEnabled(feature)) return std::move(done)(absl::OkStatus());
  std::unique_lock lock(mutex_);
  std::vector<Done>& waiting = waiting_[&feature];
  absl::Status status = waiting.size() < kWaitingMax ? absl::OkStatus() : ErrTooManyRequests();
  if (waiting.empty()) {
    status =
        rounds_.Post([this, &feature] { RunRound(feature); }, fmt::to_string(fmt::ptr(&feature)));
  }
  if (status.ok()) return waiting.push_back(std::move(done));
  lock.unlock();
  std::move(done)(status);
}

void Features::TryToEnableSpaceReserve(absl::AnyInvocable<void() &&> done) {
  auto finish = [done = std::move(done)](const absl::Status& status) mutable {
    static base::LogLimit limit;
    if (!status.ok() && limit.Allow())
      LOG_WARN("the reserve of a full store cannot be used: {}", base::Message(status));
    std::move(done)();
  };
  // The version includes that of staged rollouts, which reserves keys.
  const absl::Status foreign = CheckNoForeignKeys(*member_.machine->store()->NewView());
  if (!foreign.ok() && !IsEnabled(kStagedRollouts)) return finish(foreign);
  Require(member_.machine->has_segments() ? kSpaceReserve : kSpaceReserveInFormat2,
          std::move(finish));
}

void Features::Stop() {
  waits_.Stop();
  rounds_.Stop();
}

void Features::RunRound(const Feature& feature) {
  std::unique_lock lock(mutex_);
  std::vector<Done> round = std::exchange(waiting_[&feature], {});
  lock.unlock();
  const absl::Status status = Enable(feature);
  for (Done& done : round) std::move(done)(status);
}

absl::Status Features::Enable(const Feature& feature) {
  // The read brings in the newest membership, and perhaps another member's command that enables the
  // feature.
  absl::Status status = waits_.CatchUp(*member_.pipeline);
  if (!status.ok() || IsEnabled(feature)) return status;
  status = CheckConsent(feature);
  if (!status.ok() || feature.record == Feature::Record::kNowhere) return status;
  return waits_.Propose(*member_.pipeline, RaisingCommand(feature));
}

absl::Status Features::CheckConsent(const Feature& feature) {
  using Replies = Peers::Replies<raft::v1::MembersReply>;
  raft::v1::MembersRequest request;
  request.set_level(kMaxClusterVersion);
  auto replies = waits_.Await<absl::StatusOr<Replies>>(
      [&](auto respond) { member_.peers->AskAll(kAskMembers, request, ask_timeout_, respond); });
  if (!replies.ok()) return replies.status();
  raft::v1::MembersReply& own = (*replies)[member_.ids.self].emplace();
  own.set_level(allowed_version_);
  own.set_keeps_format(allowed_version_ < kMaxClusterVersion);

  // The membership is read again, because a member that was added during the round has not
  // responded.
  const std::shared_ptr<const raft::Membership> membership = member_.node->status().membership;
  std::vector<std::string> old;
  std::vector<std::string> flagged;
  std::vector<std::string> unreachable;
  size_t voters_responding = 0;
  for (const NodeId id : membership->All()) {
    const absl::StatusOr<raft::v1::MembersReply>& reply = (*replies)[id];
    voters_responding += reply.ok() && membership->voters.contains(id) ? 1 : 0;
    if (reply.ok() && reply->level() >= feature.raises_to) continue;
    // Older releases do not report that they have --store-format=2.
    auto& names = !reply.ok() ? unreachable : reply->keeps_format() ? flagged : old;
    names.push_back(NameOf(id, *membership, *member_.machine));
  }
  const std::string_view flag = protocol::PhraseOf(protocol::Reason::kOldStoreFormat);
  std::vector<std::string> to_do;
  if (!old.empty()) {
    to_do.push_back(fmt::format("upgrade {}", fmt::join(old, ", ")));
    if (feature.cluster_version >= kSegments.cluster_version)
      to_do.back() += fmt::format(" and remove{}", flag);
  }
  if (!flagged.empty()) {
    to_do.push_back(
        fmt::format("restart {} without{} once you no longer need to be able to downgrade",
                    fmt::join(flagged, ", "), flag));
  }
  const bool enough = feature.consent == Consent::kMajority && !membership->joint() &&
                      2 * voters_responding > membership->voters.size();
  if (!unreachable.empty() && !enough) {
    to_do.push_back(
        fmt::format("start or remove {}, which did not respond", fmt::join(unreachable, ", ")));
  }
  if (!to_do.empty()) {
    return absl::FailedPreconditionError(
        fmt::format("{}: {}", feature.message, fmt::join(to_do, "; ")));
  }
  if (!unreachable.empty()) {
    LOG_WARN(
        "raising the cluster version to level {} without a response from {}: do not start an older "
        "holdfastd there",
        feature.raises_to, fmt::join(unreachable, ", "));
  }
  return absl::OkStatus();
}

}  // namespace holdfast::server
