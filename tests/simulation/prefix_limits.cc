// A writer under a limited prefix, and the checker of the members' counts (G2, G19).
#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "tests/simulation/data_clients.h"
#include "tests/simulation/steps.h"
#include "tests/simulation/world.h"

namespace holdfast::simulation {
namespace {

constexpr int64_t kTenantKeysMax = 12;
constexpr int64_t kTenantBytesMax = 3000;

const State kPrefixIsFull("the limit of a prefix rejects a write");
const State kLimitedPrefixRolledBack("a limited prefix is rolled back");

std::pair<int64_t, int64_t> Recount(const etcdserverpb::RangeResponse& all) {
  size_t bytes = 0;
  for (const mvccpb::KeyValue& one : all.kvs())
    bytes += one.key().size() + one.value().size() + one.holdfast_metadata().size();
  return {all.kvs_size(), bytes};
}

// Returns false if the member cannot tell, or is still counting.
bool CompareCounts(World& world, const Member& member) {
  const Moment began = Now();
  const CommandResult list = world.RunQuietly({"-w", "json", "rule", "list"}, member.Address());
  if (!list.ok()) return false;
  const nlohmann::json rules = nlohmann::json::parse(list.output);
  EtcdClient client(member.Address(), world.RootUser());
  for (const nlohmann::json& limited : rules["limits"]) {
    std::string prefix;
    absl::Base64Unescape(limited["prefix"].get<std::string>(), &prefix);
    auto request = RequestFor<etcdserverpb::RangeRequest>(prefix);
    request.set_revision(rules["header"]["revision"]);
    request.set_serializable(true);
    const auto all = client.Range(request);
    if (!all.ok() || limited["counting"] == true) return false;
    const auto [keys, bytes] = Recount(all.response);
    Judge<"G2/count-differs">()
        .Unless(world.StoreDuring(began, Now()) == nullptr, kBetweenStores)
        .Expect(limited["keys"] == keys && limited["bytes"] == bytes,
                "{} has {} keys with {} bytes under {}, but reports {}", member.name(), keys, bytes,
                prefix, limited.dump());
  }
  return true;
}

// The transaction reads the prefix before and after its write, because a rollback may exceed
// limits.
void WriteAsTenant(World& world, const Member& member, Dice& dice) {
  const Moment began = Now();
  EtcdClient client(member.Address(), world.RootUser());
  etcdserverpb::TxnRequest txn;
  *txn.add_success()->mutable_request_range() = RequestFor<etcdserverpb::RangeRequest>("/tenant/");
  const std::string folder = fmt::format("/tenant/{}/", dice.Below(3));
  if (dice.OneIn(15)) {
    *txn.add_success()->mutable_request_delete_range() =
        RequestFor<etcdserverpb::DeleteRangeRequest>(folder);
  } else {
    etcdserverpb::PutRequest& put = *txn.add_success()->mutable_request_put();
    put.set_key(folder + std::to_string(dice.Below(8)));
    put.set_value(world.NewValue("tenant") + "." + std::string(dice.Below(500), 'v'));
    if (dice.OneIn(8)) put.set_lease(client.GrantLease(3)->id());
  }
  *txn.add_success()->mutable_request_range() = RequestFor<etcdserverpb::RangeRequest>("/tenant/");
  const auto result = client.Txn(txn);
  if (absl::IsResourceExhausted(result.status)) kPrefixIsFull.Reach();
  if (!result.ok()) return;
  const auto [had_keys, had_bytes] = Recount(result->responses(0).response_range());
  const auto [keys, bytes] = Recount(result->responses(2).response_range());
  Judge<"G19/prefix-outgrows-its-limit">()
      .Unless(world.StoreDuring(began, Now()) != &world.cluster.stores().front(),
              "a later store may be older than the limit")
      .Expect(keys <= std::max(had_keys, kTenantKeysMax) &&
                  bytes <= std::max(had_bytes, kTenantBytesMax),
              "{} keys with {} bytes", keys, bytes);
}

}  // namespace

void StartTenant(World& world, Dice dice) {
  world.Run({"put", "/tenant/1/0", "before the limit"});
  if (!world
           .Run({"rule", "limit", "/tenant/", fmt::format("--max-keys={}", kTenantKeysMax),
                 fmt::format("--max-bytes={}", kTenantBytesMax)})
           .ok())
    return;
  // This limit is never reached. It has the keys of all other steps counted too.
  world.Run({"rule", "limit", "/", "--max-bytes=1T"});
  world.StartClient("tenant", dice, [&world](Dice own) {
    for (; !world.settling; Sleep(own.Seconds(0, 0.6))) {
      if (world.cluster.Members().empty()) continue;
      const Member& member = *own.Pick(world.cluster.Members());
      WriteAsTenant(world, member, own);
      if (own.OneIn(15)) CompareCounts(world, member);
      if (!own.OneIn(25)) continue;
      const std::string to = std::to_string(world.cluster.store().timeline.last() - 10);
      if (world.RunQuietly({"rollback", "/tenant/", "--to", to, "--yes"}).ok())
        kLimitedPrefixRolledBack.Reach();
    }
  });
  world.has_limits = true;
}

void SettleCounts(World& world) {
  if (!world.has_limits) return;
  for (const Member* member : world.cluster.Members())
    world.Require("the counts of " + member->name(), [&] { return CompareCounts(world, *member); });
}

}  // namespace holdfast::simulation
