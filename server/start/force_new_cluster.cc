#include "server/start/force_new_cluster.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <filesystem>
#include <iterator>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/time/time.h"
#include "base/log.h"
#include "base/strings.h"
#include "holdfast/command.pb.h"
#include "replication/recovery.h"
#include "server/config/data_dir.h"
#include "server/members/own_store.h"
#include "server/members/store_replacement.h"
#include "server/start/join.h"
#include "wire/link/messenger.h"

namespace holdfast::server {
namespace {

constexpr std::string_view kDoneFile = "forced-new-cluster";

std::string DonePath(const std::string& data_dir) {
  return fmt::format("{}/{}", data_dir, kDoneFile);
}

absl::Status NoteDone(const std::string& data_dir, absl::Time now) {
  return DataDir::WriteFile(data_dir, kDoneFile,
                            absl::FormatTime(absl::RFC3339_sec, now, absl::UTCTimeZone()) + "\n");
}

// The newest store that this member knows of, which the forced one has to follow.
protocol::StoreId NewestKnown(protocol::StoreId newest, const Identity& self,
                              const std::string& data_dir) {
  for (const protocol::StoreId& other :
       {self.joined, self.predecessor.store,
        ReadReplacedMarker(data_dir).value_or(protocol::StoreId())}) {
    if (other.known() &&
        (!newest.known() || protocol::Compare(other, newest) == protocol::Lineage::kNewer)) {
      newest = other;
    }
  }
  return newest;
}

std::vector<std::string> UrlsOfOthers(raft::Membership membership, NodeId self) {
  membership.peer_urls.erase(self);
  return membership.AllPeerUrls();
}

}  // namespace

bool WillForceNewCluster(const Config& config) {
  std::error_code ignored;
  return config.force_new_cluster && !std::filesystem::exists(DonePath(config.data_dir), ignored);
}

absl::StatusOr<bool> ForceNewCluster(Messenger* messenger, const Config& config,
                                     const Identity& self, storage::LogStore* log,
                                     const KvStateMachine& machine) {
  if (!WillForceNewCluster(config)) return false;
  const absl::StatusOr<protocol::StoreId> old = StoreAt(log->recovered().last, *log, machine);
  if (!old.ok()) return old.status();
  const auto recovered = raft::Recover(self.bootstrap, log, machine);
  if (!recovered.ok()) return recovered.status();
  if (recovered->last < self.joined_at) {
    return absl::FailedPreconditionError(fmt::format(
        "this member joined at index {} and has only reached index {}, so it may lack users and "
        "roles and expose its data to any client: nothing was changed. Choose another member or a "
        "backup; if there is none, set \"joined_at\" to 0 in {}/member.json",
        self.joined_at.value, recovered->last.value, config.data_dir));
  }
  const absl::StatusOr<raft::Membership> now = raft::MembershipAtEnd(*recovered);
  if (!now.ok()) return now.status();
  if (!old->known() && now->All() == std::vector<NodeId>{self.self}) {
    LOG_WARN("--force-new-cluster has no effect on a new cluster of one member: remove the flag");
    if (absl::Status status = NoteDone(config.data_dir, messenger->runtime()->WallTime());
        !status.ok())
      return status;
    return true;  // Recover may have appended
  }
  std::vector<std::string> given_up = UrlsOfOthers(*now, self.self);
  const absl::Status alone =
      CheckNobodyResponds(messenger, given_up, *old, [](const ClusterView&) { return true; });
  if (!alone.ok()) {
    return absl::FailedPreconditionError(fmt::format(
        "--force-new-cluster is for the case where a majority is lost permanently, but {}: nothing "
        "was changed. If enough members are left for a quorum, start them and this one without the "
        "flag. If not, stop the others, choose the member with the highest raft index (`endpoint "
        "status` shows it), and give the flag to that member only",
        base::Message(alone)));
  }

  std::ranges::copy(AbandonedPeerUrls(machine, config.data_dir, messenger->runtime()->WallTime()),
                    std::back_inserter(given_up));
  const protocol::StoreId store =
      NewStoreId(messenger->runtime(), NewestKnown(*old, self, config.data_dir), self.cluster_id);
  std::vector<std::string> birth;
  for (const command::v1::Command& command : NewStoreCommands(store, old->incarnation, given_up)) {
    birth.push_back(command.SerializeAsString());
  }
  std::vector<std::string> urls = ToStrings(config.initial_advertise_peer_urls);
  std::ranges::sort(urls);
  auto batch = raft::GoOnAlone(*recovered, self.self, urls, std::move(birth));
  if (!batch.ok()) return batch.status();
  std::vector<std::string> gone;
  for (const NodeId id : now->All()) {
    if (id != self.self) gone.push_back(fmt::format("{:x}", id.value));
  }
  LOG_WARN(
      "--force-new-cluster: continuing as the only member of incarnation {:x} (previously {:x}), "
      "with the log up to index {}, term {}. The other members ({}) are removed permanently: they "
      "stop once this one has taken a write and they can reach it. Acknowledged writes that this "
      "member did not have "
      "are lost",
      store.incarnation, old->incarnation, recovered->last.value, batch->hard_state->term.value,
      gone.empty() ? "none" : fmt::to_string(fmt::join(gone, ", ")));
  if (absl::Status status = log->Append({*std::move(batch)}); !status.ok()) return status;
  absl::Status noted = RemoveReplacedMarker(config.data_dir);
  if (noted.ok()) noted = NoteDone(config.data_dir, messenger->runtime()->WallTime());
  if (!noted.ok()) return noted;
  return true;
}

void WarnIfForcedBefore(const Config& config) {
  if (WillForceNewCluster(config)) return;
  LOG_WARN(
      "--force-new-cluster was already applied at an earlier start and is ignored: remove the "
      "flag. If you mean to force the cluster again, delete {} and start this member once more",
      DonePath(config.data_dir));
}

void ForgetForcedNewCluster(const std::string& data_dir) {
  std::error_code error;
  std::filesystem::remove(DonePath(data_dir), error);
  if (error) LOG_WARN("cannot remove {}: {}", DonePath(data_dir), error.message());
}

}  // namespace holdfast::server
