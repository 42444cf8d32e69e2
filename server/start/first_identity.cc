#include "server/start/first_identity.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <utility>

#include "base/log.h"
#include "base/strings.h"
#include "server/config/data_dir.h"
#include "server/peers/known_peers.h"
#include "server/start/join.h"
#include "server/start/repair.h"
#include "wire/link/messenger.h"

namespace holdfast::server {
namespace {

// Adds the last known peers, because the flags list the members at the first start, and the cluster
// may have grown or moved since.
Config WithKnownPeers(Config config) {
  for (const std::string& text : ReadKnownPeers(config.data_dir)) {
    const absl::StatusOr<Url> url = ParseUrl(text);
    if (!url.ok() || std::ranges::count(config.initial_advertise_peer_urls, *url) > 0) continue;
    config.initial_cluster.push_back({.name = text, .peer_urls = {*url}});
  }
  return config;
}

bool IsWholeLog(const storage::Damage& damage, const std::string& data_dir) {
  return damage.file == data_dir && damage.first_index == Index(1);
}

// A restore or a member's data in the parent directory means that --data-dir is not what the
// operator meant. DataDir::Open checks the subdirectories.
absl::Status CheckNothingAbove(const std::string& data_dir) {
  std::error_code ignored;
  const std::filesystem::path above = std::filesystem::weakly_canonical(
      std::filesystem::absolute(data_dir, ignored) / "..", ignored);
  const bool restore = std::filesystem::exists(above / "restore/plan.json", ignored);
  if (!restore && !std::filesystem::exists(above / "member.json", ignored)) return absl::OkStatus();
  return absl::FailedPreconditionError(fmt::format(
      "{0} is empty, but {1} holds {2}. Refusing to bootstrap a new, empty cluster next to it: "
      "move the contents of {1} into {0}, or start with --data-dir={1}",
      data_dir, above.string(), restore ? "a restored backup" : "the data of a member"));
}

// Returns the store that a restored cluster replaces (decision 029).
absl::StatusOr<Predecessor> PredecessorOf(Messenger* messenger, const RestorePlan& plan,
                                          uint64_t cluster_id) {
  if (!plan.source.known()) return Predecessor();
  // The other restored members may be running at those URLs already.
  const auto leads_another_cluster = [cluster_id](const ClusterView& view) {
    return view.linearizable && view.cluster_id != cluster_id;
  };
  const absl::Status down =
      CheckNobodyResponds(messenger, plan.source_urls, plan.source, leads_another_cluster);
  if (down.ok() && !plan.replaces) {
    LOG_INFO("the store {} is down, so its clients use this copy if they can reach no other",
             plan.source.ToText());
    return Predecessor{.restored_from = plan.source};
  }
  if (down.ok()) {
    LOG_INFO("this cluster replaces the store {}, whose members stop once this one is in use",
             plan.source.ToText());
    Predecessor predecessor = {.store = plan.source, .given_up = plan.source_urls};
    predecessor.given_up.insert(predecessor.given_up.end(), plan.given_up.begin(),
                                plan.given_up.end());
    return predecessor;
  }
  if (plan.replaces) {
    return absl::FailedPreconditionError(
        fmt::format("the backup was restored with --replace-source, but its cluster is running: "
                    "{}. Nothing was changed. Stop that cluster, or restore again with --copy",
                    base::Message(down)));
  }
  LOG_WARN(
      "the cluster that the backup was taken of is running: {}. This cluster is an independent "
      "copy, and does not replace it. Keep that cluster's clients away from this one",
      base::Message(down));
  return Predecessor();
}

}  // namespace

absl::StatusOr<Identity> FindIdentity(Messenger* messenger, const Config& config,
                                      const std::optional<RestorePlan>& restore) {
  const absl::StatusOr<std::optional<DataDir::Owner>> found = DataDir::ReadOwner(config.data_dir);
  if (!found.ok()) return found.status();
  if (found->has_value()) return IdentityOf(config, **found);
  const bool joins = config.initial_cluster_state == ClusterState::kExisting;
  if (!joins && !restore.has_value()) {
    if (absl::Status status = CheckNothingAbove(config.data_dir); !status.ok()) return status;
  }
  absl::StatusOr<Identity> identity = restore.has_value() ? RestoredIdentity(config, *restore)
                                      : joins             ? Join(messenger, config)
                                                          : IdentityOf(config);
  if (!identity.ok() || joins) return identity;
  const std::vector<UrlAnswer> answers = AskOthers(messenger, config, identity->self);
  if (WasAddedAgain(answers, config, *identity)) return Join(messenger, config);
  if (absl::Status fresh = CheckNeverStarted(answers, config, *identity); !fresh.ok()) return fresh;
  identity->is_tentative = !restore.has_value() && !answers.empty();
  if (identity->is_tentative && config.force_new_cluster) {
    return absl::FailedPreconditionError(
        fmt::format("--force-new-cluster needs a member that has data, but {} is empty. Choose "
                    "another member, or restore a backup",
                    config.data_dir));
  }
  if (restore.has_value()) {
    absl::StatusOr<Predecessor> predecessor =
        PredecessorOf(messenger, *restore, identity->cluster_id);
    if (!predecessor.ok()) return predecessor.status();
    identity->predecessor = *std::move(predecessor);
    identity->predecessor.revision_from_clock = restore->revision_from_clock;
  }
  return identity;
}

absl::Status SecondStoreError(const std::string& data_dir, NodeId connecting_member) {
  return storage::DamageError(
      {.part = storage::Damage::Part::kLog,
       .file = data_dir,
       .first_index = Index(1),
       .what = fmt::format(
           "member {:x} knows this member as part of a larger cluster, so the directory was "
           "emptied or put back and has run as a second store "
           "(docs/internals/recovery.md)",
           connecting_member.value)});
}

absl::Status CheckForDamage(const std::string& data_dir) {
  const absl::StatusOr<std::optional<RepairPlan>> plan = ReadRepairPlan(data_dir);
  if (!plan.ok()) return plan.status();
  std::optional<storage::Damage> damage = ReadDamageMarker(data_dir);
  if (!damage.has_value() && plan->has_value()) {
    damage.emplace();
    damage->file = data_dir;
    damage->what = "its repair was not finished";
  }
  return damage.has_value() ? storage::DamageError(*damage) : absl::OkStatus();
}

absl::Status RebuildSelf(Messenger* messenger, const Config& flags, const storage::Damage& damage) {
  const Config config = WithKnownPeers(flags);
  absl::StatusOr<std::optional<DataDir::Owner>> owner = DataDir::ReadOwner(config.data_dir);
  // If the identity file is damaged, the other members know which member this was.
  if (storage::DamageOf(owner.status()).has_value()) owner = std::optional<DataDir::Owner>();
  if (!owner.ok()) return owner.status();
  const absl::StatusOr<std::optional<RepairPlan>> plan = ReadRepairPlan(config.data_dir);
  if (!plan.ok()) return plan.status();
  absl::StatusOr<Identity> self;
  if (owner->has_value()) {
    // The marker file keeps a later start from overlooking the damage if the disk becomes readable
    // again. A rebuild plan has the same effect, and with a plan the directory may already belong
    // to the new, undamaged member.
    const absl::Status written =
        plan->has_value()
            ? absl::OkStatus()
            : WriteDamageMarker(config.data_dir, damage, messenger->runtime()->WallTime());
    if (!written.ok()) {
      LOG_WARN("cannot record the damage in the data directory: {}", base::Message(written));
    }
    // A member that has run as a cluster of its own has the id that its flags give. The real
    // cluster may have replaced that id.
    const bool second_store = IsWholeLog(damage, config.data_dir) && !plan->has_value();
    self = second_store ? FormerIdentity(messenger, config) : IdentityOf(flags, **owner);
  } else if (plan->has_value()) {
    self = Identity{.cluster_id = (*plan)->cluster_id, .self = (*plan)->old_id, .bootstrap = {}};
  } else {
    self = FormerIdentity(messenger, config);
  }
  if (!self.ok()) return self.status();
  return RepairMember(messenger, config, *self, damage);
}

absl::Status ReplaceIntactSelf(Messenger* messenger, const Config& flags) {
  if (flags.force_new_cluster) return absl::FailedPreconditionError("--force-new-cluster is set");
  const absl::StatusOr<Identity> self = FindIdentity(messenger, flags, std::nullopt);
  if (!self.ok()) return self.status();
  // Without a quorum, the member should soon serve its stale data again.
  return RepairMember(messenger, WithKnownPeers(flags), *self, std::nullopt,
                      {.give_up = absl::Seconds(5)});
}

}  // namespace holdfast::server
