#include "server/members/succession.h"

#include <fmt/format.h>

#include <filesystem>
#include <fstream>
#include <map>
#include <string_view>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/strings.h"
#include "server/config/data_dir.h"
#include "server/members/own_store.h"
#include "server/peers/peer_calls.h"

namespace holdfast::server {
namespace {

using base::Lineage;
using base::StoreId;

constexpr std::string_view kReplacedFile = "replaced";

std::string ReplacedAdvice(const std::string& data_dir, const StoreId& own, const StoreId& newer) {
  return fmt::format(
      "this member's store {0}. Its data in {1} is unchanged, and may hold writes that the newer "
      "store lacks. To use this machine again, move the directory aside and run `holdfastctl "
      "member add` against the newer store. To read those writes, or to go back to this data, see "
      "docs/run/recover.md#an-old-member-comes-back",
      base::ReplacedBy(own, newer), data_dir);
}

// Earlier releases ignore `newer`, and stop if the other fields describe them.
raft::v1::ReplacedRequest NoticeFor(NodeId to, const StoreId& older, const StoreId& newer) {
  raft::v1::ReplacedRequest request;
  request.set_cluster_id(older.cluster_id);
  request.set_incarnation(older.incarnation);
  request.set_to(to.value);
  if (newer.known()) request.set_newer_store(newer.ToText());
  return request;
}

}  // namespace

std::optional<StoreId> ReadReplacedMarker(const std::string& data_dir) {
  const std::filesystem::path path = std::filesystem::path(data_dir) / kReplacedFile;
  if (std::error_code ignored; !std::filesystem::exists(path, ignored)) return std::nullopt;
  std::string text;
  std::ifstream(path) >> text;
  return StoreId::Parse(text).value_or(StoreId());
}

absl::Status RemoveReplacedMarker(const std::string& data_dir) {
  std::error_code error;
  std::filesystem::remove(std::filesystem::path(data_dir) / kReplacedFile, error);
  if (error) return ExplainFileError(error.value(), "cannot remove the file 'replaced'");
  return DataDir::SyncDirectory(data_dir);
}

absl::Status CheckNotReplaced(const std::string& data_dir) {
  const std::optional<StoreId> newer = ReadReplacedMarker(data_dir);
  if (!newer.has_value()) return absl::OkStatus();
  const auto owner = DataDir::ReadOwner(data_dir).value_or(std::nullopt);
  const StoreId own = {.cluster_id = owner.has_value() ? owner->cluster_id : 0};
  return absl::FailedPreconditionError(ReplacedAdvice(data_dir, own, *newer));
}

StoreId StoreIn(const raft::v1::MembersReply& reply) {
  return StoreId::Parse(reply.store()).value_or(StoreId{reply.cluster_id(), reply.incarnation()});
}

Succession::Succession(Options options, const MemberIds& ids, const raft::RaftNode* node,
                       const KvStateMachine* machine, Messenger* messenger)
    : options_(std::move(options)),
      ids_(ids),
      node_(node),
      machine_(machine),
      messenger_(messenger) {
  kTellReplaced.Serve(
      messenger, [this](const LinkCallRef& call, const raft::v1::ReplacedRequest& request) {
        const absl::Status status = OnNotice(request);
        status.ok() ? kTellReplaced.Answer(call, raft::v1::ReplacedReply()) : call->Finish(status);
      });
  telling_.Start([this] { NotifyGivenUp(); });
}

absl::Status Succession::OnNotice(const raft::v1::ReplacedRequest& request) {
  if (request.cluster_id() != ids_.cluster_id || request.to() != ids_.self.value) {
    return absl::OkStatus();
  }
  const StoreId own = options_.store();
  if (!own.known()) return absl::UnavailableError("this member does not know its store yet");
  const std::optional<StoreId> newer = StoreId::Parse(request.newer_store());
  const bool replaced = newer.has_value() ? base::Compare(own, *newer) == Lineage::kOlder
                                          : own.incarnation == request.incarnation();
  if (replaced) StandDown(newer.value_or(StoreId()));
  return absl::OkStatus();
}

void Succession::NotifyGivenUp() {
  // The URLs are in the replicated state, so the replay has to reach this member's store first.
  while (!options_.store().known() || machine_->store_id() != options_.store()) {
    if (!telling_.Pause(kTellEvery / 10)) return;
  }
  const std::vector<std::string> given_up = GivenUpUrls(*machine_, options_.data_dir);
  std::set<std::string> urls(given_up.begin(), given_up.end());
  do {
    NotifyOnce(&urls);
  } while (!urls.empty() && telling_.Pause(kTellEvery));
}

void Succession::NotifyOnce(std::set<std::string>* urls) {
  const StoreId own = options_.store();
  // A member of an earlier release that has joined at such a URL names a past store for a while.
  for (const std::string& url : node_->status().membership->AllPeerUrls()) urls->erase(url);
  raft::v1::MembersRequest question;
  question.set_level(kProgramLevel);
  std::map<std::string, LinkCallRef> calls;
  for (const std::string& url : *urls) {
    calls[url] = kAskMembers.Ask(messenger_, {url}, question, kTellTimeout);
  }
  for (const auto& [url, call] : calls) {
    const auto reply = kAskMembers.Await(call);
    if (!reply.ok()) continue;
    const StoreId theirs = StoreIn(*reply);
    const Lineage lineage = base::Compare(theirs, own);
    if (lineage == Lineage::kNewer && theirs.cluster_id == own.cluster_id) StandDown(theirs);
    absl::Status told;
    if (lineage == Lineage::kOlder) {
      const auto notice = NoticeFor(NodeId(reply->member_id()), theirs, own);
      told =
          kTellReplaced.Await(kTellReplaced.Ask(messenger_, {url}, notice, kTellTimeout)).status();
    }
    // Release 0.12.0 does not know the call. It is told when it dials the newer store.
    if (theirs.known() && (told.ok() || absl::IsUnimplemented(told))) urls->erase(url);
  }
}

void Succession::StandDown(const StoreId& newer) {
  const std::lock_guard lock(mutex_);
  if (std::exchange(ending_, true)) return;
  options_.refuse_clients();
  standing_down_.Start([this, newer] { NotifyPeersAndStop(newer); });
}

void Succession::NotifyPeersAndStop(const StoreId& newer) {
  const StoreId own = options_.store();
  LOG_ERROR("stopping: {}", ReplacedAdvice(options_.data_dir, own, newer));
  const absl::Status noted =
      DataDir::WriteFile(options_.data_dir, kReplacedFile, newer.ToText() + "\n");
  if (!noted.ok()) {
    LOG_ERROR("cannot record the replacement in the data directory: {}", base::Message(noted));
  }
  std::vector<LinkCallRef> calls;
  const raft::NodeStatus status = node_->status();
  for (const auto& [id, urls] : status.membership->peer_urls) {
    if (id == ids_.self) continue;
    raft::v1::ReplacedRequest notice = NoticeFor(id, own, newer);
    notice.set_relayed_by(ids_.self.value);
    for (const std::string& url : urls) {
      calls.push_back(kTellReplaced.Ask(messenger_, {url}, notice, kTellTimeout));
    }
  }
  for (const LinkCallRef& call : calls) call->Wait().IgnoreError();
  options_.stop();
}

void Succession::Stop() {
  {
    const std::lock_guard lock(mutex_);
    ending_ = true;
  }
  telling_.Stop();
  standing_down_.Stop();
}

}  // namespace holdfast::server
