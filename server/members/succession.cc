#include "server/members/succession.h"

#include <fmt/format.h>

#include <filesystem>
#include <fstream>
#include <iterator>
#include <string_view>
#include <utility>

#include "absl/time/clock.h"
#include "base/log.h"
#include "base/strings.h"
#include "server/config/data_dir.h"
#include "server/peers/peer_calls.h"

namespace holdfast::server {
namespace {

constexpr std::string_view kGivenUpFile = "given-up";
constexpr std::string_view kReplacedFile = "replaced";

std::string ReplacedAdvice(const std::string& data_dir) {
  return fmt::format(
      "this member's store was replaced by --force-new-cluster on another member. Its data in {0} "
      "is unchanged, and may hold writes that the new store lacks. To read them, move the "
      "directory to a machine that cannot reach the new store, remove {0}/{1} and start the member "
      "there. To bring this machine back, empty the directory and run `holdfastctl member add` "
      "against the new store (docs/run/recover.md)",
      data_dir, kReplacedFile);
}

}  // namespace

absl::Status NoteGivenUp(const std::string& data_dir, uint64_t incarnation,
                         const raft::Membership& old, NodeId self) {
  std::ifstream earlier(std::filesystem::path(data_dir) / kGivenUpFile);
  std::string text(std::istreambuf_iterator<char>(earlier), {});
  const int64_t now = absl::ToUnixSeconds(absl::Now());
  for (const auto& [id, urls] : old.peer_urls) {
    if (id == self) continue;
    for (const std::string& url : urls) {
      text += fmt::format("{} {} {} {}\n", incarnation, id.value, now, url);
    }
  }
  return DataDir::WriteFile(data_dir, kGivenUpFile, text);
}

absl::Status CheckNotReplaced(const std::string& data_dir) {
  std::error_code ignored;
  if (!std::filesystem::exists(std::filesystem::path(data_dir) / kReplacedFile, ignored)) {
    return absl::OkStatus();
  }
  return absl::FailedPreconditionError(ReplacedAdvice(data_dir));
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
  std::vector<Notice> notices;
  std::ifstream given_up(std::filesystem::path(options_.data_dir) / kGivenUpFile);
  Notice notice;
  for (int64_t at = 0; given_up >> notice.incarnation >> notice.to.value >> at >> notice.url;) {
    if (absl::Now() - absl::FromUnixSeconds(at) < kTellFor) notices.push_back(notice);
  }
  if (notices.empty()) return;
  telling_.Start([this, notices]() mutable {
    do {
      notices = Tell(notices);
    } while (!notices.empty() && telling_.Pause(kTellEvery));
  });
}

absl::Status Succession::OnNotice(const raft::v1::ReplacedRequest& request) {
  // A member of the new store has the old incarnation too while it replays its log. It is either
  // not the one that is meant, or the one that was forced, which has removed the old members.
  if (request.cluster_id() != ids_.cluster_id || request.to() != ids_.self.value ||
      node_->status().membership->Removed(NodeId(request.relayed_by()))) {
    return absl::OkStatus();
  }
  const uint64_t ours = machine_->incarnation();
  if (ours == 0) return absl::UnavailableError("this member does not know its incarnation yet");
  if (ours == request.incarnation()) StandDown();
  return absl::OkStatus();
}

std::vector<Succession::Notice> Succession::Tell(const std::vector<Notice>& notices) const {
  std::vector<LinkCallRef> calls;
  calls.reserve(notices.size());
  for (const Notice& notice : notices) {
    raft::v1::ReplacedRequest request;
    request.set_cluster_id(ids_.cluster_id);
    request.set_incarnation(notice.incarnation);
    request.set_to(notice.to.value);
    request.set_relayed_by(notice.relayed_by.value);
    calls.push_back(kTellReplaced.Ask(messenger_, {notice.url}, request, kTellTimeout));
  }
  std::vector<Notice> silent;
  for (size_t i = 0; i < calls.size(); ++i) {
    // An earlier release does not know the call. It is told when it dials the new store.
    const absl::Status status = kTellReplaced.Await(calls[i]).status();
    if (!status.ok() && !absl::IsUnimplemented(status)) silent.push_back(notices[i]);
  }
  return silent;
}

void Succession::StandDown() {
  const std::lock_guard lock(mutex_);
  if (std::exchange(ending_, true)) return;
  options_.refuse_clients();
  standing_down_.Start([this] { TellPeersAndStop(); });
}

void Succession::TellPeersAndStop() {
  const uint64_t incarnation = machine_->incarnation();
  LOG_ERROR("stopping: {}", ReplacedAdvice(options_.data_dir));
  const absl::Status noted = DataDir::WriteFile(options_.data_dir, kReplacedFile,
                                                fmt::format("incarnation {:x}\n", incarnation));
  if (!noted.ok())
    LOG_ERROR("cannot record the replacement in the data directory: {}", base::Message(noted));
  std::vector<Notice> notices;
  const raft::NodeStatus status = node_->status();
  for (const auto& [id, urls] : status.membership->peer_urls) {
    if (id == ids_.self) continue;
    for (const std::string& url : urls) notices.push_back({incarnation, id, url, ids_.self});
  }
  Tell(notices);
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
