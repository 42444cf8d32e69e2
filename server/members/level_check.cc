#include "server/members/level_check.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <condition_variable>
#include <mutex>
#include <optional>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/user_text.h"
#include "server/apply/level.h"
#include "server/peers/peer_calls.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

// With the id that `member remove` wants. One that never started has no name yet.
std::string NameOf(NodeId id, const raft::Membership& membership, const KvStateMachine& machine) {
  if (const std::optional<MemberAttributes> published = machine.member(id.value)) {
    return fmt::format("{} ({:x})", base::Legible(published->name), id.value);
  }
  const auto urls = membership.peer_urls.find(id);
  if (urls == membership.peer_urls.end()) return fmt::format("{:x}", id.value);
  return fmt::format("{} ({:x})", fmt::join(urls->second, ","), id.value);
}

const char* WhatIsNewAbove(uint32_t level) {
  if (level < kAuthLevel) return "users and roles";
  if (level < kUpkeepLevel) return "rollbacks without root, rotate-key, end-tokens or recover";
  return "rollbacks without root";
}

}  // namespace

struct LevelCheck::State {
  std::mutex mutex;
  std::condition_variable changed;
  bool stopping = false;
  std::vector<std::tuple<uint32_t, Consent, Done>> waiting;  // for the next round
  std::optional<absl::Status> read;
  std::vector<LinkCallRef> asking;  // for Stop to cancel
};

LevelCheck::LevelCheck(const MemberIds& ids, const raft::RaftNode* node,
                       const KvStateMachine* machine, RequestPipeline* pipeline,
                       Messenger* messenger, uint32_t agreed_level, absl::Duration ask_timeout)
    : ids_(ids),
      node_(node),
      machine_(machine),
      pipeline_(pipeline),
      messenger_(messenger),
      agreed_level_(agreed_level),
      ask_timeout_(ask_timeout),
      state_(std::make_shared<State>()) {}

void LevelCheck::Check(uint32_t level, Consent consent, Done done) {
  std::unique_lock lock(state_->mutex);
  if (state_->stopping || state_->waiting.size() >= kWaitingMax) {
    const absl::Status refusal = state_->stopping ? ErrStopped() : ErrTooManyRequests();
    lock.unlock();
    return std::move(done)(refusal);
  }
  state_->waiting.emplace_back(level, consent, std::move(done));
  if (!thread_.joinable()) thread_ = std::thread([this] { Run(); });
  state_->changed.notify_all();
}

void LevelCheck::Stop() {
  {
    std::lock_guard lock(state_->mutex);
    state_->stopping = true;
    for (const LinkCallRef& call : state_->asking) call->Cancel(ErrStopped());
    state_->changed.notify_all();
  }
  if (thread_.joinable()) thread_.join();
}

void LevelCheck::Run() {
  while (true) {
    std::unique_lock lock(state_->mutex);
    state_->changed.wait(lock, [this] { return state_->stopping || !state_->waiting.empty(); });
    auto round = std::exchange(state_->waiting, {});
    lock.unlock();
    if (round.empty()) return;
    const absl::Status read = AwaitRead();
    const absl::StatusOr<Levels> said = read.ok() ? AskAll() : read;
    for (auto& [level, consent, done] : round) {
      std::move(done)(said.ok() ? Judge(level, consent, *said) : said.status());
    }
  }
}

absl::Status LevelCheck::AwaitRead() {
  pipeline_->LinearizableRead([state = state_](absl::Status status) {
    std::lock_guard lock(state->mutex);
    state->read = std::move(status);
    state->changed.notify_all();
  });
  std::unique_lock lock(state_->mutex);
  state_->changed.wait(lock, [this] { return state_->stopping || state_->read.has_value(); });
  return state_->stopping ? ErrStopped() : *std::exchange(state_->read, std::nullopt);
}

