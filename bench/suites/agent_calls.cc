// The part "calls" of `holdfast-bench agent`. One client makes one call at a time, to the member
// and through the agent in alternating intervals, so that other load on the machine affects both.
#include <fmt/format.h>

#include <chrono>
#include <utility>

#include "base/rng.h"
#include "bench/cluster/connect.h"
#include "bench/cluster/monotonic.h"
#include "bench/harness/put_load.h"
#include "bench/suites/agent.h"
#include "etcd/rpc.grpc.pb.h"

namespace holdfast::bench {
namespace {

constexpr char kMirroredCallsPrefix[] = "calls/";
constexpr char kOtherPrefix[] = "other/";
constexpr uint64_t kCallKeys = 1000;

enum class CallOp { kSerializable, kLinearizable, kPutOutside, kPutInside };
// Says when keys outside the agent's prefix are written directly at the member.
enum class OtherWrites { kNone, kAtRate, kBeforeEach };

struct CallKind {
  const char* title;
  CallOp op;
  OtherWrites others;
  const char* goal_metric;  // Null if this kind has no goal.
  double bound;

  bool reads() const { return op == CallOp::kSerializable || op == CallOp::kLinearizable; }
};
constexpr CallKind kCallKinds[] = {
    {"serializable get", CallOp::kSerializable, OtherWrites::kNone, "ratio", 0.6},
    {"linearizable get", CallOp::kLinearizable, OtherWrites::kNone, "ratio", 1.7},
    {"linearizable, amid puts", CallOp::kLinearizable, OtherWrites::kAtRate, "ratio", 1.7},
    {"linearizable, behind a put", CallOp::kLinearizable, OtherWrites::kBeforeEach, nullptr, 0},
    {"put outside the prefix", CallOp::kPutOutside, OtherWrites::kNone, "added", 0.2},
    {"put inside the prefix", CallOp::kPutInside, OtherWrites::kNone, nullptr, 0}};

// One path for calls, either to the member or through the agent, and its results.
struct CallPath {
  std::unique_ptr<etcdserverpb::KV::Stub> stub;
  LatencyHistogram latency = {};
  uint64_t from_mirror = 0;  // Reads marked as served from the mirror at the requested consistency.
};

bool HasTrailer(const grpc::ClientContext& context, const char* name, const char* value) {
  const auto& trailers = context.GetServerTrailingMetadata();
  const auto found = trailers.find(name);
  return found != trailers.end() && found->second == value;
}

class CallPairs {
 public:
  CallPairs(const AgentBenchEnv& env, const AgentProcess& agent, const CallKind& kind)
      : env_(env),
        kind_(kind),
        agent_pid_(agent.pid()),
        mirrored_(env.Shape(kMirroredCallsPrefix)),
        other_(env.Shape(kOtherPrefix)),
        rng_(env.options.seed + env.run),
        member_{.stub = etcdserverpb::KV::NewStub(ConnectChannel(env.member()))},
        agent_{.stub = etcdserverpb::KV::NewStub(ConnectChannel(agent.endpoint()))} {}

  absl::Status Measure(Turn& turn) {
    std::unique_ptr<PutLoad> puts;
    if (kind_.others == OtherWrites::kAtRate) {
      PutLoadOptions load = PutLoadOptionsOf(env_.options, {env_.member()});
      load.key = [](uint64_t n) { return n % kCallKeys; };
      auto started = PutLoad::Start(other_, load, env_.cancelled);
      if (!started.ok()) return started.status();
      puts = *std::move(started);
    }
    if (absl::Status warm = Slices(1); !warm.ok()) return warm;
    for (CallPath* path : {&member_, &agent_}) *path = {.stub = std::move(path->stub)};

    std::vector<pid_t> pids = env_.servers.pids;
    pids.push_back(agent_pid_);
    const CpuSample begin = TakeCpuSample(pids);
    if (absl::Status status = Slices(env_.options.agent.slices); !status.ok()) return status;
    const double others = OtherCores(begin, TakeCpuSample(pids));
    if (puts != nullptr) {
      puts->Stop();
      if (std::string text = puts->Complaint(); !text.empty()) turn.notes.push_back(text);
    }
    Report(others, turn);
    return absl::OkStatus();
  }

 private:
  absl::Status Slices(uint32_t pairs) {
    for (uint32_t i = 0; i < 2 * pairs; ++i) {
      // The order is member, agent, agent, member, so that neither always comes first.
      CallPath& path = (i + 1) / 2 % 2 == 0 ? member_ : agent_;
      const int64_t end_ns = MonotonicNs() + absl::ToInt64Nanoseconds(env_.options.agent.slice);
      do {
        if (env_.cancelled) return absl::CancelledError("interrupted");
        if (absl::Status status = Call(path); !status.ok()) return status;
      } while (MonotonicNs() < end_ns);
    }
    return absl::OkStatus();
  }

