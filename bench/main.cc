// holdfast-bench: see docs/reference/bench.md.
#include <fmt/format.h>

#include <atomic>
#include <cstdio>
#include <iostream>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "absl/synchronization/mutex.h"
#include "base/standard_output.h"
#include "base/strings.h"
#include "bench/drills/drills.h"
#include "bench/drills/service.h"
#include "bench/harness/html_report.h"
#include "bench/harness/interrupts.h"
#include "bench/harness/options.h"
#include "bench/harness/own_keys.h"
#include "bench/harness/report.h"
#include "bench/harness/session.h"
#include "bench/harness/write_notice.h"
#include "bench/scaling/model_command.h"
#include "bench/scaling/stage_cost.h"
#include "bench/suites/accounts.h"
#include "bench/suites/agent.h"
#include "bench/suites/auth.h"
#include "bench/suites/catchup.h"
#include "bench/suites/changes.h"
#include "bench/suites/client_port.h"
#include "bench/suites/compaction.h"
#include "bench/suites/compare.h"
#include "bench/suites/failover.h"
#include "bench/suites/lease.h"
#include "bench/suites/members.h"
#include "bench/suites/mirror.h"
#include "bench/suites/mirror_open.h"
#include "bench/suites/mirror_process.h"
#include "bench/suites/scale.h"
#include "bench/suites/sites.h"
#include "bench/suites/watch.h"
#include "bench/suites/write_path.h"
#include "client/mirror/mirror_log.h"

