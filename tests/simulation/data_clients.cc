// Steps that write and read ordinary keys, with the library or as plain etcd clients of a member or
// of the agent.
#include "tests/simulation/data_clients.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/strings.h"
#include "holdfast/client.h"
#include "tests/simulation/history_recorder.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

constexpr uint64_t kDataKeys = 6;
// This is more than the number of entries that a member keeps when it truncates its log.
constexpr int kBurstWrites = 5500;
constexpr int kBurstWritesInFlight = 250;

const State kUnknownOutcome("a write has an unknown outcome");
const State kDeduplicated("a retried write is deduplicated");
const State kCompareFails("a compare fails");
const State kStaleRead("a read in an outage reports its age");

std::string DataKey(Dice& dice) { return fmt::format("{}k{}", kData, dice.Below(kDataKeys)); }

std::string DataValue(World& world, Dice& dice) {
  return world.NewValue("data") + std::string(dice.OneIn(100) ? dice.Below(50'000) : 0, '.');
}

class LibraryUser {
 public:
  LibraryUser(World& world, Dice dice) : world_(world), dice_(dice) {}

  void Run() {
    ClientOptions options = world_.LibraryOptions();
    options.batch_stream = !dice_.OneIn(3);
    options.exactly_once = !dice_.OneIn(4);
    options.endpoint_choice = dice_.Pick({EndpointChoice::kNearest, EndpointChoice::kRandom});
    client_ = Client::Open(options).value();
    const double pause =
        world_.settings.theme == Theme::kBenchmark ? 1 : dice_.Pick({0.1, 0.5, 2.0});
    while (!world_.settling) {
      const std::string key = DataKey(dice_);
      (this->*dice_.Pick({&LibraryUser::Put, &LibraryUser::Put, &LibraryUser::Swap,
                          &LibraryUser::Delete, &LibraryUser::Get, &LibraryUser::Get}))(key);
      Sleep(dice_.Seconds(0, pause));
    }
  }

 private:
  ObservedWrite& BeginWriting(const std::string& key, const std::optional<std::string>& value) {
    return world_.seen.writes.emplace_back(
        ObservedWrite{.user = name_,
                      .key = key,
                      .value = value ? std::optional(AbbreviateValue(*value)) : std::nullopt,
                      .began = Now()});
  }

  template <class Result>
  void EndWriting(ObservedWrite& writing, const absl::StatusOr<Result>& result) {
    writing.ended = Now();
    CheckCallSucceeds(world_, writing.began, result.status());
    if (!result.ok()) {
      const bool is_unknown =
          MaybeCommitted(result.status()) || absl::IsAlreadyExists(result.status());
      if (is_unknown) kUnknownOutcome.Reach();
      if (!is_unknown) writing.outcome = ObservedWrite::Outcome::kRejected;
      return;
    }
    if (result->deduplicated) kDeduplicated.Reach();
    writing.outcome = ObservedWrite::Outcome::kDone;
    writing.revision = static_cast<int64_t>(result->token.revision);
    token_ = result->token;
    token_at_ = writing.began;
  }

  ObservedRead& AddReading(const std::string& range, Moment began, uint64_t revision,
                           const std::vector<Entry>& entries) {
    ObservedRead& reading =
        world_.seen.reads.emplace_back(ObservedRead{.user = name_,
                                                    .path = name_,
                                                    .range = range,
                                                    .began = began,
                                                    .ended = Now(),
                                                    .revision = static_cast<int64_t>(revision)});
    for (const Entry& entry : entries) {
      reading.values[entry.key] = AbbreviateValue(entry.value);
      modified_at_[entry.key] = static_cast<int64_t>(entry.mod_revision);
    }
    return reading;
  }

  // Over a long distance, connecting and logging in alone can take a second.
  WriteOptions RandomDeadline() {
    return {.deadline = absl::Seconds(dice_.Pick({world_.settings.distant ? 2 : 1, 5, 20}))};
  }

  void Put(const std::string& key) {
    const std::string value = DataValue(world_, dice_);
    ObservedWrite& writing = BeginWriting(key, value);
    absl::StatusOr<WriteResult> result = client_->Put(key, value, RandomDeadline());
    if (MaybeCommitted(result.status()) && dice_.OneIn(2)) {
      if (auto resolved = client_->Resolve(result.status()); resolved.ok())
        result = std::move(resolved);
    }
    EndWriting(writing, result);
  }

  void Delete(const std::string& key) {
    ObservedWrite& writing = BeginWriting(key, std::nullopt);
    const absl::StatusOr<WriteResult> result = client_->Delete(key, RandomDeadline());
    EndWriting(writing, result);
    if (!result.ok() || result->deleted > 0) return;
    writing.outcome = ObservedWrite::Outcome::kRejected;
    AddReading(key, writing.began, result->token.revision, {}).linearizable = true;
  }

  void Swap(const std::string& key) {
    const std::string value = DataValue(world_, dice_);
    ObservedWrite& writing = BeginWriting(key, value);
    const int64_t expected = modified_at_[key];
    writing.if_modified_at = expected;
    const absl::StatusOr<TxnResult> result =
        client_->Commit(Txn()
                            .If({Compare::ModRevision(key).Equal(expected)})
                            .Then({Op::Put(key, value)})
                            .Else({Op::Get(key)}),
                        RandomDeadline());
    EndWriting(writing, result);
    if (!result.ok() || result->succeeded) return;
    kCompareFails.Reach();
    writing.outcome = ObservedWrite::Outcome::kRejected;
    modified_at_[key] = 0;
    AddReading(key, writing.began, result->token.revision, result->results.at(0).range.entries)
        .linearizable = true;
    Judge<"G3/compare-is-wrong">().Expect(modified_at_[key] != expected,
                                          "{} was refused, but its compare held",
                                          AbbreviateValue(value));
  }

  void Get(const std::string& key) {
    ReadOptions options = dice_.Pick(
        {ReadOptions::Linearizable(), ReadOptions::Linearizable().OrStale(absl::InfiniteDuration()),
         ReadOptions::Bounded(dice_.Seconds(0.2, 10)), ReadOptions::AtLeast(token_)});
    const std::string range = dice_.OneIn(3) ? kData : key;
    const Moment began = Now();
    const auto result =
        client_->Range(range == key ? RangeQuery::Key(key) : RangeQuery::Prefix(range), options);
    const bool has_old_token = options.level() == ReadOptions::Level::kAtLeast &&
                               world_.StoreDuring(token_at_, Now()) == nullptr;
    const bool is_tight =
        options.level() == ReadOptions::Level::kBounded && options.max_age() < kFreshWithin;
    CheckCallSucceeds(world_, began, result.status(),
                      has_old_token ? "its token may be of another store"
                      : is_tight    ? "it accepts less age than fresh data may have"
                                    : "");
    if (!result.ok()) return;
    ObservedRead& reading =
        AddReading(range, began, result->fresh.revision(), result->value.entries);
    reading.linearizable =
        options.level() == ReadOptions::Level::kLinearizable && !options.or_stale();
    if (result->fresh.proof() == Proof::kProven) reading.age = result->fresh.MaxAge();
    if (reading.age > kFreshWithin && reading.age != absl::InfiniteDuration()) kStaleRead.Reach();
    if (options.level() == ReadOptions::Level::kBounded) {
      reading.requirements.push_back(
          {.check = Judge<"G4/bound-is-exceeded">(), .time = began - options.max_age()});
    }
    // Reverted disks reuse revisions within one incarnation, so a token cannot detect the new
    // store.
    if (options.level() == ReadOptions::Level::kAtLeast) {
      reading.requirements.push_back(
          {.check = Judge<"G3/token-is-ignored">().Unless(has_old_token, kBetweenStores),
           .revision = static_cast<int64_t>(token_.revision)});
    }
  }

  World& world_;
  Dice dice_;
  const std::string name_ = ThisProcess()->name;
  std::unique_ptr<Client> client_;
  Token token_;
  Moment token_at_;
  std::map<std::string, int64_t> modified_at_;
};

bool IsInService(World& world, const Endpoint& endpoint) {
  return endpoint.is_agent ||
         std::ranges::count(world.cluster.Members(), endpoint.name, &Member::name) > 0;
}

void PutPlainly(World& world, const Endpoint& endpoint, Dice& dice) {
  etcdserverpb::PutRequest request;
  request.set_key(DataKey(dice));
  request.set_value(DataValue(world, dice));
  PutAndRecord(world, endpoint, request);
}

// Unlike the library, a plain client fails one call before it replaces an ended token.
void CheckPlainCall(const World& world, const Endpoint& endpoint, Moment began,
                    const absl::Status& status) {
  const bool has_old_token =
      absl::IsUnauthenticated(status) && world.MayHaveEndedToken(endpoint.client->logged_in_at());
  CheckCallSucceeds(world, began, status, has_old_token ? kTokenEnded : "");
}

void ReadPlainly(World& world, const Endpoint& endpoint, Dice& dice) {
  const std::string range =
      dice.Pick<std::string>({DataKey(dice), DataKey(dice), kData, kFreeConfig});
  auto request = RequestFor<etcdserverpb::RangeRequest>(range);
  request.set_serializable(dice.OneIn(2));
  const int64_t newest = world.cluster.store().timeline.last();
  if (dice.OneIn(6))
    request.set_revision(std::max<int64_t>(1, newest - static_cast<int64_t>(dice.Below(50))));
  const Moment began = Now();
  const absl::Status status = ReadAndRecord(world, endpoint, range, request);
  if (request.revision() == 0 && IsInService(world, endpoint))
    CheckPlainCall(world, endpoint, began, status);
}

}  // namespace

std::vector<Endpoint> OpenEndpoints(World& world, const std::string& user, int agent_port) {
  std::vector<Endpoint> endpoints;
  for (const Member& member : world.cluster.machines()) {
    endpoints.push_back(
        {member.name(), std::make_shared<EtcdClient>(member.Address(), user), false});
  }
  if (ThisProcess()->host == world.agent.host) {
    const auto client = std::make_shared<EtcdClient>(LoopbackFor(ThisProcess(), agent_port), user);
    endpoints.insert(endpoints.end(), endpoints.size(), {"the agent", client, true});
  }
  return endpoints;
}

const Endpoint& PickMember(World& world, const std::vector<Endpoint>& endpoints, Dice& dice) {
  return *std::ranges::find(endpoints, dice.Pick(world.cluster.Members())->name(), &Endpoint::name);
}

void StartOnAgentHost(World& world, std::string_view stem, Dice dice,
                      const std::function<void(Dice)>& body) {
  // The agent starts within the same two seconds, if the run has one.
  Sleep(absl::Seconds(3));
  if (world.agent.host == nullptr) return world.StartClient(stem, dice, body);
  const std::string name = world.NewValue(stem);
  LogStory("starts {} beside the agent", name);
  StartProcess(world.agent.host, name, [body, dice] {
    body(dice);
    return 0;
  });
}

Case WithAgentHolds(const World& world, const Case& check, const std::string& range, Moment from,
                    Moment to) {
  return check
      .Unless(!world.agent.guards_off && InRange(range, kConfig) &&
                  world.guarded.Overlap(from - kDeliveryTime, to),
              "its owner has set a guard, which the change exceeds")
      .When(world.StoreDuring(-kNever, to) == nullptr, "after-replacement");
}

void CheckCallSucceeds(const World& world, Moment began, const absl::Status& status,
                       std::string_view excuse) {
  Judge<"G13/healthy-cluster-fails-call">()
      .Unless(!world.IsHealthy(began, Now()), kDuringFault)
      .Unless(!excuse.empty(), excuse)
      .Unless(absl::IsResourceExhausted(status) && world.MayLackSpace(began, Now()), kOutOfSpace)
      .Unless(absl::IsUnauthenticated(status) && world.MayHaveEndedToken(began), kTokenEnded)
      .Expect(status.ok(), "{}", status.ToString());
}

const ObservedWrite& PutAndRecord(World& world, const Endpoint& endpoint,
                                  const etcdserverpb::PutRequest& request) {
  ObservedWrite& writing =
      world.seen.writes.emplace_back(ObservedWrite{.user = endpoint.User(),
                                                   .key = request.key(),
                                                   .value = AbbreviateValue(request.value()),
                                                   .ttl = absl::Seconds(request.holdfast_ttl()),
                                                   .began = Now()});
  const auto rpc = endpoint.client->Put(request);
  writing.ended = Now();
  // These are the errors for which docs/run/recover.md says that the write had no effect.
  const bool rejected =
      rpc.status.message() == "etcdserver: no leader" || absl::IsResourceExhausted(rpc.status) ||
      absl::IsFailedPrecondition(rpc.status) || absl::IsPermissionDenied(rpc.status);
  if (world.settings.auth) {
    Judge<"G13/valid-token-is-refused">()
        .Unless(world.MayHaveEndedToken(endpoint.client->logged_in_at()), kTokenEnded)
        .Expect(!absl::IsUnauthenticated(rpc.status), "by {}", endpoint.name);
  }
  if (InRange(request.key(), kData) && IsInService(world, endpoint))
    CheckPlainCall(world, endpoint, writing.began, rpc.status);
  if (rejected) writing.outcome = ObservedWrite::Outcome::kRejected;
  if (!rpc.ok()) return writing;
  writing.outcome = ObservedWrite::Outcome::kDone;
  writing.revision = rpc->header().revision();
  return writing;
}

absl::Status ReadAndRecord(World& world, const Endpoint& endpoint, const std::string& range,
                           const etcdserverpb::RangeRequest& request) {
  const Moment began = Now();
  auto rpc = endpoint.client->Range(request);
  if (!rpc.ok()) return rpc.status;
  const bool is_past = request.revision() != 0;
  const std::string consistency = rpc.trailers["holdfast-consistency"];
  ObservedRead& reading = world.seen.reads.emplace_back(
      ObservedRead{.user = "",
                   .path = endpoint.name,
                   .range = range,
                   .began = began,
                   .ended = Now(),
                   .revision = is_past ? request.revision() : rpc->header().revision(),
                   .values = ValuesOf(rpc.response),
                   .from_mirror = !consistency.empty()});
  if (is_past) return absl::OkStatus();
  reading.linearizable =
      reading.from_mirror ? consistency == "linearizable" : !request.serializable();
  if (!reading.from_mirror || reading.linearizable) reading.user = endpoint.User();
  // An etcd client does not see the trailer in which the agent admits that a read is stale.
  if (endpoint.is_agent && !request.serializable()) {
    const Case current =
        Judge<"G17/agent-is-behind">().Unless(!world.IsHealthy(began, Now()), kDuringFault);
    reading.requirements.push_back(
        {.check = WithAgentHolds(world, current, range, began, Now()), .time = began});
  }
  if (rpc.trailers["holdfast-proof"] == "proven") {
    // The age was measured at some time during the call.
    reading.age = absl::Milliseconds(std::stoll(rpc.trailers["holdfast-age-ms"])) + (Now() - began);
  }
  return absl::OkStatus();
}

std::string Endpoint::User() const { return is_agent ? name : ""; }

void StartLibraryClient(World& world, Dice dice) {
  world.StartClient("library", dice, [&world](Dice own) { LibraryUser(world, own).Run(); });
}

void StartEtcdClient(World& world, Dice dice) {
  StartOnAgentHost(world, "etcd-client", dice, [&world](Dice own) {
    const std::vector<Endpoint> endpoints = OpenEndpoints(world, world.RootUser());
    while (!world.settling) {
      (own.OneIn(3) ? PutPlainly : ReadPlainly)(world, own.Pick(endpoints), own);
      Sleep(own.Seconds(0, 1));
    }
  });
}

void WriteBurst(World& world, Dice /*dice*/) {
  LogStory("writes {} times to one key", kBurstWrites);
  const std::unique_ptr<Client> client = Client::Open(world.LibraryOptions()).value();
  int in_flight = 0;
  for (int sent = 0; sent < kBurstWrites || in_flight > 0; Sleep(absl::Milliseconds(20))) {
    for (; sent < kBurstWrites && in_flight < kBurstWritesInFlight; ++sent, ++in_flight) {
      client->Put("/burst", "x", {},
                  [&in_flight](const absl::StatusOr<WriteResult>&) { --in_flight; });
    }
  }
}

}  // namespace holdfast::simulation
