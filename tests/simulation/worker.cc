// A client that keeps login sessions in Workers KV, through the agent and through members. A logout
// must take effect (G6), and an expired session must not be served as fresh (G7).
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_replace.h"
#include "holdfast/freshness.h"
#include "tests/simulation/data_clients.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

// This is above the size from which the growth guard applies.
constexpr size_t kLargeSessionBytes = 6000;
// Expiry times are whole seconds, and depend on clocks that were read over the network.
constexpr absl::Duration kExpirySlack = absl::Seconds(2);

const State kSessionFromMirror("the agent serves a Workers KV key from its mirror");
const State kSessionStale("Workers KV serves a stale key in an outage");
const State kExpiredSessionHidden("Workers KV hides a key that has expired");

std::string PathOf(const std::string& key) {
  return "/kv/sessions/" + absl::StrReplaceAll(key, {{"%", "%25"}});
}

class Worker {
 public:
  Worker(World& world, Dice dice) : world_(world), dice_(dice) {}

  void Run() {
    const std::string record = fmt::format(R"({{"title": "sessions", "prefix": "{}"}})", kSessions);
    // Status 400 means that an earlier attempt has created the namespace.
    for (int status = 0; status != 200 && status != 400; Sleep(absl::Seconds(1))) {
      status = CallHttp(MemberAddress(), "POST /client/v4/accounts/any/storage/kv/namespaces",
                        login_ + "Content-Type: application/json\r\n", record)
                   .status;
    }
    const Moment writes_large_at = dice_.OneIn(3) ? Now() + dice_.Seconds(5, 40) : kNever;
    for (; !world_.settling; Sleep(dice_.Seconds(0.1, 1))) {
      const std::string key = dice_.Pick({"s0", "s1", "s2", "s%2F3"});
      if (Now() > writes_large_at && !std::exchange(wrote_large_, true)) {
        Write("profile", world_.NewValue("profile") + std::string(kLargeSessionBytes, '.'));
      } else if (!dice_.OneIn(key == "s0" ? 4 : 8)) {
        Read(key);
      } else if (key != "s0") {
        Write(key, dice_.OneIn(2) ? std::optional(world_.NewValue("session")) : std::nullopt);
      } else {
        WriteExpiring(key);
      }
    }
  }

 private:
  std::string MemberAddress() { return dice_.Pick(world_.cluster.Members())->Address(); }
  std::string AgentAddress() const { return LoopbackFor(ThisProcess(), kAgentPort); }

  // Uses the etcd API, because Workers KV allows no TTL below a minute.
  void WriteExpiring(const std::string& key) {
    etcdserverpb::PutRequest put;
    put.set_key(kSessions + key);
    put.set_value(world_.NewValue("session"));
    put.set_holdfast_ttl(static_cast<int64_t>(2 + dice_.Below(10)));
    if (PutAndRecord(world_, dice_.Pick(endpoints_), put).outcome ==
        ObservedWrite::Outcome::kDone) {
      expires_at_ = Now() + absl::Seconds(put.holdfast_ttl());
    }
  }

  void Write(const std::string& key, const std::optional<std::string>& value) {
    ObservedWrite& writing = world_.seen.writes.emplace_back(
        ObservedWrite{.user = "",
                      .key = kSessions + key,
                      .value = value ? std::optional(AbbreviateValue(*value)) : std::nullopt,
                      .began = Now()});
    const int status =
        CallHttp(dice_.OneIn(2) ? AgentAddress() : MemberAddress(),
                 (value ? "PUT " : "DELETE ") + PathOf(key), login_, value.value_or(""))
            .status;
    writing.ended = Now();
    LogStory("{} {}: {}", value ? fmt::format("puts {} bytes into", value->size()) : "deletes", key,
             status);
    if (status == 503) writing.outcome = ObservedWrite::Outcome::kRejected;
    if (status == 200) writing.outcome = ObservedWrite::Outcome::kDone;
  }

  void Read(const std::string& key) {
    const bool through_agent = !dice_.OneIn(3);
    const Moment began = Now();
    HttpResult response =
        CallHttp(through_agent ? AgentAddress() : MemberAddress(), "GET " + PathOf(key), login_);
    const std::string& cache_status = response.headers["cf-cache-status"];
    const bool is_fresh = cache_status == "HIT" || cache_status == "MISS";
    if (key == "s0" && began > expires_at_ && response.status == 404) kExpiredSessionHidden.Reach();
    CheckCallSucceeds(world_, began,
                      response.status == 200 || response.status == 404
                          ? absl::OkStatus()
                          : absl::UnknownError(response.body));
    if (response.status != 200 && (response.status != 404 || key == "s0" || !is_fresh)) return;
    if (is_fresh && response.headers.contains("cf-expiration")) {
      const absl::Time expires =
          absl::FromUnixSeconds(std::stoll(response.headers["cf-expiration"]));
      Judge<"G7/expired-key-is-fresh">().Expect(expires + kExpirySlack >= TrueTime(began),
                                                "{} was served as {}", response.body, cache_status);
    }
    if (cache_status == "HIT") kSessionFromMirror.Reach();
    if (cache_status == "STALE") kSessionStale.Reach();
    ObservedRead& reading = world_.seen.reads.emplace_back(
        ObservedRead{.user = "",
                     .path = through_agent ? "Workers KV at the agent" : "Workers KV at a member",
                     .range = kSessions + key,
                     .began = began,
                     .ended = Now(),
                     .values = {{kSessions + key, AbbreviateValue(response.body)}},
                     .from_mirror = through_agent});
    if (response.status == 404) reading.values.clear();
    if (is_fresh) reading.age = kFreshWithin + (Now() - began);
    if (response.status == 200) {
      const Case logout =
          Judge<"G6/logout-is-delayed">()
              .Unless(!world_.IsHealthy(began - kRevocationTime, Now()), kDuringFault)
              .When(through_agent && world_.cluster.stores().size() > 1, "after-replacement");
      reading.requirements.push_back(
          {.check = logout, .time = began - kRevocationTime, .only_deletions = through_agent});
    }
  }

  World& world_;
  Dice dice_;
  const std::string login_ =
      world_.settings.auth ? fmt::format("Authorization: Basic {}\r\n",
                                         absl::Base64Escape(fmt::format("root:{}", kPassword)))
                           : "";
  const std::vector<Endpoint> endpoints_ = OpenEndpoints(world_, world_.RootUser());
  Moment expires_at_ = kNever;
  bool wrote_large_ = false;
};

}  // namespace

void StartWorker(World& world, Dice dice) {
  StartOnAgentHost(world, "worker", dice, [&world](Dice own) { Worker(world, own).Run(); });
}

}  // namespace holdfast::simulation
