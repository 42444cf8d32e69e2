// Steps that write keys with a lease or an expiry, and the checker that none of these keys is
// deleted early (G7) or stays forever (G13), in the store or in a mirror.
#include <algorithm>

#include "holdfast/client.h"
#include "tests/simulation/data_clients.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

constexpr char kLeased[] = "/leased/";
constexpr char kExpiring[] = "/expiring/";
// A healthy cluster may delete a key this much later than it is due.
constexpr absl::Duration kDeletionTime = absl::Seconds(4);
// A member may count this much of an outage against a lease before it notices the outage.
constexpr absl::Duration kOutageNoticed = absl::Milliseconds(500);
// The cluster's time reaches a mirror over the network, and so may be this late there.
constexpr absl::Duration kMirrorTimeLag = absl::Seconds(2);

const State kMirrorHidesKey("a stale mirror hides a key that has expired");
const State kMirrorKeepsLease("a stale mirror serves a key with a lease");
const State kLeaseExpires("a lease expires");
const State kLeaseOutlivesFault("a lease is renewed through a fault");
const State kKeyExpires("a key expires");
const State kKeyExpiresWithWrongClock("a key expires while a member's clock is wrong");

void HoldLease(World& world, const std::vector<Endpoint>& endpoints, Dice& dice) {
  const absl::Duration ttl = absl::Seconds(dice.Pick({3, 5, 10}));
  const Moment began = Now();
  const auto lease = dice.Pick(endpoints).client->GrantLease(absl::ToInt64Seconds(ttl));
  if (!lease.ok()) return;
  etcdserverpb::PutRequest put;
  put.set_value(world.NewValue("held"));
  put.set_key(kLeased + put.value());
  put.set_lease(lease->id());
  LeaseUse& use =
      world.seen.leases.emplace_back(LeaseUse{.key = put.key(), .ttl = ttl, .renewed_at = began});
  PutAndRecord(world, dice.Pick(endpoints), put);
  for (const Moment until = Now() + dice.Seconds(0, 30); Now() < until;) {
    // Some renewals arrive just as the lease expires.
    Sleep(dice.OneIn(3) ? ttl + dice.Seconds(-0.05, 0.2)
                        : ttl * static_cast<double>(1 + dice.Below(8)) / 10);
    const Moment sent = Now();
    const auto renewal = dice.Pick(endpoints).client->KeepAlive(lease->id());
    if (renewal.ok() && renewal->ttl() <= 0) break;
    if (!renewal.ok()) continue;
    use.renewed_at = sent;
    use.confirmed_at = Now();
    if (world.faults.Overlap(began, sent)) kLeaseOutlivesFault.Reach();
  }
  use.last_try_at = Now();
  if (!dice.OneIn(4)) return;
  use.revoked_at = Now();
  dice.Pick(endpoints).client->RevokeLease(lease->id());
}

// Returns the deletion that directly follows the key's version with this value, or null if there is
// none. That version is the vector element before the result. No client deletes these keys.
const Version* DeletionOf(const Timeline& timeline, const std::string& key,
                          const std::optional<std::string>& value) {
  const std::vector<Version>& versions = timeline.VersionsOf(key);
  for (size_t i = 1; i < versions.size(); ++i) {
    if (versions[i - 1].value == value && !versions[i].value.has_value() &&
        timeline.HasEvents(versions[i - 1].revision, versions[i].revision))
      return &versions[i];
  }
  return nullptr;
}

// Returns the earliest time at which the lease may end. A lease counts only the time in which it
// could have been renewed.
Moment EndOfLease(const World& world, const LeaseUse& use) {
  Moment end = use.renewed_at + use.ttl;
  for (const auto& [from, to] : world.lease_outages) {
    if (from > use.confirmed_at && from + kOutageNoticed < end)
      end = std::max(end, to + (end - from) - kOutageNoticed);
  }
  return std::min(end, use.revoked_at);
}

void CheckDeletion(const World& world, const std::string& key, const Version& deletion,
                   Moment earliest, Moment latest, bool is_of_this_store) {
  Judge<"G7/key-expires-early">()
      .Unless(!is_of_this_store, kBetweenStores)
      .Expect(deletion.seen_at >= earliest, "{} was deleted by {}, and had to live until {}", key,
              SecondsText(deletion.seen_at), SecondsText(earliest));
  Judge<"G13/key-expires-late">()
      .Unless(!world.IsHealthy(earliest - absl::Seconds(10), deletion.seen_at), kDuringFault)
      .Expect(deletion.seen_at <= latest + kDeletionTime, "{} was due at {}, and deleted at {}",
              key, SecondsText(latest), SecondsText(deletion.seen_at));
}

