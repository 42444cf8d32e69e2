#include "server/doctor/client_census.h"

#include <algorithm>
#include <cstdint>
#include <map>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/container/flat_hash_set.h"

namespace holdfast::server {
namespace {

using raft::v1::ClientCensus;

// The size of an entry's tag and length, or of the `cut` flag.
constexpr size_t kEntryHeadBytes = 4;

bool HasRejectedUpdate(const v1::ReportRequest& report) {
  return std::ranges::any_of(report.prefixes(), [](const v1::PrefixReport& mirror) {
    return mirror.refused_revision() != 0;
  });
}

class CensusWriter {
 public:
  explicit CensusWriter(size_t bytes_max) : bytes_max_(bytes_max) {}

  // Once a client does not fit, all later ones are ignored, because they are less important.
  void Add(const v1::ReportRequest& report, std::string_view peer, absl::Duration report_age) {
    if (census_.cut()) return;
    ClientCensus::Client client;
    client.set_id(Fnv1a(report.client_id()));
    if (!added_ids_.insert(client.id()).second) return;
    client.set_heard_ms_ago(static_cast<uint64_t>(absl::ToInt64Milliseconds(report_age)));
    const int states_before = census_.sayings_size();
    for (const v1::PrefixReport& mirror : report.prefixes()) {
      InternedState& interned = Intern(report.name(), mirror);
      if (++interned.reporters <= kGroupPeersMax) client.set_peer(std::string(peer));
      client.add_sayings(interned.index);
      client.add_revisions(mirror.revision());
    }
    bytes_ += kEntryHeadBytes + client.ByteSizeLong();
    if (bytes_ <= bytes_max_) return census_.mutable_clients()->Add(std::move(client));
    census_.mutable_sayings()->DeleteSubrange(states_before,
                                              census_.sayings_size() - states_before);
    census_.set_cut(true);
  }

  ClientCensus Take() && { return std::move(census_); }

 private:
  struct InternedState {
    uint32_t index = 0;
    int reporters = 0;
  };
  // The name, prefix, connection state, source, rejected revision and disk state. The reason is not
  // part of the key, because its details may differ for each client and a group shows only one.
  using Key = std::tuple<std::string_view, std::string_view, std::string_view, std::string_view,
                         uint64_t, bool>;

  template <class Mirror>
  static Key KeyOf(std::string_view name, const Mirror& mirror) {
    return {name,
            mirror.prefix(),
            mirror.link(),
            mirror.source(),
            mirror.refused_revision(),
            mirror.disk_failing()};
  }

  InternedState& Intern(const std::string& name, const v1::PrefixReport& mirror) {
    if (const auto it = interned_.find(KeyOf(name, mirror)); it != interned_.end())
      return it->second;
    const auto index = static_cast<uint32_t>(census_.sayings_size());
    ClientCensus::Saying& mirror_state = *census_.add_sayings();
    mirror_state.set_name(name);
    mirror_state.set_prefix(mirror.prefix());
    mirror_state.set_link(mirror.link());
    mirror_state.set_source(mirror.source());
    mirror_state.set_disk_failing(mirror.disk_failing());
    mirror_state.set_refused_revision(mirror.refused_revision());
    if (mirror.refused_revision() != 0) {
      mirror_state.set_refused_why(mirror.refused_why());
      mirror_state.set_ignores_accept(!mirror.awaits_accept());
    }
    bytes_ += kEntryHeadBytes + mirror_state.ByteSizeLong();
    return interned_[KeyOf(mirror_state.name(), mirror_state)] = {.index = index};
  }

