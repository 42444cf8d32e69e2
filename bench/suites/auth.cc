#include "bench/suites/auth.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "absl/strings/str_join.h"
#include "base/password.h"
#include "base/strings.h"
#include "bench/cluster/default_flags.h"
#include "bench/harness/auth_calls.h"
#include "etcd/auth.pb.h"

namespace holdfast::bench {

absl::StatusOr<Servers> AuthRun::Start() {
  // Cheap hashes apply only to the users that set things up. The users whose logins are measured
  // are created with their own hashes.
  Options cheap = options;
  AddDefaultFlags({kCheapHashesFlag}, cheap.holdfastd_args);
  auto servers = OpenServers(cheap, Side::kHoldfast, cancelled);
  if (servers.ok()) turns[0].version = servers->version;
  return servers;
}

void AuthRun::Add(size_t turn, Table table) {
  if (turn >= turns.size()) turns.resize(turn + 1);
  turns[turn].version = turns[0].version;
  turns[turn].tables.push_back(std::move(table));
}

void AuthRun::NoteDisturbance(const std::string& what, const CpuSample& begin,
                              const std::vector<pid_t>& pids) {
  const double cores = OtherCores(begin, TakeCpuSample(pids));
  if (cores <= kUndisturbedCores) return;
  turns[0].notes.push_back(
      fmt::format("{}: DISTURBED, other programs used {:.2f} cores", what, cores));
}

absl::StatusOr<CallsResult> AuthRun::Call(const std::vector<std::string>& endpoints,
                                          CallPlan plan) const {
  const auto channels = RawChannels::Open(endpoints, endpoints.size());
  if (!channels.ok()) return channels.status();
  plan.clients = options.clients;
  return RunCalls(**channels, plan, cancelled);
}

std::string NumberedUser(uint64_t number) { return fmt::format("user-{:06}", number); }

absl::StatusOr<CallPlan> UsersFromHash(uint64_t first, uint64_t count, int cost) {
  const auto hash = base::HashPassword(base::Secret(kBenchPassword), cost);
  if (!hash.ok()) return hash.status();
  CallPlan plan;
  plan.method = kUserAddMethod;
  plan.calls = count;
  plan.request = [first, hash = *hash](uint64_t n) {
    etcdserverpb::AuthUserAddRequest request;
    request.set_name(NumberedUser(first + n));
    request.set_hashedpassword(hash);
    return Pack(request);
  };
  return plan;
}

absl::StatusOr<BenchReport> AuthBench(const Options& options, const std::atomic<bool>& cancelled) {
  AuthRun run = {.options = options, .cancelled = cancelled};
  for (const auto& [name, measure] : {std::pair{"cost", &MeasureAuthCost},
                                      {"storm", &MeasureLoginStorms},
                                      {"users", &MeasureManyUsers}}) {
    if (std::ranges::count(options.auth.parts, name) == 0) continue;
    const absl::Status status = measure(run);
    if (absl::IsCancelled(status)) return status;
    if (!status.ok())
      run.turns[0].wrong.push_back(fmt::format("{}: {}", name, base::Message(status)));
  }
  return ReportOf(options, ReadHardware(), absl::StrJoin(run.loads, "; "),
                  {{Side::kHoldfast, run.turns}}, run.goals);
}

}  // namespace holdfast::bench
