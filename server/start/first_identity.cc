#include "server/start/first_identity.h"

#include <utility>

#include "base/log.h"
#include "base/strings.h"
#include "server/config/data_dir.h"
#include "server/start/join.h"
#include "server/start/repair.h"

namespace holdfast::server {

absl::StatusOr<Identity> FindIdentity(Messenger* messenger, const Config& config,
                                      const std::optional<RestorePlan>& restore) {
  const absl::StatusOr<std::optional<DataDir::Owner>> found = DataDir::ReadOwner(config.data_dir);
  if (!found.ok()) return found.status();
  if (found->has_value()) return IdentityOf(config, **found);
  const bool joins = config.initial_cluster_state == ClusterState::kExisting;
  absl::StatusOr<Identity> identity = restore.has_value() ? RestoredIdentity(config, *restore)
                                      : joins             ? Join(messenger, config)
                                                          : IdentityOf(config);
  if (!identity.ok() || joins) return identity;
  if (absl::Status fresh = CheckNeverStarted(messenger, config, *identity); !fresh.ok())
    return fresh;
  return identity;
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

absl::Status RepairSelf(Messenger* messenger, const Config& config, const storage::Damage& damage) {
  absl::StatusOr<std::optional<DataDir::Owner>> owner = DataDir::ReadOwner(config.data_dir);
  // Who it was, the others know.
  if (storage::DamageOf(owner.status()).has_value()) owner = std::optional<DataDir::Owner>();
  if (!owner.ok()) return owner.status();
  const absl::StatusOr<std::optional<RepairPlan>> plan = ReadRepairPlan(config.data_dir);
  if (!plan.ok()) return plan.status();
  absl::StatusOr<Identity> self;
  if (owner->has_value()) {
    // So that no later start can overlook it, should the disk read once more.
    if (absl::Status noted = WriteDamageMarker(config.data_dir, damage); !noted.ok()) {
      LOG_WARN("cannot note the damage: {}", base::Message(noted));
    }
    self = IdentityOf(config, **owner);
  } else if (plan->has_value()) {
    self = Identity{.cluster_id = (*plan)->cluster_id, .self = (*plan)->old_id, .bootstrap = {}};
  } else {
    self = FormerIdentity(messenger, config);
  }
  if (!self.ok()) return self.status();
  return RepairMember(messenger, config, *self, damage);
}

}  // namespace holdfast::server