namespace holdfast::bench {
namespace {

constexpr int kFailure = 1;

int Fail(const absl::Status& status) {
  fmt::print(stderr, "holdfast-bench: {}\n", base::Message(status));
  return absl::IsCancelled(status) ? kInterruptedExitCode : kFailure;
}

std::string RunTitle(const Workload& workload, const Options& options, uint32_t run) {
  return fmt::format("{} {}/{}", workload.name, run + 1, options.runs);
}

std::string TargetText(const Options& options, const Session& session) {
  std::string targets;
  for (const std::string& target : session.targets()) targets += " " + target;
  const std::string loop =
      options.rate > 0 ? fmt::format("open loop of {}{} op/s", options.poisson ? "poisson " : "",
                                     ShortNumber(options.rate))
                       : "closed loop";
  const std::string carriers =
      options.api == Api::kNative
          ? fmt::format("client library with {} instances, exactly-once writes {}",
                        options.native_clients, options.exactly_once ? "on" : "off")
          : fmt::format("{} connections, {} threads", session.connections(), options.threads);
  return fmt::format(
      "server   {} version {}\nload      {}, {} clients, {}; "
      "keys of {} B, values of {} B, {} keys\n",
      targets, session.server_version(), loop, options.clients, carriers, options.key_size,
      options.value_size, options.key_space);
}

absl::Status Measure(const Options& options, Session& session) {
  const Hardware hardware = ReadHardware();
  nlohmann::json json = HeaderJson(options, hardware);
  const auto print = [&options](const std::string& text) {
    if (!options.json) std::cout << text << std::flush;
  };
  print(HeaderText(options, hardware) + TargetText(options, session));
  json["targets"] = session.targets();
  json["server_version"] = session.server_version();
  if (options.load > 0) {
    const auto load = session.Load(options.load);
    if (!load.ok()) return load.status();
    print(LoadText(*load));
    json["load"] = LoadJson(*load);
  }
  uint64_t ok = 0;
  bool stopped_early = false;
  HtmlReport html = {.title = "holdfast-bench",
                     .head = HeaderText(options, hardware) + TargetText(options, session)};
  for (const Workload& workload : options.workloads) {
    std::vector<std::vector<Metric>> runs;
    HtmlSection section = {.title = workload.name};
    for (uint32_t run = 0; run < options.runs; ++run) {
      const auto result = session.RunOnce({.workload = workload,
                                           .run = run,
                                           .api = options.api,
                                           .exactly_once = options.exactly_once});
      if (!result.ok()) return result.status();
      print(RunText(RunTitle(workload, options, run), *result));
      json["runs"].push_back(RunJson(*result));
      json["runs"].back()["workload"] = workload.name;
      runs.push_back(MetricsOf(*result));
      ok += result->stats.ok();
      stopped_early |= result->stopped_early;
      section.curves.push_back(CurveOf(fmt::format("run {}", run + 1), *result));
    }
    const std::vector<Spread> spreads = SpreadOf(runs);
    if (options.runs > 1) print(SpreadText(spreads, runs.size()));
    json["workloads"][workload.name] = SpreadJson(spreads);
    if (options.workloads.size() == 1) json["summary"] = SpreadJson(spreads);
    section.text = SpreadText(spreads, runs.size());
    html.sections.push_back(std::move(section));
  }
  if (!options.html.empty()) {
    if (absl::Status status = WriteHtml(html, options.html); !status.ok()) return status;
  }
  if (options.json) std::cout << json.dump(2) << "\n";
  if (stopped_early)
    return absl::UnavailableError(
        "a run stopped before --total, because all requests were failing");
  return ok > 0 ? absl::OkStatus() : absl::UnavailableError("no request succeeded");
}

int RunAgainstCluster(const Options& options, const std::atomic<bool>& cancelled) {
  std::unique_ptr<LocalCluster> cluster;
  std::vector<std::string> endpoints;
  std::vector<pid_t> pids = options.pids;
  if (options.endpoints.empty()) {
    auto started = StartLocal(options, options.local_etcd > 0, cancelled);
    if (!started.ok()) return Fail(started.status());
    cluster = *std::move(started);
    endpoints = cluster->Endpoints();
    pids = cluster->Pids();
  } else {
    auto parsed = GivenEndpoints(options);
    if (!parsed.ok()) return Fail(parsed.status());
    endpoints = *std::move(parsed);
  }
  auto session = Session::Open(options, endpoints, pids, cancelled);
  if (!session.ok()) return Fail(session.status());
  const absl::Status status = Measure(options, **session);
  return status.ok() ? 0 : Fail(status);
}

absl::StatusOr<BenchReport> Passed(const absl::StatusOr<std::string>& text) {
  if (!text.ok()) return text.status();
  return BenchReport{.text = *text, .passed = true};
}

absl::StatusOr<BenchReport> RunCommand(const Options& options, const std::atomic<bool>& cancelled) {
  switch (options.command) {
    case Command::kFailover:
      return Passed(Failover(options, cancelled));
    case Command::kCatchup:
      return Passed(Catchup(options, cancelled));
    case Command::kMembers:
      return Passed(Members(options, cancelled));
    case Command::kWatch:
      return WatchBench(options, cancelled);
    case Command::kScale:
      return ScaleBench(options, cancelled);
    case Command::kCompaction:
      return CompactionBench(options, cancelled);
    case Command::kLease:
      return LeaseBench(options, cancelled);
    case Command::kMirror:
      return options.mirror.open_keys.empty() ? MirrorBench(options, cancelled)
                                              : MirrorOpenBench(options, cancelled);
    case Command::kGoClient:
    case Command::kTls:
    case Command::kIdle:
      return ClientPortBench(options, cancelled);
    case Command::kAuth:
      return AuthBench(options, cancelled);
    case Command::kAccounts:
      return AccountsBench(options, cancelled);
    case Command::kWritePath:
      return WritePathBench(options, cancelled);
    case Command::kAgent:
      return AgentBench(options, cancelled);
    case Command::kChanges:
      return ChangesBench(options, cancelled);
    case Command::kDrill:
      return RunDrills(options, cancelled);
    case Command::kStages:
      return StagesBench(options, cancelled);
    case Command::kModel:
      return ModelBench(options, cancelled);
    default:
      return options.compare.round_trips_ms.empty() ? Compare(options, cancelled)
                                                    : CompareAcrossSites(options, cancelled);
  }
}

int RunSelected(const Options& options, const std::atomic<bool>& cancelled) {
  if (IsPlainLoad(options.command)) return RunAgainstCluster(options, cancelled);
  const absl::StatusOr<BenchReport> report = RunCommand(options, cancelled);
  if (!report.ok()) return Fail(report.status());
  std::cout << report->text << std::flush;
  return report->passed ? 0 : kFailure;
}

int Main(int argc, char** argv) {
  // A service that a drill plays in a process of its own; not for people.
  if (argc > 1 && std::string_view(argv[1]) == kServiceCommand) {
    return RunService(std::vector<std::string>(argv + 2, argv + argc));
  }
  if (argc > 1 && std::string_view(argv[1]) == kMirrorProcessCommand) {
    return RunMirrorProcess(std::vector<std::string>(argv + 2, argv + argc));
  }
  const ParseResult parsed = ParseCommandLine(std::vector<std::string>(argv + 1, argv + argc));
  if (!parsed.run) {
    (parsed.exit_code == 0 ? std::cout : std::cerr) << parsed.text;
    return parsed.exit_code;
  }
  // Debian builds Abseil with deadlock detection on: a global lock and a graph for each Mutex.
  absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
  const std::atomic<bool>& cancelled = CatchInterrupts();
  std::cerr << parsed.text;
  if (const absl::Status status = AnnounceWrites(parsed.options, cancelled); !status.ok())
    return Fail(status);
  const int code = RunSelected(parsed.options, cancelled);
  const bool is_clean = !parsed.options.clean_up || RemoveKeysOfCommand(parsed.options);
  return code == 0 && !is_clean ? kFailure : code;
}

}  // namespace
}  // namespace holdfast::bench

int main(int argc, char** argv) {
  holdfast::base::StandardOutput output("holdfast-bench");
  holdfast::internal::SetLogDescriptor(-1);  // The drills cause outages on purpose.
  const int code = holdfast::bench::Main(argc, argv);
  return output.Finish() || code != 0 ? code : holdfast::bench::kFailure;
}
