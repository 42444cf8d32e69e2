// A client that implements the protocol of write sessions itself. It behaves as if its network
// delivered old requests again and its virtual machine were cloned. No write may take effect twice,
// and the response to a request id must never change (G1, docs/internals/write-sessions.md).
#include <algorithm>

#include "tests/simulation/data_clients.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

// This is less than the shortest --session-ttl of a run.
constexpr absl::Duration kSessionLifeMin = absl::Seconds(50);
constexpr size_t kRequestsRepeated = 10;

const State kLateCopyRejected("a late copy of an acknowledged write is refused");
const State kCloneRejected("a write of a cloned client is refused");
const State kRejectionRepeated("a refused write gets the same refusal again");

class SessionClient {
 public:
  SessionClient(World& world, Dice dice) : world_(world), dice_(dice) {}

  void Run() {
    // Some clients keep waiting for one response, and only repeat that request.
    const bool only_repeats = dice_.OneIn(4);
    for (; !world_.settling; Sleep(dice_.Seconds(0, 0.6))) {
      const Store& store = world_.cluster.store();
      // Reverted disks keep the session, and forget some of its writes.
      if (store.number != store_ && (store.rank == rank_ || dice_.OneIn(40))) session_ = 0;
      if (session_ == 0 || (is_closed_ && dice_.OneIn(5))) {
        Open();
      } else if (requests_.empty() || (!only_repeats && dice_.OneIn(2))) {
        Send(NewRequest());
      } else if (only_repeats || !dice_.OneIn(4)) {
        Send(OldRequest());
      } else if (!dice_.OneIn(10)) {
        SendAsClone(OldRequest());
      } else {
        is_closed_ = true;
        Connect().CloseSession(session_);
      }
    }
  }

 private:
  struct Request {
    uint64_t sequence = 0;
    uint64_t lowest_unacknowledged = 0;
    etcdserverpb::PutRequest put;
    ObservedWrite* writing = nullptr;
    std::optional<std::string> response;
  };

  EtcdClient& Connect() { return *PickMember(world_, endpoints_, dice_).client; }

  void Open() {
    store_ = world_.cluster.store().number;
    rank_ = world_.cluster.store().rank;
    used_at_ = Now();
    session_ = Connect().OpenSession();
    if (store_ != world_.cluster.store().number) session_ = 0;
    requests_.clear();
    lowest_ = 1;
    is_closed_ = false;
  }

  Request MakeRequest(uint64_t sequence, uint64_t lowest) {
    Request request = {sequence, lowest, {}, nullptr, {}};
    request.put.set_key(fmt::format("/stamped/k{}", dice_.Below(3)));
    request.put.set_value(world_.NewValue("stamped"));
    request.writing = &world_.seen.writes.emplace_back(ObservedWrite{
        .user = "", .key = request.put.key(), .value = request.put.value(), .began = Now()});
    return request;
  }

  Request& NewRequest() {
    const uint64_t sequence = requests_.size() + 1;
    lowest_ = std::max(lowest_, sequence - dice_.Below(std::min<uint64_t>(sequence, 8)));
    Request& request = requests_.emplace_back(MakeRequest(sequence, lowest_));
    // The lease does not exist yet.
    if (dice_.OneIn(6)) request.put.set_lease(static_cast<int64_t>(dice_.Next() >> 1U));
    return request;
  }

  Request& OldRequest() {
    return requests_[requests_.size() - 1 -
                     dice_.Below(std::min(requests_.size(), kRequestsRepeated))];
  }

  RpcResult<etcdserverpb::PutResponse> Call(const Request& request) {
    return Connect().Put(request.put, fmt::format("{:x}-{}-{}-{:x}", session_, request.sequence,
                                                  request.lowest_unacknowledged,
                                                  std::hash<std::string>()(request.put.value())));
  }

  void Send(Request& request) {
    const Moment began = Now();
    const int rank = world_.cluster.store().rank;
    const int store = world_.cluster.store().number;
    auto result = Call(request);
    if (store != world_.cluster.store().number) return;
    const std::string& deduplicated = result.trailers["holdfast-deduplicated"];
    if (deduplicated.empty()) return CheckUndecided(request, result.status);
    used_at_ = began;
    const std::string response =
        fmt::format("{} at revision {}", result.status.ToString(), result->header().revision());
    Judge<"G1/session-outlives-its-store">().Expect(rank == rank_, "{} was answered: {}",
                                                    request.put.value(), response);
    if (request.response.has_value()) {
      Judge<"G1/response-changes">().Expect(deduplicated != "0" && request.response == response,
                                            "{} got {}, and then {}", request.put.value(),
                                            *request.response, response);
      if (!result.ok()) kRejectionRepeated.Reach();
      return;
    }
    request.response = response;
    request.writing->ended = Now();
    request.writing->outcome =
        result.ok() ? ObservedWrite::Outcome::kDone : ObservedWrite::Outcome::kRejected;
    request.writing->revision = result->header().revision();
    if (request.put.lease() != 0) Connect().GrantLease(5, request.put.lease());
  }

  void CheckUndecided(const Request& request, const absl::Status& status) const {
    const auto mentions = [&](const char* name) {
      return status.message().find(name) != std::string::npos;
    };
    if (mentions("SESSION_ACKNOWLEDGED")) kLateCopyRejected.Reach();
    const bool is_alive = !is_closed_ && store_ == world_.cluster.store().number &&
                          Now() < used_at_ + kSessionLifeMin;
    const bool is_lost = status.ok() || mentions("SESSION_FORKED") ||
                         (mentions("SESSION_EXPIRED") && is_alive) ||
                         (mentions("SESSION_ACKNOWLEDGED") && request.sequence >= lowest_);
    Judge<"G1/response-is-lost">().Expect(!is_lost, "{} got {}", request.put.value(),
                                          status.ToString());
  }

  // Sends a different write with the same sequence number, and acknowledges all earlier ones, as a
  // cloned client would.
  void SendAsClone(const Request& original) {
    if (!original.response.has_value()) return;
    const Request clone = MakeRequest(original.sequence, original.sequence);
    const int store = world_.cluster.store().number;
    const absl::Status status = Call(clone).status;
    if (absl::IsAborted(status)) kCloneRejected.Reach();
    Judge<"G1/write-is-lost">()
        .Unless(store != world_.cluster.store().number, kBetweenStores)
        .Expect(!status.ok(), "{} got the response of another write", clone.put.value());
  }

  World& world_;
  Dice dice_;
  const std::vector<Endpoint> endpoints_ = OpenEndpoints(world_, world_.RootUser());
  uint64_t session_ = 0;
  int store_ = 0;
  int rank_ = 0;
  bool is_closed_ = false;
  Moment used_at_;
  uint64_t lowest_ = 1;
  std::deque<Request> requests_;
};

}  // namespace

void StartSessionClient(World& world, Dice dice) {
  world.StartClient("session-client", dice,
                    [&world](Dice own) { SessionClient(world, own).Run(); });
}

}  // namespace holdfast::simulation
