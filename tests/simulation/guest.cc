// Clients of the user `guest`, whose calls must be allowed or denied as the operator has decided
// (G6, G13).
#include "holdfast/client.h"
#include "tests/simulation/data_clients.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

constexpr std::string_view kOnItsWay = "the change of access may still be on its way";

const State kGuestDenied("a revoked user is denied");
const State kGuestDeniedByAgent("the agent denies a revoked user");
const State kGuestWatchEnds("a revocation ends a watch");
const State kGuestTooOld("a member refuses a user because its permissions are too old");
const State kGuestForgets("a mirror that is denied access forgets its data");

bool IsNeverRevoked(const World& world) {
  return world.guest.allowed_since != kNever && world.guest.first_revoked_at == kNever;
}

void ReadAsGuest(World& world, const Endpoint& endpoint, Dice& dice) {
  auto request = RequestFor<etcdserverpb::RangeRequest>(kData);
  request.set_serializable(dice.OneIn(2));
  const Moment began = Now();
  const absl::Status status = ReadAndRecord(world, endpoint, kData, request);
  // Only a linearizable read at a member is certain to see the newest permissions.
  const bool is_exact = !request.serializable() && !endpoint.is_agent && !world.recovering;
  const Moment settled =
      world.IsHealthy(began - kRevocationTime, Now()) ? began - kRevocationTime : -kNever;
  if (world.guest.revoked_since < began) {
    if (!status.ok()) (endpoint.is_agent ? kGuestDeniedByAgent : kGuestDenied).Reach();
    Judge<"G6/revoked-user-reads">()
        .Unless(!is_exact && world.guest.revoked_since >= settled, kOnItsWay)
        .Expect(!status.ok(), "guest read through {}, and was revoked at {}", endpoint.name,
                SecondsText(world.guest.revoked_since));
  }
  const bool is_too_old = std::ranges::any_of(world.cluster.Members(), [&](const Member* member) {
    return member->name() == endpoint.name && world.cluster.Members().size() > 1 &&

           member->isolated_at + world.guest.age_limit + absl::Seconds(1) < began;
  });
  if (is_too_old) {
    kGuestTooOld.Reach();
    Judge<"G6/old-permissions-are-used">()
        .Unless(world.recoveries.Overlap(began - kHealingTime, Now()),
                "the member may be the only voter")
        .Expect(!status.ok(), "by {}", endpoint.name);
  }
  if (world.guest.allowed_since != kNever) {
    Judge<"G13/allowed-user-is-denied">()
        .Unless(world.guest.allowed_since >= settled && !IsNeverRevoked(world), kOnItsWay)
        .Expect(!absl::IsPermissionDenied(status), "{} denied guest", endpoint.name);
  }
  // A user that was deleted and added again needs a new token.
  if (!status.ok() && world.guest.revoked_since == kNever && dice.OneIn(3))
    endpoint.client->ForgetToken();
}

// Returns a random transaction that the guest's role never allows.
etcdserverpb::TxnRequest ForbiddenCall(const World& world, Dice& dice) {
  etcdserverpb::TxnRequest call;
  etcdserverpb::TxnRequest* const inner =
      dice.OneIn(2) ? call.add_success()->mutable_request_txn() : &call;
  const bool holds = dice.OneIn(2);
  etcdserverpb::Compare& compare = *inner->add_compare();
  compare.set_key(fmt::format("{}never-written", kData));
  compare.set_version(holds ? 0 : 1);
  etcdserverpb::RequestOp& operation = holds ? *inner->add_success() : *inner->add_failure();
  switch (dice.Below(world.guest.foreign_lease == 0 ? 4 : 5)) {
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
    case 3:
      operation.mutable_request_put()->set_key(kDropBox);
      operation.mutable_request_put()->set_prev_kv(true);
      break;
    default:
      operation.mutable_request_put()->set_key(kDropBox);
      operation.mutable_request_put()->set_lease(world.guest.foreign_lease);
  }
  return call;
}

void WriteAsGuest(World& world, const Endpoint& endpoint, Dice& dice) {
  const Moment began = Now();
  if (dice.OneIn(2)) {
    const etcdserverpb::TxnRequest call = ForbiddenCall(world, dice);
    Judge<"G6/forbidden-call-succeeds">().Expect(!endpoint.client->Txn(call).ok(), "{} through {}",
                                                 call.ShortDebugString(), endpoint.name);
    return;
  }
  etcdserverpb::PutRequest put;
  put.set_key(kDropBox);
  const bool is_written = endpoint.client->Put(put).ok();
  if (world.guest.revoked_since >= began || !world.guest.may_not_write) return;
  Judge<"G6/revoked-user-writes">()
      .Unless(world.StoreDuring(world.guest.revoked_since, Now()) == nullptr, kBetweenStores)
      .Expect(!is_written, "guest wrote through {}, and was revoked at {}", endpoint.name,
              SecondsText(world.guest.revoked_since));
}