  const size_t bytes_max_;
  size_t bytes_ = kEntryHeadBytes;
  ClientCensus census_;
  // The keys point into census_, and are valid until that is truncated.
  absl::flat_hash_map<Key, InternedState> interned_;
  absl::flat_hash_set<uint64_t> added_ids_;
};

// Sorts groups in the order of the response: those that reject an update first, then by name,
// prefix, connection state and source.
using GroupKey =
    std::tuple<bool, std::string_view, std::string_view, std::string_view, std::string_view>;

void AddToGroup(const ClientCensus::Client& client, const ClientCensus::Saying& mirror_state,
                uint64_t revision, v1::ClientGroup* group) {
  if (group->count() == 0) {
    group->set_name(mirror_state.name());
    group->set_prefix(mirror_state.prefix());
    group->set_link(mirror_state.link());
    group->set_source(mirror_state.source());
    group->set_lowest_revision(revision);
    group->set_heard_ms_ago(client.heard_ms_ago());
  }
  group->set_count(group->count() + 1);
  if (mirror_state.disk_failing()) group->set_disk_failing(group->disk_failing() + 1);
  group->set_lowest_revision(std::min(group->lowest_revision(), revision));
  group->set_highest_revision(std::max(group->highest_revision(), revision));
  group->set_heard_ms_ago(std::min(group->heard_ms_ago(), client.heard_ms_ago()));
  if (mirror_state.refused_revision() > group->refused_revision()) {
    group->set_refused_revision(mirror_state.refused_revision());
    group->set_refused_why(mirror_state.refused_why());
    group->set_ignores_accept(mirror_state.ignores_accept());
  }
  if (!client.peer().empty() && group->peers_size() < kGroupPeersMax &&
      std::ranges::count(group->peers(), client.peer()) == 0) {
    group->add_peers(client.peer());
  }
}

absl::flat_hash_map<uint64_t, const ClientCensus::Client*> NewestReports(
    absl::Span<const ClientCensus> censuses) {
  absl::flat_hash_map<uint64_t, const ClientCensus::Client*> newest;
  for (const ClientCensus& census : censuses) {
    for (const ClientCensus::Client& client : census.clients()) {
      const ClientCensus::Client*& latest = newest[client.id()];
      if (latest == nullptr || client.heard_ms_ago() < latest->heard_ms_ago()) latest = &client;
    }
  }
  return newest;
}

}  // namespace

uint64_t Fnv1a(std::string_view text) {
  constexpr uint64_t kBasis = 0xcbf29ce484222325;
  constexpr uint64_t kPrime = 0x100000001b3;
  uint64_t hash = kBasis;
  for (const char c : text) hash = (hash ^ static_cast<unsigned char>(c)) * kPrime;
  return hash;
}

ClientCensus TakeCensus(const ClientSource& source, size_t bytes_max) {
  CensusWriter writer(bytes_max);
  source([&](const v1::ReportRequest& report, std::string_view peer, absl::Duration report_age) {
    if (HasRejectedUpdate(report)) writer.Add(report, peer, report_age);
  });
  source(std::bind_front(&CensusWriter::Add, &writer));
  return std::move(writer).Take();
}

void GroupClients(absl::Span<const ClientCensus> censuses, v1::OverviewResponse* overview) {
  const auto newest = NewestReports(censuses);
  std::map<GroupKey, v1::ClientGroup> groups;
  bool cut = false;
  for (const ClientCensus& census : censuses) {
    cut = cut || census.cut();
    for (const ClientCensus::Client& client : census.clients()) {
      if (newest.at(client.id()) != &client) continue;
      for (int i = 0; i < std::min(client.sayings_size(), client.revisions_size()); ++i) {
        // The index came from another process, so it may be out of range.
        if (std::cmp_greater_equal(client.sayings(i), census.sayings_size())) continue;
        const ClientCensus::Saying& mirror_state =
            census.sayings(static_cast<int>(client.sayings(i)));
        const GroupKey key = {mirror_state.refused_revision() == 0, mirror_state.name(),
                              mirror_state.prefix(), mirror_state.link(), mirror_state.source()};
        AddToGroup(client, mirror_state, client.revisions(i), &groups[key]);
        if (std::ssize(groups) <= kClientGroupsMax) continue;
        // The last group can never be among the first kClientGroupsMax again, so the remaining
        // groups are complete.
        groups.erase(std::prev(groups.end()));
        cut = true;
      }
    }
  }
  for (auto& [key, group] : groups) {
    // Without sorting, the addresses would change places whenever one of the clients reports.
    std::sort(group.mutable_peers()->begin(), group.mutable_peers()->end());
    overview->mutable_clients()->Add(std::move(group));
  }
  overview->set_clients_cut(cut);
}

}  // namespace holdfast::server
