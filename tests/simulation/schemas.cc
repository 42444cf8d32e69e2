// Writers under a schema that keeps changing, and their checker (G12).
#include <nlohmann/json.hpp>

#include "tests/simulation/data_clients.h"
#include "tests/simulation/steps.h"
#include "tests/simulation/world.h"

namespace holdfast::simulation {
namespace {

constexpr const char* kTypedKey = "/typed/number";
constexpr const char* kTypedSchemaKey = "holdfast/rules/holdfast/schemas//typed/number";
// The operator alternates between 0 to kTypedMiddle and kTypedMiddle to twice that.
constexpr int64_t kTypedMiddle = 5;
constexpr int kTypedWriters = 3;

const State kSchemaRefuses("a schema refuses a write");
const State kUntakenBranchMisfits("only the branch that does not run has a bad value");

// The transaction reads the schema, and so tells which one applied to it. Its other branch, which
// never runs, has a value that fits no schema.
etcdserverpb::TxnRequest TypedWrite(int64_t number) {
  etcdserverpb::TxnRequest txn;
  *txn.add_success()->mutable_request_range() =
      RequestFor<etcdserverpb::RangeRequest>(kTypedSchemaKey);
  etcdserverpb::PutRequest& put = *txn.add_success()->mutable_request_put();
  put.set_key(kTypedKey);
  put.set_value(std::to_string(number));
  *txn.add_failure()->mutable_request_put() = put;
  txn.mutable_failure(0)->mutable_request_put()->set_value("2,500");
  return txn;
}

void WriteTypedValue(World& world, const Member& member, Dice& dice) {
  const Moment began = Now();
  const auto number = static_cast<int64_t>(dice.Below(2 * kTypedMiddle + 1));
  const auto result = EtcdClient(member.Address(), world.RootUser()).Txn(TypedWrite(number));
  const bool is_refused = absl::IsFailedPrecondition(result.status) &&
                          result.status.ToString().contains("does not fit");
  if (is_refused) kSchemaRefuses.Reach();
  if (number == kTypedMiddle) {
    Judge<"G13/schema-refuses-a-fitting-value">()
        .Unless(world.StoreDuring(began, Now()) == nullptr, kBetweenStores)
        .Expect(!is_refused && !absl::IsAborted(result.status), "{}", result.status.ToString());
  }
  if (!result.ok() || result->responses(0).response_range().kvs().empty()) return;
  kUntakenBranchMisfits.Reach();
  const auto record = nlohmann::json::parse(result->responses(0).response_range().kvs(0).value());
  const auto schema = nlohmann::json::parse(record["json"].get<std::string>());
  Judge<"G12/stored-value-does-not-fit">().Expect(
      schema["minimum"] <= number && number <= schema["maximum"],
      "revision {} has stored {} under the schema {}", result->header().revision(), number,
      schema.dump());
}

}  // namespace

void StartTypedWriters(World& world, Dice dice) {
  for (int i = 0; i < kTypedWriters; ++i) {
    world.StartClient("typed", dice.Fork(), [&world](Dice own) {
      for (; !world.settling; Sleep(own.Seconds(0, 0.3))) {
        if (!world.cluster.Members().empty())
          WriteTypedValue(world, *own.Pick(world.cluster.Members()), own);
      }
    });
  }
  world.StartClient("typer", dice.Fork(), [&world](Dice own) {
    for (int64_t low = 0; !world.settling; low = kTypedMiddle - low, Sleep(own.Seconds(0, 2))) {
      world.RunQuietly({"rule", "set", kTypedKey, "--type=integer", fmt::format("--min={}", low),
                        fmt::format("--max={}", low + kTypedMiddle), "--accept"});
    }
  });
}

}  // namespace holdfast::simulation