// Checks that `value`, the last one that a watch has delivered, was written before any revocation.
void CheckGuestWatch(const World& world, const Endpoint& endpoint, Moment created_at,
                     const std::string& value) {
  const Moment revoked_at =
      std::min(world.guest.revoked_since,
               created_at < world.guest.tokens_ending_at ? world.guest.tokens_ended_at : kNever);
  if (revoked_at == kNever) return;
  const Moment allowed_until =
      revoked_at + (endpoint.is_agent ? kRevocationTime : absl::ZeroDuration());
  const bool is_secret = std::ranges::any_of(world.seen.writes, [&](const ObservedWrite& writing) {
    return writing.value == value && writing.began > allowed_until;
  });
  Judge<"G6/revoked-user-watches">()
      .Unless(world.StoreDuring(revoked_at, Now()) == nullptr, kBetweenStores)
      .Unless(endpoint.is_agent && !world.IsHealthy(revoked_at, Now()), kDuringFault)
      .Expect(!is_secret, "guest got {} through {}, and was revoked at {}", value, endpoint.name,
              SecondsText(revoked_at));
}

void WatchAsGuest(World& world, const Endpoint& endpoint) {
  const auto watch = endpoint.client->Watch(RequestFor<etcdserverpb::WatchCreateRequest>(kData),
                                            absl::Seconds(20));
  Moment created_at = kNever;
  std::string value;
  for (etcdserverpb::WatchResponse response; watch->Read(&response);) {
    if (response.canceled()) {
      CheckGuestWatch(world, endpoint, created_at, value);
      if (created_at != kNever && world.guest.allowed_since == kNever) kGuestWatchEnds.Reach();
      if (IsNeverRevoked(world))
        Judge<"G13/allowed-user-is-denied">().Expect(
            response.cancel_reason().find("permission denied") == std::string::npos,
            "{} ended a watch", endpoint.name);
      endpoint.client->ForgetToken();
      return;
    }
    created_at = std::min(created_at, Now());
    if (response.events().empty()) continue;
    value = AbbreviateValue(response.events().rbegin()->kv().value());
    CheckGuestWatch(world, endpoint, created_at, value);
  }
}

// A wrong password must fail however often it is tried.
void MistypePassword(const Endpoint& endpoint) {
  for (int i = 0; i < 2; ++i) {
    Judge<"G6/wrong-password-passes">().Expect(!endpoint.client->LogIn("mistyped"), "at {}",
                                               endpoint.name);
  }
}

void MirrorAsGuest(World& world) {
  ClientOptions options = world.LibraryOptions();
  options.credentials = Credentials::Password("guest", kPassword);
  options.prefixes = {
      {kData, Policy::Latest().MemoryOnly().StartupWait(kNever).ForgetWhenDenied(kForgetTime)}};
  const auto client = Client::Open(options);
  if (!client.ok()) return;
  for (bool was_forgotten = false; !world.settling; Sleep(absl::Milliseconds(250))) {
    const bool is_forgotten = (*client)->mirror(kData)->status().forgotten;
    if (std::exchange(was_forgotten, is_forgotten) || !is_forgotten) continue;
    kGuestForgets.Reach();
    world.guest.forgot_at = Now();
    Judge<"G5/mirror-forgets-without-cause">().Expect(
        Now() >= world.guest.first_revoked_at + kForgetTime, "it was not denied for long enough");
  }
}

}  // namespace

void StartGuest(World& world, Dice dice) {
  StartOnAgentHost(world, "guest", dice, [&world](Dice own) {
    const std::vector<Endpoint> endpoints = OpenEndpoints(world, "guest", kAgentTokenPort);
    Spawn([&world, watcher = own.Fork()]() mutable {
      const std::vector<Endpoint> others = OpenEndpoints(world, "guest", kAgentTokenPort);
      for (; !world.settling; Sleep(watcher.Seconds(0.1, 3)))
        WatchAsGuest(world, watcher.Pick(others));
    });
    for (; !world.settling; Sleep(own.Seconds(0.1, 1.5))) {
      if (own.OneIn(30)) MistypePassword(own.Pick(endpoints));
      own.Pick({ReadAsGuest, WriteAsGuest})(world, own.Pick(endpoints), own);
    }
    Sleep(kNever);
  });
}

void StartGuestMirror(World& world, Dice dice) {
  world.StartClient("guest-mirror", dice, [&world](Dice) { MirrorAsGuest(world); });
}

}  // namespace holdfast::simulation