  absl::Status Call(CallPath& path) {
    if (!kind_.reads()) {
      return Put(path, kind_.op == CallOp::kPutInside ? mirrored_ : other_, &path.latency);
    }
    if (kind_.others == OtherWrites::kBeforeEach) {
      if (absl::Status status = Put(member_, other_, nullptr); !status.ok()) return status;
    }
    return Get(path);
  }

  absl::Status Get(CallPath& path) {
    etcdserverpb::RangeRequest request;
    mirrored_.WriteKey(rng_.Below(kCallKeys), request.mutable_key());
    request.set_serializable(kind_.op == CallOp::kSerializable);
    etcdserverpb::RangeResponse reply;
    grpc::ClientContext context;
    SetDeadline(context);
    const int64_t sent_ns = MonotonicNs();
    const grpc::Status status = path.stub->Range(&context, request, &reply);
    path.latency.Record(MonotonicNs() - sent_ns);
    if (!status.ok()) return Failure(path, status.error_message());
    if (reply.kvs_size() != 1 || reply.kvs(0).value().size() != mirrored_.value_size()) {
      return Failure(path, "the response lacks " + request.key());
    }
    // Do not count a response that was forwarded, or that the cluster did not confirm as
    // linearizable.
    if (HasTrailer(context, "holdfast-source", "mirror") &&
        (request.serializable() || HasTrailer(context, "holdfast-consistency", "linearizable"))) {
      ++path.from_mirror;
    }
    return absl::OkStatus();
  }

  absl::Status Put(const CallPath& path, const DataShape& shape, LatencyHistogram* latency) {
    const uint64_t key = rng_.Below(kCallKeys);
    etcdserverpb::PutRequest request;
    shape.WriteKey(key, request.mutable_key());
    request.set_value(std::string(shape.Value(key, ++puts_)));
    etcdserverpb::PutResponse reply;
    grpc::ClientContext context;
    SetDeadline(context);
    const int64_t sent_ns = MonotonicNs();
    const grpc::Status status = path.stub->Put(&context, request, &reply);
    if (latency != nullptr) latency->Record(MonotonicNs() - sent_ns);
    return status.ok() ? absl::OkStatus() : Failure(path, status.error_message());
  }

  void SetDeadline(grpc::ClientContext& context) const {
    context.set_deadline(std::chrono::system_clock::now() +
                         absl::ToChronoNanoseconds(env_.options.timeout));
  }

  absl::Status Failure(const CallPath& path, const std::string& why) const {
    return absl::UnavailableError(
        fmt::format("{}, at the {}: {}", kind_.title, &path == &agent_ ? "agent" : "member", why));
  }

  void Report(double others, Turn& turn) const {
    const auto ms = [](const CallPath& path, double q) {
      return double(path.latency.QuantileNs(q)) * 1e-6;
    };
    const double direct = ms(member_, 0.5), through = ms(agent_, 0.5);
    const uint64_t calls = agent_.latency.count();
    Table table = {kind_.title,
                   {{"member_p50", "ms", direct, Better::kLower},
                    {"agent_p50", "ms", through, Better::kLower},
                    {"ratio", "x", through / direct, Better::kLower},
                    {"added", "ms", through - direct, Better::kLower},
                    {"member_p99", "ms", ms(member_, 0.99), Better::kLower},
                    {"agent_p99", "ms", ms(agent_, 0.99), Better::kLower},
                    {"agent_calls", "", double(calls), Better::kNeither}}};
    if (kind_.reads()) {
      table.metrics.push_back({"from_copy", "", double(agent_.from_mirror), Better::kNeither});
      if (agent_.from_mirror < calls) {
        turn.notes.push_back(
            fmt::format("{}: {} of {} gets were forwarded to the cluster or not confirmed",
                        kind_.title, calls - agent_.from_mirror, calls));
      }
    }
    table.metrics.push_back({"others_cpu", "cores", others, Better::kNeither});
    Progress(Side::kHoldfast, fmt::format("{}: {} ms at the member, {} ms at the agent",
                                          kind_.title, ShortNumber(direct), ShortNumber(through)));
    AddMeasured(std::move(table), turn);
  }

  const AgentBenchEnv& env_;
  const CallKind& kind_;
  const pid_t agent_pid_;
  const DataShape mirrored_;
  const DataShape other_;
  base::Rng rng_;
  CallPath member_;
  CallPath agent_;
  uint64_t puts_ = 0;
};

}  // namespace

absl::Status MeasureAgentCalls(const AgentBenchEnv& env, Turn& turn) {
  const auto agent = env.StartAgent(kMirroredCallsPrefix, kCallKeys);
  if (!agent.ok()) return agent.status();
  for (const CallKind& kind : kCallKinds) {
    if (absl::Status status = CallPairs(env, **agent, kind).Measure(turn); !status.ok()) {
      return status;
    }
  }
  return absl::OkStatus();
}

void AddAgentCallGoals(std::vector<SuiteGoal>& goals) {
  for (const CallKind& kind : kCallKinds) {
    if (kind.goal_metric == nullptr) continue;
    goals.push_back(
        {.table = kind.title, .metric = kind.goal_metric, .bound = kind.bound, .at_least = false});
  }
}

}  // namespace holdfast::bench
