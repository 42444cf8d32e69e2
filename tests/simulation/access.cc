// Revocations (G6): of a user of the cluster, and of the credentials that gateways mirror.
#include "client/ctl/exit_code.h"
#include "tests/simulation/data_clients.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

using Arguments = std::vector<std::string>;

// The one key that the guest may write, but not read.
constexpr char kDropBox[] = "/drop-box";

constexpr absl::Duration kLateEffectTime = absl::Seconds(40);

const State kGuestDenied("a revoked user is denied");
const State kGuestDeniedByAgent("the agent denies a revoked user");
const State kGuestWatchEnds("a revocation ends a watch");

// Each of these may be repeated, and fails harmlessly if it has been done.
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

// A command that has timed out may still take effect, for example when a paused member continues.
CommandResult ChangeAccess(World& world, const Arguments& command) {
  CommandResult result = world.Run(command);
  if (!result.ok() && result.exit_code != ctl::kRefused)
    world.access_uncertain_until = Now() + kLateEffectTime;
  return result;
}

void GrantGuest(World& world) {
  const int store = world.cluster.store().number;
  world.guest_revoked_since = kNever;
  bool is_certain = Now() > world.access_uncertain_until;
  for (const Arguments& command : GrantCommands()) {
    const CommandResult result = ChangeAccess(world, command);
    is_certain =
        is_certain && (result.ok() || result.errors.find("already exists") != std::string::npos);
  }
  if (is_certain && store == world.cluster.store().number) world.guest_allowed_since = Now();
}

void ReadAsGuest(World& world, const Endpoint& endpoint, Dice& dice) {
  auto request = RequestFor<etcdserverpb::RangeRequest>(kData);
  request.set_serializable(dice.OneIn(2));
  const Moment began = Now();
  const absl::Status status = ReadAndRecord(world, endpoint, kData, request);
  // Only a linearizable read at a member knows of the newest change.
  const bool is_exact = !request.serializable() && !endpoint.is_agent && !world.recovering;
  const Moment settled =
      world.IsHealthy(began - kRevocationTime, Now()) ? began - kRevocationTime : -kNever;
  if (world.guest_revoked_since < (is_exact ? began : settled)) {
    if (!status.ok()) return (endpoint.is_agent ? kGuestDeniedByAgent : kGuestDenied).Reach();
    Violate("G6/revoked-user-reads", "guest read through {} at {}, and was revoked at {}",
            endpoint.name, SecondsText(began), SecondsText(world.guest_revoked_since));
  }
  if (absl::IsPermissionDenied(status) && world.guest_allowed_since < settled) {
    Violate("G13/allowed-user-is-denied", "{} denied guest at {}", endpoint.name,
            SecondsText(began));
  }
  // A user that was deleted and added again needs a new token.
  if (!status.ok() && dice.OneIn(3)) endpoint.client->ForgetToken();
}

// One of the calls that the guest's role never allows.
etcdserverpb::TxnRequest ForbiddenCall(Dice& dice) {
  etcdserverpb::TxnRequest call;
  etcdserverpb::TxnRequest* const inner =
      dice.OneIn(2) ? call.add_success()->mutable_request_txn() : &call;
  const bool holds = dice.OneIn(2);
  etcdserverpb::Compare& compare = *inner->add_compare();
  compare.set_key(fmt::format("{}never-written", kData));
  compare.set_version(holds ? 0 : 1);
  etcdserverpb::RequestOp& operation = holds ? *inner->add_success() : *inner->add_failure();
  switch (dice.Below(4)) {
    case 0:
      operation.mutable_request_range()->set_key("/started");
      break;
    case 1:
      operation.mutable_request_range()->set_key(kData);
      operation.mutable_request_range()->set_range_end(std::string(1, '\0'));
      break;
    case 2:
      operation.mutable_request_put()->set_key("/forbidden");
      break;
    default:
      operation.mutable_request_put()->set_key(kDropBox);
      operation.mutable_request_put()->set_prev_kv(true);
  }
  return call;
}

