// The workloads whose instructions `./dev instructions` counts (tests/budget/instructions.py).
//
// They run in the simulation under callgrind, so every run is the same. Each count covers only the
// threads of one simulated process, including their calls of the simulated operating system.
#include <fmt/format.h>
#include <spdlog/spdlog.h>
#include <valgrind/callgrind.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/escaping.h"
#include "absl/synchronization/mutex.h"
#include "base/check.h"
#include "base/rng.h"
#include "base/runtime.h"
#include "client/call/grpc_use.h"
#include "holdfast/client.h"
#include "server/config/flags.h"
#include "server/server.h"
#include "tests/simulation/callers.h"
#include "tests/simulation/kernel/kernel.h"

// Callgrind counts each step of `rep`, so a copied byte counts as one instruction on any processor.
// The C library's vector code would hide a copy of a large value among the other instructions.
asm(R"(
  .pushsection .text
  .globl memcpy, memmove
  .type memcpy, @function
  .type memmove, @function
memcpy:
memmove:
  mov %rdi, %rax; mov %rdx, %rcx
  mov %rdi, %r8; sub %rsi, %r8; cmp %rdx, %r8
  jb 1f
  rep movsb
  ret
1:
  lea -1(%rdi,%rdx), %rdi; lea -1(%rsi,%rdx), %rsi
  std; rep movsb; cld
  ret
  .size memcpy, . - memcpy
  .size memmove, . - memmove
  .popsection
)");

namespace holdfast::simulation {
namespace {

constexpr int kMembers = 3;
constexpr int kKeys = 100;
constexpr int kCalls = 200;
constexpr int kLargeCalls = 20;
constexpr int kLimitedPrefixes = 1000;
constexpr int kWatches = 20;
constexpr int kMirrorReads = 10'000;
constexpr size_t kValueBytes = 256;
constexpr size_t kLargeValueBytes = size_t{128} << 10;
constexpr absl::Duration kSettleTime = absl::Seconds(5);

const Process* counted = nullptr;
bool is_counting = false;

void CountIfChosen(const Process* process) {
  if (is_counting == (process == counted)) return;
  is_counting = !is_counting;
  CALLGRIND_TOGGLE_COLLECT;
}

// Counts the instructions of `process` during `times` calls of `call`. Each call consists of
// `operations_each` operations.
void Count(const std::string& name, const Process* process, int times,
           const std::function<void(int)>& call, int operations_each = 1) {
  call(0);  // Warms up: the first call sets up state that later ones reuse.
  counted = process;
  CountIfChosen(ThisProcess());
  for (int i = 0; i < times; ++i) call(i);
  counted = nullptr;
  CountIfChosen(ThisProcess());
  const std::string title = fmt::format("{} x {}", times * operations_each, name);
  CALLGRIND_DUMP_STATS_AT(title.c_str());
}

std::string KeyOf(int number) { return fmt::format("/data/{:018}", number % kKeys); }

std::string RandomBytes(size_t size) {
  base::Rng rng(1);
  std::string bytes(size, '\0');
  for (char& byte : bytes) byte = static_cast<char>(rng.Next());
  return bytes;
}

std::vector<Process*> StartMembers(const std::string& stem, int count) {
  std::vector<Host*> hosts;
  std::string cluster;
  for (int i = 1; i <= count; ++i) {
    Host* const host = hosts.emplace_back(AddHost(fmt::format("{}{}", stem, i)));
    host->runs_member = true;
    host->distance = absl::Microseconds(50);
    host->sync_time = absl::Microseconds(200);
    cluster += fmt::format("{}=http://10.0.0.{}:{},", host->name, host->number, kPeerPort);
  }
  std::vector<Process*> members;
  for (Host* const host : hosts) {
    const std::vector<std::string> flags = {
        "--name=" + host->name,
        "--data-dir=" + host->name + "/data",
        fmt::format("--listen-client-urls=http://10.0.0.{}:{}", host->number, kClientPort),
        fmt::format("--listen-peer-urls=http://10.0.0.{}:{}", host->number, kPeerPort),
        "--initial-cluster=" + cluster,
        "--store-memory-bytes=640M",
        "--cpu-scheduling=normal"};
    members.push_back(StartProcess(host, host->name, [flags] {
      const absl::StatusOr<server::CommandLine> line = server::ParseCommandLine(flags, {});
      CHECK(line.ok());
      const auto member = server::Server::Start(base::Runtime::System(), line->config, [] {});
      CHECK(member.ok());
      Sleep(absl::Hours(1));
      return 0;
    }));
  }
  return members;
}

std::string AddressOf(const Process* member) {
  return AddressFor(ThisProcess(), member->host, kClientPort);
}

// Moves the leader to the front of `members`.
void FindLeader(std::vector<Process*>& members) {
  for (Process*& member : members) {
    auto answer =
        EtcdClient(AddressOf(member), "").Range(RequestFor<etcdserverpb::RangeRequest>("any"));
    CHECK_OK(answer.status);
    if (answer.trailers["holdfast-source"] == "leader") return std::swap(member, members.front());
  }
  CHECK_MSG(false, "the cluster has no leader");
}

void Put(EtcdClient& client, const std::string& key, const std::string& value) {
  etcdserverpb::PutRequest request;
  request.set_key(key);
  request.set_value(value);
  CHECK_OK(client.Put(request).status);
}

void CountWatchEvents(const Process* follower, const std::function<void(int)>& put) {
  EtcdClient client(AddressOf(follower), "");
  std::vector<std::unique_ptr<WatchStream>> watches;
  etcdserverpb::WatchResponse response;
  for (int i = 0; i < kWatches; ++i) {
    watches.push_back(
        client.Watch(RequestFor<etcdserverpb::WatchCreateRequest>("/data/"), absl::Hours(1)));
    CHECK(watches.back()->Read(&response) && response.created());
  }
  const auto put_and_receive = [&](int i) {
    put(i);
    for (const auto& watch : watches) CHECK(watch->Read(&response) && response.events_size() == 1);
  };
  Count("watch event", follower, kKeys, put_and_receive, kWatches);
}

void CountMirrorReads(const Process* member) {
  ClientOptions options;
  options.endpoints = {AddressOf(member)};
  options.handle_termination = false;
  options.prefixes = {{.prefix = "/data/", .policy = Policy::FailStatic().MemoryOnly()}};
  const auto client = Client::Open(options);
  CHECK(client.ok());
  const Mirror* const mirror = (*client)->mirror("/data/");
  CHECK_OK(mirror->WaitFresh(kSettleTime, kSettleTime));
  std::vector<std::string> keys(kKeys);
  for (int i = 0; i < kKeys; ++i) keys[i] = KeyOf(i);
  Count("mirror read", ThisProcess(), kMirrorReads,
        [&](int i) { CHECK(mirror->Get(keys[i % kKeys]).ok()); });
}

// One of the prefixes is that of the puts.
void SetManyLimits(const Process* member) {
  for (int i = 0; i < kLimitedPrefixes; ++i) {
    const std::string body = fmt::format(
        R"({{"limits": {{"prefix": "{}", "max_bytes": 1000000, "max_keys": 1000, "max_growth": 2,
            "max_value_bytes": 1000, "max_writes_per_second": 100000, "max_delete_percent": 30}}}})",
        absl::Base64Escape(i == 0 ? "/data/" : fmt::format("/data{}/", i)));
    CHECK(CallHttp(AddressOf(member), "POST /v3/holdfast/rollout/set-limits", "", body).status ==
          200);
  }
  Sleep(kSettleTime);
}

