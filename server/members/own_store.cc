#include "server/members/own_store.h"

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <map>
#include <optional>

#include "absl/time/time.h"
#include "protocol/store_order.h"
#include "protocol/store_origin.h"
#include "server/apply/pseudo_members.h"
#include "server/members/store_record.h"

namespace holdfast::server {
namespace {

constexpr size_t kScanLogBytes = size_t{1} << 20;
constexpr absl::Duration kAbandonedUrlsKeptFor = absl::Hours(30 * 24);
constexpr size_t kAbandonedUrlsMax = 64;
// Releases up to 0.13.0 list the abandoned members in this file, and only on the surviving member.
constexpr char kGivenUpFile[] = "given-up";

bool LogReachesJoin(NodeId self, const storage::RecoveredLog& log, Index limit) {
  const auto names_self = [self](const std::string& encoded) {
    const absl::StatusOr<raft::Membership> membership = raft::Membership::Decode(encoded);
    return membership.ok() && membership->Contains(self);
  };
  if (log.mark.index != Index() && names_self(log.mark.membership)) return true;
  return std::ranges::any_of(log.config_entries, [&](const storage::EntryRef& entry) {
    return entry->index <= limit && names_self(entry->payload);
  });
}

}  // namespace

absl::StatusOr<protocol::StoreId> StoreAt(Index limit, const storage::LogStore& log,
                                          const KvStateMachine& machine) {
  protocol::StoreId store = machine.store_id();
  std::map<uint64_t, uint64_t> times;
  for (Index next = machine.applied() + 1;;) {
    if (next > limit) return store;
    const auto entries = log.Read(next, limit, kScanLogBytes);
    // The log does not match the state machine. The Raft node fixes or reports that when it starts.
    if (absl::IsOutOfRange(entries.status())) return store;
    if (!entries.ok()) return entries.status();
    for (const storage::EntryRef& entry : *entries) {
      next = entry->index + 1;
      command::v1::Command command;
      if (entry->type != storage::EntryType::kNormal || !command.ParseFromString(entry->payload)) {
        continue;
      }
      const StoreRecord record = StoreRecord::Decode(command.member_attributes());
      times[record.incarnation] = record.since_ms;
      if (store.known() && record.incarnation == store.incarnation)
        store.since_ms = std::max(store.since_ms, record.since_ms);  // `store keep`.
      // The same condition as in ApplyClusterBirth.
      const command::v1::ClusterBirth& birth = command.cluster_birth();
      if (birth.incarnation() == 0 || birth.replaces() != store.incarnation) continue;
      const std::optional<StoreRecord> applied = StoreRecord::Read(machine, birth.incarnation());
      store.incarnation = birth.incarnation();
      store.since_ms = applied.has_value() ? applied->since_ms : times[store.incarnation];
    }
  }
}

absl::StatusOr<OwnStore> OwnStore::Find(NodeId self, const raft::Membership& bootstrap,
                                        const protocol::StoreId& joined,
                                        const storage::LogStore& log,
                                        const KvStateMachine* machine) {
  const storage::RecoveredLog& recovered = log.recovered();
  const Index committed = std::min(recovered.hard_state.commit, recovered.last);
  OwnStore own(self, machine);
  own.log_reaches_join_ = bootstrap.IsVoter(self) || LogReachesJoin(self, recovered, committed);
  const absl::StatusOr<protocol::StoreId> store = own.log_reaches_join_
                                                      ? StoreAt(committed, log, *machine)
                                                      : absl::StatusOr<protocol::StoreId>(joined);
  if (!store.ok()) return store.status();
  own.at_start_ = *store;
  return own;
}

protocol::StoreId OwnStore::Get() const {
  const protocol::StoreId applied = machine_->store_id();
  if (applied == at_start_ && applied.since_ms > at_start_.since_ms) return applied;
  if (at_start_.known()) return at_start_;
  // A member publishes its attributes after it has joined, so they prove that it has caught up.
  const bool caught_up = log_reaches_join_ || machine_->member(self_.value).has_value();
  return caught_up ? applied : protocol::StoreId{.cluster_id = applied.cluster_id};
}

protocol::StoreId NewStoreId(base::Runtime* runtime, const protocol::StoreId& predecessor,
                             uint64_t cluster_id) {
  const int64_t now_ms = std::max<int64_t>(absl::ToUnixMillis(runtime->WallTime()), 0);
  return protocol::SuccessorOf(predecessor, cluster_id, static_cast<uint64_t>(now_ms),
                               runtime->Random());
}

protocol::StoreId ProvisionalStoreId(const protocol::StoreId& predecessor, uint64_t cluster_id) {
  if (!predecessor.known())
    return {.cluster_id = cluster_id, .incarnation = protocol::AsProvisional(cluster_id)};
  // It keeps the predecessor's generation, so the final id is newer even if the times are equal.
  return protocol::AsPresumed({.cluster_id = cluster_id,
                               .incarnation = predecessor.incarnation,
                               .since_ms = predecessor.since_ms + 1});
}

std::vector<command::v1::Command> NewStoreCommands(const protocol::StoreId& store, uint64_t current,
                                                   const std::vector<std::string>& abandoned_urls) {
  std::vector<command::v1::Command> commands;
  if (store.since_ms != 0) {
    StoreRecord record = {
        .incarnation = store.incarnation, .since_ms = store.since_ms, .begins_unused = true};
    std::vector<std::string>& urls = record.abandoned_urls;
    for (const std::string& url : abandoned_urls) {
      if (urls.size() < kAbandonedUrlsMax && !std::ranges::contains(urls, url)) urls.push_back(url);
    }
    commands.push_back(record.ToCommand());
  }
  command::v1::ClusterBirth& birth = *commands.emplace_back().mutable_cluster_birth();
  birth.set_incarnation(store.incarnation);
  birth.set_replaces(current);
  return commands;
}

std::vector<std::string> AbandonedPeerUrls(const KvStateMachine& machine,
                                           const std::string& data_dir, absl::Time now) {
  const auto is_recent = [now](absl::Time time) { return now - time < kAbandonedUrlsKeptFor; };
  const protocol::StoreId store = machine.store_id();
  std::vector<std::string> urls;
  if (const std::optional<StoreRecord> record = StoreRecord::Read(machine, store.incarnation);
      record.has_value() &&
      (!IsInUse(machine, store) ||
       is_recent(absl::FromUnixMillis(static_cast<int64_t>(store.since_ms))))) {
    urls = record->abandoned_urls;
  }
  // Each line is "INCARNATION MEMBER UNIX-TIME URL".
  std::ifstream file(std::filesystem::path(data_dir) / kGivenUpFile);
  std::string skipped;
  std::string url;
  for (int64_t at = 0; file >> skipped >> skipped >> at >> url;) {
    if (is_recent(absl::FromUnixSeconds(at))) urls.push_back(url);
  }
  return urls;
}

}  // namespace holdfast::server