void WriteAsGuest(World& world, const Endpoint& endpoint, Dice& dice) {
  const Moment began = Now();
  if (dice.OneIn(2)) {
    const etcdserverpb::TxnRequest call = ForbiddenCall(dice);
    if (endpoint.client->Txn(call).ok())
      Violate("G6/forbidden-call-succeeds", "{} through {}", call.ShortDebugString(),
              endpoint.name);
    return;
  }
  etcdserverpb::PutRequest put;
  put.set_key(kDropBox);
  if (endpoint.client->Put(put).ok() && world.guest_revoked_since < began &&
      world.guest_may_not_write && !world.recovering) {
    Violate("G6/revoked-user-writes", "guest wrote through {} at {}, and was revoked at {}",
            endpoint.name, SecondsText(began), SecondsText(world.guest_revoked_since));
  }
}

void WatchAsGuest(World& world, const Endpoint& endpoint) {
  const auto watch = endpoint.client->Watch(RequestFor<etcdserverpb::WatchCreateRequest>(kData),
                                            absl::Seconds(20));
  bool delivered = false;
  for (etcdserverpb::WatchResponse response; watch->Read(&response);) {
    if (response.canceled()) {
      if (delivered && world.guest_allowed_since == kNever) kGuestWatchEnds.Reach();
      return;
    }
    delivered = true;
    if (response.events().empty() || world.cluster.stores().size() > 1) continue;
    const Moment allowed_until =
        world.guest_revoked_since + (endpoint.is_agent ? kRevocationTime : absl::ZeroDuration());
    const std::string value = Brief(response.events().rbegin()->kv().value());
    const bool is_secret = std::ranges::any_of(world.seen.writings, [&](const Writing& writing) {
      return writing.value == value && writing.began > allowed_until;
    });
    if (is_secret && (!endpoint.is_agent || world.IsHealthy(world.guest_revoked_since, Now()))) {
      Violate("G6/revoked-user-watches", "guest got {} through {}, and was revoked at {}", value,
              endpoint.name, SecondsText(world.guest_revoked_since));
    }
  }
}

}  // namespace

void SetUpAccess(World& world) {
  if (world.settings.auth) GrantGuest(world);
}

void StartGuest(World& world, Dice dice) {
  StartBesideAgent(world, "guest", dice, [&world](Dice own) {
    const std::vector<Endpoint> endpoints = OpenEndpoints(world, "guest", kAgentTokenPort);
    for (; !world.settling; Sleep(own.Seconds(0.1, 1.5))) {
      if (own.OneIn(20)) WatchAsGuest(world, own.Pick(endpoints));
      own.Pick({ReadAsGuest, WriteAsGuest})(world, own.Pick(endpoints), own);
    }
  });
}

void RevokeGuest(World& world, Dice dice) {
  const Turn turn(world.granting);
  const int store = world.cluster.store().number;
  world.guest_allowed_since = kNever;
  const Arguments command =
      dice.Pick<Arguments>({{"role", "revoke-permission", "reader", kData, "--prefix"},
                            {"role", "delete", "reader"},
                            {"user", "revoke-role", "guest", "reader"},
                            {"user", "passwd", "guest", "--new-user-password", "another"},
                            {"user", "delete", "guest"}});
  const bool is_certain = Now() > world.access_uncertain_until;
  if (ChangeAccess(world, command).ok() && is_certain && store == world.cluster.store().number &&
      !world.recovering) {
    world.guest_revoked_since = Now();
    world.guest_may_not_write = command[1] != "revoke-permission";
    // A role with the name of a deleted one is another role, which nobody holds.
    for (size_t i = 0; i < 2 && command[0] == "role" && command[1] == "delete"; ++i)
      ChangeAccess(world, GrantCommands()[i]);
  }
  Sleep(dice.Seconds(2, 30));
  GrantGuest(world);
}

// Gateways reject a value that begins with "invalid", and then have to withdraw later changes.
void ChangeCredential(World& world, Dice dice) {
  const std::string key = fmt::format("{}k{}", kCredentials, dice.Below(kCredentialKeys));
  if (dice.OneIn(3)) {
    world.Run({"del", key});
  } else if (!dice.OneIn(8)) {
    world.Run({"put", key, world.NewValue("secret")});
  } else {
    const std::string policy = fmt::format("{}policy", kCredentials);
    world.Run({"put", policy, world.NewValue("invalid")});
    Sleep(dice.Seconds(5, 30));
    world.Require("the repair of " + policy, [&] { return world.Run({"del", policy}).ok(); });
  }
}

}  // namespace holdfast::simulation
