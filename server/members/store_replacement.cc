#include "server/members/store_replacement.h"

#include <fmt/format.h>

#include <filesystem>
#include <fstream>
#include <map>
#include <string_view>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/strings.h"
#include "protocol/store_family.h"
#include "protocol/store_order.h"
#include "server/apply/cluster_version.h"
#include "server/config/data_dir.h"
#include "server/members/own_store.h"
#include "server/members/store_record.h"
#include "server/peers/peers.h"

namespace holdfast::server {
namespace {

using protocol::kReplacedFile;
using protocol::Lineage;
using protocol::StoreId;

// Returns the first word of the marker file, or nullopt if the file does not exist.
std::optional<std::string> ReadMarkerWord(const std::string& data_dir,
                                          std::string_view name = kReplacedFile) {
  const std::filesystem::path path = std::filesystem::path(data_dir) / name;
  if (std::error_code ignored; !std::filesystem::exists(path, ignored)) return std::nullopt;
  std::string word;
  std::ifstream(path) >> word;
  return word;
}

std::string ReplacedAdvice(const std::string& data_dir, const StoreId& own, const StoreId& newer) {
  return fmt::format(
      "this member's store {0}. Its data in {1} is unchanged, and may hold writes that the newer "
      "store lacks. To use this machine again, move the directory aside, and run `holdfastctl "
      "member add` against the newer store unless that lists it. To read those writes, or to go "
      "back to this data, see "
      "docs/run/two-stores.md",
      protocol::ReplacedBy(own, newer), data_dir);
}

// Returns whether `other` is newer only by a time that has not come yet, as after two restores of
// one backup of which the first had a fast clock.
bool IsNewerOnlyByFastClock(const StoreId& other, const StoreId& own, absl::Time now) {
  constexpr absl::Duration kClockErrorMax = absl::Minutes(10);
  const int64_t latest = absl::ToUnixMillis(now + kClockErrorMax);
  return own.since_ms != 0 && std::cmp_less(own.since_ms, latest) &&
         std::cmp_greater(other.since_ms, latest) && !protocol::IsGenerationsAhead(own, other) &&
         !protocol::IsGenerationsAhead(other, own);
}

// Without `newer`, the member stops if the other fields match its own store and member id.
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
  const std::optional<std::string> word = ReadMarkerWord(data_dir);
  if (!word.has_value()) return std::nullopt;
  return StoreId::Parse(*word).value_or(StoreId());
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

StoreReplacement::StoreReplacement(const MemberContext& member, Options options)
    : options_(std::move(options)),
      member_(member),
      undone_(StoreId::Parse(ReadMarkerWord(options_.data_dir, protocol::kUndoneFile).value_or(""))
                  .value_or(StoreId())) {
  kNotifyReplaced.Serve(member.peers->messenger(),
                        [this](const PeerCallRef& call, const raft::v1::ReplacedRequest& request) {
                          const absl::Status status = OnNotice(request);
                          status.ok() ? kNotifyReplaced.Respond(call, raft::v1::ReplacedReply())
                                      : call->Finish(status);
                        });
  notify_task_.Start(member_.runtime, [this] { NotifyAbandonedMembers(); });
}

absl::Status StoreReplacement::OnNotice(const raft::v1::ReplacedRequest& request) {
  if (request.cluster_id() != member_.ids.cluster_id || request.to() != member_.ids.self.value) {
    return absl::OkStatus();
  }
  const StoreId own = options_.store();
  if (!own.known()) return absl::UnavailableError("this member does not know its store yet");
  const std::optional<StoreId> newer = StoreId::Parse(request.newer_store());
  const bool replaced = newer.has_value() ? protocol::Compare(own, *newer) == Lineage::kOlder
                                          : own.incarnation == request.incarnation();
  if (replaced) ShutDownAsReplaced(newer.value_or(StoreId()));
  return absl::OkStatus();
}

// The file stays, because after a crash this member has the earlier time until it has caught up.
void StoreReplacement::UndoReplacement() {
  const auto is_pending = [this] {
    return protocol::Compare(options_.store(), undone_) == Lineage::kOlder;
  };
  while (is_pending() && notify_task_.Pause(kNotifyEvery / 10)) {
    if (!notify_task_.CatchUp(*member_.pipeline).ok() || !is_pending()) continue;
    // With the present time, this would overrule a `store keep` that came after the undo.
    const auto command = KeepStoreCommand(*member_.machine, absl::UnixEpoch(), {undone_});
    if (command.ok() && notify_task_.Propose(*member_.pipeline, *command).ok())
      LOG_INFO("the replacement by {} is undone, and that store will stop", undone_.ToText());
  }
}

void StoreReplacement::NotifyAbandonedMembers() {
  // The URLs are in the replicated state, so the replay has to reach this member's store first.
  while (!options_.store().known() || member_.machine->store_id() != options_.store()) {
    if (!notify_task_.Pause(kNotifyEvery / 20)) return;
  }
  UndoReplacement();
  // An old member that has stopped may be restored or forced into a new cluster, so its URL is
  // still checked.
  std::set<std::string> unrelated_urls;
  do {
    const std::vector<std::string> abandoned_urls =
        AbandonedPeerUrls(*member_.machine, options_.data_dir, member_.runtime->WallTime());
    if (abandoned_urls.empty()) return;
    std::set<std::string> urls(abandoned_urls.begin(), abandoned_urls.end());
    for (const std::string& url : unrelated_urls) urls.erase(url);
    // A current member may have joined at such a URL.
    for (const std::string& url : member_.node->status().membership->AllPeerUrls()) urls.erase(url);
    NotifyOnce(urls, &unrelated_urls);
  } while (notify_task_.Pause(kNotifyEvery));
}

void StoreReplacement::NotifyOnce(const std::set<std::string>& urls,
                                  std::set<std::string>* unrelated_urls) {
  const StoreId own = options_.store();
  raft::v1::MembersRequest request;
  request.set_level(kNewestClusterVersion);
  std::map<std::string, PeerCallRef> calls;
  for (const std::string& url : urls) {
    calls[url] = kAskMembers.Ask(member_.peers->messenger(), {url}, request, kNotifyTimeout);
  }
  for (const auto& [url, call] : calls) {
    const auto reply = kAskMembers.Await(call);
    if (protocol::OtherStoreIn(base::Message(reply.status())) != 0) unrelated_urls->insert(url);
    if (!reply.ok()) continue;
    const StoreId theirs = StoreIn(*reply);
    const Lineage lineage = protocol::Compare(theirs, own);
    if (lineage == Lineage::kUnrelated && theirs.known()) unrelated_urls->insert(url);
    if (lineage == Lineage::kNewer && !reply->is_unused()) ShutDownAsReplaced(theirs);
    if (lineage != Lineage::kOlder) continue;
    if (!IsInUse(*member_.machine, own)) {
      if (reply->linearizable()) options_.on_running_source(theirs);
      continue;
    }
    const auto notice = NoticeFor(NodeId(reply->member_id()), theirs, own);
    kNotifyReplaced.Ask(member_.peers->messenger(), {url}, notice, kNotifyTimeout)
        ->Wait()
        .IgnoreError();
  }
}

void StoreReplacement::ShutDownAsReplaced(const StoreId& newer) {
  if (undone_.known() && newer.since_ms <= undone_.since_ms) return;
  if (!newer.known() && has_met_future_store_) return;
  if (IsNewerOnlyByFastClock(newer, options_.store(), member_.runtime->WallTime())) {
    if (!has_met_future_store_.exchange(true)) {
      LOG_ERROR(
          "the store {0} is dated in the future, and will replace this one at that time. To keep "
          "this one, run `holdfastctl store keep {1} --over {0}`",
          newer.ToText(), options_.store().ToText());
    }
    return;
  }
  const std::lock_guard lock(mutex_);
  if (std::exchange(ending_, true)) return;
  options_.reject_clients();
  shutdown_task_.Start(member_.runtime, [this, newer] { NotifyPeersAndStop(newer); });
}

void StoreReplacement::NotifyPeersAndStop(const StoreId& newer) {
  const StoreId own = options_.store();
  LOG_ERROR("stopping: {}", ReplacedAdvice(options_.data_dir, own, newer));
  const absl::Status written =
      DataDir::WriteFile(options_.data_dir, kReplacedFile, newer.ToText() + "\n");
  if (!written.ok()) {
    LOG_ERROR("cannot record the replacement in the data directory: {}", base::Message(written));
  }
  std::vector<PeerCallRef> calls;
  const raft::NodeStatus status = member_.node->status();
  for (const auto& [id, urls] : status.membership->peer_urls) {
    if (id == member_.ids.self) continue;
    raft::v1::ReplacedRequest notice = NoticeFor(id, own, newer);
    notice.set_relayed_by(member_.ids.self.value);
    for (const std::string& url : urls) {
      calls.push_back(
          kNotifyReplaced.Ask(member_.peers->messenger(), {url}, notice, kNotifyTimeout));
    }
  }
  for (const PeerCallRef& call : calls) call->Wait().IgnoreError();
  options_.stop();
}

void StoreReplacement::Stop() {
  {
    const std::lock_guard lock(mutex_);
    ending_ = true;
  }
  notify_task_.Stop();
  shutdown_task_.Stop();
}

}  // namespace holdfast::server