void CountEverything() {
  std::vector<Process*> members = StartMembers("member", kMembers);
  const Process* const single = StartMembers("single", 1).front();
  Sleep(3 * kSettleTime);
  FindLeader(members);
  const Process* const leader = members[0];
  const Process* const follower = members[1];
  EtcdClient client(AddressOf(leader), "");
  const std::string value = RandomBytes(kValueBytes);
  const std::string large_value = RandomBytes(kLargeValueBytes);
  const auto put = [&](int i) { Put(client, KeyOf(i), value); };
  const auto put_large = [&](int) { Put(client, "/large", large_value); };
  const auto get = [&](int i) {
    CHECK(client.Range(RequestFor<etcdserverpb::RangeRequest>(KeyOf(i)))->kvs_size() == 1);
  };
  for (int i = 0; i < kKeys; ++i) put(i);
  CALLGRIND_START_INSTRUMENTATION;
  ObserveSwitches(CountIfChosen);
  Count("put, leader", leader, kCalls, put);
  Count("put, follower", follower, kCalls, put);
  Count("linearizable get", leader, kCalls, get);
  Count("put of 128 KiB, leader", leader, kLargeCalls, put_large);
  Count("put of 128 KiB, follower", follower, kLargeCalls, put_large);
  // A leader copies the value so often for its followers that one more copy would be below 5 %.
  EtcdClient of_single(AddressOf(single), "");
  Count("put of 128 KiB, one member", single, kLargeCalls,
        [&](int) { Put(of_single, "/large", large_value); });
  CountMirrorReads(leader);
  CountWatchEvents(follower, put);
  CALLGRIND_STOP_INSTRUMENTATION;
  SetManyLimits(leader);
  CALLGRIND_START_INSTRUMENTATION;
  // The size changes each time, so that the count of the prefix has to be stored.
  const auto resize = [&](int i) { Put(client, KeyOf(i), value.substr(i < kKeys ? 1 : 0)); };
  Count("put, 1,000 limits, leader", leader, kCalls, resize);
}

}  // namespace
}  // namespace holdfast::simulation

// The program writes the members' files into the current directory.
int main() {
  namespace simulation = holdfast::simulation;
  simulation::RunSimulation(/*seed=*/1, [] {
    absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
    spdlog::set_level(spdlog::level::err);
    const holdfast::internal::GrpcUse grpc;
    simulation::StartProcess(simulation::AddHost("client"), "client", []() -> int {
      simulation::CountEverything();
      simulation::ExitSimulation(0);
    });
    simulation::Sleep(absl::Minutes(10));
    simulation::ExitSimulation(1);
  });
}