absl::StatusOr<LevelCheck::Levels> LevelCheck::AskAll() {
  const std::shared_ptr<const raft::Membership> membership = node_->status().membership;
  raft::v1::MembersRequest request;
  request.set_level(kProgramLevel);
  std::vector<std::pair<NodeId, LinkCallRef>> questions;
  for (const auto& [id, urls] : membership->peer_urls) {
    if (id == ids_.self || !membership->Contains(id)) continue;
    for (const std::string& url : urls) {
      const LinkCallRef call = kAskMembers.Ask(messenger_, {url, id}, request, ask_timeout_);
      questions.emplace_back(id, call);
      std::lock_guard lock(state_->mutex);
      state_->asking.push_back(call);
      if (state_->stopping) call->Cancel(ErrStopped());
    }
  }
  Levels said;
  said[ids_.self] = Offer{.level = agreed_level_, .keeps_format = agreed_level_ < kProgramLevel};
  for (const auto& [id, call] : questions) {
    const auto reply = kAskMembers.Await(call);
    // Somebody else may have the member's address by now.
    if (reply.ok() && reply->cluster_id() == ids_.cluster_id && reply->member_id() == id.value) {
      said[id] = Offer{.level = reply->level(), .keeps_format = reply->keeps_format()};
    }
  }
  std::lock_guard lock(state_->mutex);
  state_->asking.clear();
  if (state_->stopping) return ErrStopped();
  return said;
}

absl::Status LevelCheck::Judge(uint32_t level, Consent consent, const Levels& said) const {
  // Read anew: who was added during the round has not answered.
  const std::shared_ptr<const raft::Membership> membership = node_->status().membership;
  std::vector<std::string> old, flagged, silent;
  for (const NodeId id : membership->All()) {
    const auto answer = said.find(id);
    if (answer == said.end()) {
      silent.push_back(NameOf(id, *membership, *machine_));
    } else if (answer->second.level < level) {
      (answer->second.keeps_format ? flagged : old).push_back(NameOf(id, *membership, *machine_));
    }
  }
  std::vector<std::string> to_do;
  if (!old.empty()) {
    to_do.push_back(fmt::format("upgrade {}{}", fmt::join(old, ", "),
                                level >= kSegmentsLevel ? " and remove --store-format=2" : ""));
  }
  if (!flagged.empty()) {
    to_do.push_back(fmt::format(
        "restart {} without --store-format=2 once you no longer need to be able to downgrade",
        fmt::join(flagged, ", ")));
  }
  const auto heard =
      std::ranges::count_if(membership->voters, [&](NodeId id) { return said.contains(id); });
  const bool enough = consent == Consent::kMajority && !membership->joint() &&
                      2 * heard > std::ssize(membership->voters);
  if (!silent.empty() && !enough) {
    to_do.push_back(
        fmt::format("start or remove {}, which did not respond", fmt::join(silent, ", ")));
  }
  if (to_do.empty() && !silent.empty()) {
    LOG_WARN(
        "raising the cluster version to level {} without a response from {}: do not start an older "
        "holdfastd there",
        level, fmt::join(silent, ", "));
  }
  if (to_do.empty()) return absl::OkStatus();
  if (level == kRaiseRevisionLevel) {
    return absl::FailedPreconditionError(
        fmt::format("holdfast: every member must confirm that it can raise the revision; nothing "
                    "was changed: {}",
                    fmt::join(to_do, "; ")));
  }
  if (level == kAttributesLevel) {
    return absl::FailedPreconditionError(
        fmt::format("holdfast: before the first key with an expiry or metadata, every member must "
                    "confirm that its holdfastd supports them; nothing was changed: {}",
                    fmt::join(to_do, "; ")));
  }
  if (level == kStagingLevel) {
    return absl::FailedPreconditionError(
        fmt::format("holdfast: before the first rule, every member must confirm that its holdfastd "
                    "supports staged rollouts; nothing was changed: {}",
                    fmt::join(to_do, "; ")));
  }
  if (level == kSegmentsLevel) {
    return absl::FailedPreconditionError(
        fmt::format("the store keeps format 2 until every member agrees to format 3: {}",
                    fmt::join(to_do, "; ")));
  }
  return absl::FailedPreconditionError(
      fmt::format("holdfast: before the first use of {}, every member must confirm that its "
                  "holdfastd supports them; nothing was changed: {}",
                  WhatIsNewAbove(machine_->level()), fmt::join(to_do, "; ")));
}

}  // namespace holdfast::server
