// Steps in which the operator revokes access (G6). They change the permissions of the user `guest`,
// and the credentials that gateways mirror.
#include "ctl/common/exit_code.h"
#include "tests/simulation/data_clients.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

using Arguments = std::vector<std::string>;

constexpr absl::Duration kLateEffectTime = absl::Seconds(40);
// How long a member is kept from receiving a change. It is too short to cause an election.
constexpr absl::Duration kLateTime = absl::Milliseconds(400);
constexpr absl::Duration kAgeLimit = absl::Seconds(5);

// Returns the commands that grant the guest access. Each may be repeated, and fails harmlessly if
// it has already been done.
const std::vector<Arguments>& GrantCommands() {
  static const std::vector<Arguments> commands = {
      {"role", "add", "reader"},
      {"role", "grant-permission", "reader", "read", kData, "--prefix"},
      {"user", "add", fmt::format("guest:{}", kPassword)},
      {"user", "passwd", "guest", "--new-user-password", kPassword},
      {"role", "grant-permission", "reader", "write", kDropBox},
      {"user", "grant-role", "guest", "reader"}};
  return commands;
}

// Runs a command that changes the guest's access. If the command times out, it may still take
// effect later, for example when a paused member resumes. The guest's access is then uncertain for
// a while.
CommandResult ChangeAccess(World& world, const Arguments& command) {
  CommandResult result = world.Run(command);
  if (!result.ok() && result.exit_code != ctl::kRefused)
    world.guest.uncertain_until = Now() + kLateEffectTime;
  return result;
}

void GrantGuest(World& world) {
  const int store = world.cluster.store().number;
  world.guest.revoked_since = kNever;
  bool is_certain = Now() > world.guest.uncertain_until;
  for (const Arguments& command : GrantCommands()) {
    const CommandResult result = ChangeAccess(world, command);
    is_certain =
        is_certain && (result.ok() || result.errors.find("already exists") != std::string::npos);
  }
  if (is_certain && store == world.cluster.store().number) world.guest.allowed_since = Now();
}

// Waits until the cluster is healthy. Gives up if the faults continue.
void AwaitHealth(const World& world) {
  for (const Moment until = Now() + kHealingTime; Now() < until && !world.IsHealthy(Now(), Now());)
    Sleep(absl::Seconds(1));
}

void BeginRevocation(World& world) {
  world.guest.allowed_since = kNever;
  world.guest.first_revoked_at = std::min(world.guest.first_revoked_at, Now());
}

// Runs a command while one member receives the change late, and then immediately writes to that
// member as the guest. Returns the status of that write, or nullopt if something else may have
// affected it.
std::optional<absl::Status> WriteAfterLateChange(World& world, const Arguments& command,
                                                 Dice& dice) {
  const size_t disturbances = world.faults.count() + world.recoveries.count();
  const Member* const late = dice.Pick(world.cluster.Members());
  EtcdClient client(late->Address(), "guest");
  if (!client.LogIn(kPassword)) return std::nullopt;
  for (const Member* other : world.cluster.Members())
    SetLinkCut(other->host, late->host, other != late);
  Spawn([] {
    Sleep(kLateTime);
    HealLinks();
  });
  const bool is_changed = ChangeAccess(world, command).ok();
  etcdserverpb::PutRequest put;
  put.set_key(kDropBox);
  const absl::Status status = client.Put(put).status;
  Sleep(2 * kLateTime);
  const bool is_undisturbed = disturbances == world.faults.count() + world.recoveries.count();
  return is_changed && is_undisturbed ? std::optional(status) : std::nullopt;
}

}  // namespace

void SetUpAccess(World& world) {
  if (!world.settings.auth) return;
  GrantGuest(world);
  if (world.settings.limits_guest &&
      world.Run({"auth", "limit", "user", "guest", "--max-age", absl::FormatDuration(kAgeLimit)})
          .ok())
    world.guest.age_limit = kAgeLimit;
  EtcdClient client(world.cluster.Members().front()->Address(), world.RootUser());
  etcdserverpb::PutRequest put;
  put.set_key("/owned");
  put.set_lease(client.GrantLease(3600)->id());
  if (client.Put(put).ok()) world.guest.foreign_lease = put.lease();
}