void CheckLifetimesIn(const World& world, const Store& store) {
  const Timeline& timeline = store.timeline;
  for (const LeaseUse& use : world.seen.leases) {
    const Version* const deletion =
        DeletionOf(timeline, use.key, use.key.substr(std::string_view(kLeased).size()));
    if (deletion == nullptr) continue;
    if (use.revoked_at == kNever) kLeaseExpires.Reach();
    CheckDeletion(world, use.key, *deletion, EndOfLease(world, use), use.last_try_at + use.ttl,
                  world.StoreDuring(use.renewed_at, use.confirmed_at) == &store);
  }
  for (const ObservedWrite& writing : world.seen.writes) {
    const Version* const deletion = InRange(writing.key, kExpiring)
                                        ? DeletionOf(timeline, writing.key, writing.value)
                                        : nullptr;
    if (deletion == nullptr) continue;
    (world.has_wrong_clock ? kKeyExpiresWithWrongClock : kKeyExpires).Reach();
    const Moment written_at = std::prev(deletion)->seen_at;
    CheckDeletion(world, writing.key, *deletion, writing.began + writing.ttl,
                  written_at + writing.ttl, /*is_of_this_store=*/true);
  }
}

// Reads all keys of the mirror of `prefix`. Only a stale read may lack a key of its revision, and
// only one whose TTL has passed.
void ReadLifetimeMirror(World& world, const Mirror& mirror, const std::string& prefix) {
  const Result<std::vector<Entry>> read = mirror.Scan(prefix);
  if (!Judge<"G16/mirror-fails-read">().Expect(read.ok(), "{}", read.status().ToString())) return;
  ObservedRead& reading = world.seen.reads.emplace_back(
      ObservedRead{.user = "",
                   .path = ThisProcess()->name,
                   .range = prefix,
                   .began = Now(),
                   .ended = Now(),
                   .revision = static_cast<int64_t>(read->fresh.revision()),
                   .from_mirror = true});
  for (const Entry& entry : read->value) reading.values[entry.key] = entry.value;
  if (read->fresh.Within(kFreshWithin)) return;
  for (const Entry& entry : read->value) {
    if (entry.lease != 0) kMirrorKeepsLease.Reach();
    if (entry.expires == 0) continue;
    Judge<"G7/mirror-serves-expired-key">().Expect(
        absl::FromUnixSeconds(entry.expires) + kMirrorTimeLag >= TrueTime(Now()),
        "it served {}, which expired at {}", entry.key, entry.expires);
  }
  for (const ObservedWrite& writing : world.seen.writes) {
    if (!InRange(writing.key, kExpiring) || !InRange(writing.key, prefix) ||
        writing.began + writing.ttl > Now() || reading.values.contains(writing.key)) {
      continue;
    }
    reading.marked.insert(writing.key);
    const Version* const stored =
        world.cluster.store().timeline.Find(writing.key, reading.revision);
    if (stored != nullptr && stored->value.has_value()) kMirrorHidesKey.Reach();
  }
}

}  // namespace

void StartLifetimeMirror(World& world, Dice dice) {
  world.StartClient("lifetime-mirror", dice, [&world](Dice own) {
    ClientOptions options = world.LibraryOptions();
    options.prefixes = {{kExpiring}, {kLeased}};
    absl::StatusOr<std::unique_ptr<Client>> client;
    for (; !world.settling; Sleep(own.Seconds(0.1, 2))) {
      if (!client.ok() || own.OneIn(20)) {
        client = absl::CancelledError("it restarts");
        client = Client::Open(options);
      }
      if (!client.ok()) continue;
      for (const char* const prefix : {kExpiring, kLeased})
        ReadLifetimeMirror(world, *(*client)->mirror(prefix), prefix);
    }
  });
}

void StartLeaseHolder(World& world, Dice dice) {
  StartOnAgentHost(world, "lease-holder", dice, [&world](Dice own) {
    const std::vector<Endpoint> endpoints = OpenEndpoints(world, world.RootUser());
    for (; !world.settling; Sleep(own.Seconds(0.1, 2))) HoldLease(world, endpoints, own);
  });
}

void StartExpiringWriter(World& world, Dice dice) {
  StartOnAgentHost(world, "expiring-writer", dice, [&world](Dice own) {
    const std::vector<Endpoint> endpoints = OpenEndpoints(world, world.RootUser());
    for (; !world.settling; Sleep(own.Seconds(0.1, 4))) {
      etcdserverpb::PutRequest put;
      put.set_value(world.NewValue("brief"));
      // Some keys are written again before they expire.
      put.set_key(kExpiring + (own.OneIn(2) ? put.value() : fmt::format("k{}", own.Below(2))));
      put.set_holdfast_ttl(static_cast<int64_t>(1 + own.Below(20)));
      PutAndRecord(world, own.Pick(endpoints), put);
    }
  });
}

void SettleLifetimes(World& world) {
  const Timeline& timeline = world.cluster.store().timeline;
  world.Await(Judge<"G13/key-never-expires">(), "the end of all leases and expiring keys", [&] {
    return timeline.ValuesAt(kLeased, timeline.last()).empty() &&
           timeline.ValuesAt(kExpiring, timeline.last()).empty();
  });
}

void CheckLifetimes(const World& world) {
  for (const Store& store : world.cluster.stores()) CheckLifetimesIn(world, store);
}

}  // namespace holdfast::simulation