// A write must be checked against the permissions at its position in the log, whichever member
// receives it.
void ChangeAccessBehindMember(World& world, Dice dice) {
  const OperatorLock lock(world.granting);
  const OperatorLock cutting(world.cutting);
  AwaitHealth(world);
  if (!world.IsHealthy(Now(), Now()) || world.guest.allowed_since == kNever) return;
  const Periods::Scope fault(world.faults);
  BeginRevocation(world);
  constexpr std::string_view kDisturbed = "the command has failed, or met another fault";
  const auto revoked =
      WriteAfterLateChange(world, {"user", "revoke-role", "guest", "reader"}, dice);
  Judge<"G6/revoked-user-writes">()
      .Unless(!revoked.has_value(), kDisturbed)
      .Expect(revoked != absl::OkStatus(), "right after the revocation");
  const auto granted = WriteAfterLateChange(world, {"user", "grant-role", "guest", "reader"}, dice);
  Judge<"G13/allowed-user-is-denied">()
      .Unless(!granted.has_value(), kDisturbed)
      .Expect(!absl::IsPermissionDenied(granted.value_or(absl::OkStatus())),
              "right after the grant");
  GrantGuest(world);
}

// The guest's mirror must keep its data while the member that it reaches cannot prove the denial.
void RevokeGuestInOutage(World& world, Dice dice) {
  const OperatorLock lock(world.granting);
  const OperatorLock cutting(world.cutting);
  AwaitHealth(world);
  if (!world.IsHealthy(Now(), Now()) || world.cluster.Members().size() == 1) return;
  const Periods::Scope fault(world.faults);
  // The isolation below is one more fault.
  const size_t disturbances = world.faults.count() + world.recoveries.count() + 1;
  const Moment began = Now();
  const bool was_allowed =
      world.guest.allowed_since < began - kHealingTime || world.guest.first_revoked_at == kNever;
  BeginRevocation(world);
  ChangeAccess(world, {"user", "revoke-role", "guest", "reader"});
  Sleep(dice.Seconds(0, 3));
  const bool loses_quorum = dice.OneIn(2);
  Isolate(world,
          loses_quorum ? world.cluster.Members() : std::vector{dice.Pick(world.cluster.Members())},
          dice.Seconds(15, 80));
  // The time without a quorum must not count toward kForgetTime. One member may be cut off and back
  // between two attempts of the mirror, while the others have proven the denial throughout.
  if (loses_quorum) Sleep(kForgetTime / 2);
  Judge<"G5/mirror-forgets-in-outage">()
      .Unless(!was_allowed, "an earlier denial may still count")
      .Unless(disturbances != world.faults.count() + world.recoveries.count(),
              "another fault may hide the member that is cut off")
      .Expect(world.guest.forgot_at <= began, "it forgot at {}",
              SecondsText(world.guest.forgot_at));
  GrantGuest(world);
}

void EndTokens(World& world, Dice dice) {
  const OperatorLock lock(world.granting);
  const Periods::Scope fault(world.faults);
  const Moment began = Now();
  const Periods::Scope change(world.token_changes);
  if (!world.Run({"auth", "end-tokens", dice.Pick({"guest", "--all"})}).ok()) return;
  world.guest.tokens_ending_at = began;
  world.guest.tokens_ended_at = Now();
}

void RevokeGuest(World& world, Dice dice) {
  const OperatorLock lock(world.granting);
  const int store = world.cluster.store().number;
  BeginRevocation(world);
  const Arguments command =
      dice.Pick<Arguments>({{"role", "revoke-permission", "reader", kData, "--prefix"},
                            {"role", "delete", "reader"},
                            {"user", "revoke-role", "guest", "reader"},
                            {"user", "passwd", "guest", "--new-user-password", "another"},
                            {"user", "delete", "guest"}});
  const bool is_certain = Now() > world.guest.uncertain_until;
  // Deleting the user also deletes its age limit.
  if (command[1] == "delete") world.guest.age_limit = kNever;
  if (ChangeAccess(world, command).ok() && is_certain && store == world.cluster.store().number &&
      !world.recovering) {
    world.guest.revoked_since = Now();
    world.guest.may_not_write = command[1] != "revoke-permission";
    // A new role with the name of a deleted one is a different role, which no user holds.
    for (size_t i = 0; i < 2 && command[0] == "role" && command[1] == "delete"; ++i)
      ChangeAccess(world, GrantCommands()[i]);
  }
  Sleep(dice.Seconds(2, dice.OneIn(4) ? 90 : 30));
  GrantGuest(world);
}

// Gateways reject a value that begins with "invalid". They must then stop serving the keys that
// change later.
void ChangeCredential(World& world, Dice dice) {
  const std::string key = fmt::format("{}k{}", kCredentials, dice.Below(kCredentialKeys));
  if (dice.OneIn(3)) {
    world.Run({"del", key});
  } else if (!dice.OneIn(8)) {
    world.Run({"put", key, world.NewValue("secret")});
  } else {
    const Periods::Scope period(world.invalid_credentials);
    const std::string policy = fmt::format("{}policy", kCredentials);
    world.Run({"put", policy, world.NewValue("invalid")});
    Sleep(dice.Seconds(5, 30));
    world.Require("the repair of " + policy, [&] { return world.Run({"del", policy}).ok(); });
  }
}

}  // namespace holdfast::simulation
