// Parses the command line that options.cc declares, and fills in each command's defaults.
#include <algorithm>
#include <map>
#include <sstream>

#include <fmt/format.h>

#include "absl/strings/str_join.h"
#include "base/command_line.h"
#include "base/strings.h"
#include "bench/cluster/local_cluster.h"
#include "bench/harness/existing_cluster.h"
#include "bench/harness/options.h"

namespace holdfast::bench {
namespace {

constexpr int kUsageError = 2;
constexpr uint64_t kDefaultKeySpace = 100'000;
constexpr uint64_t kDefaultCompareKeys = 10'000;
constexpr uint32_t kDrillClients = 12;
// Large values, so that gigabytes do not take all day; few enough keys a second for small machines.
constexpr size_t kCatchupValueSize = size_t{16} << 10;
constexpr absl::Duration kCatchupDuration = absl::Seconds(10);
constexpr double kSuiteRate = 1000;  // puts a second, of watch, compaction and lease

constexpr absl::Duration kCompareDuration = absl::Seconds(6);
constexpr absl::Duration kSitesDuration = absl::Seconds(3);
constexpr uint32_t kCompareRuns = 3;
constexpr uint32_t kGoCalls = 1000;
constexpr uint32_t kGoConnections = 100;
constexpr absl::Duration kTurnDuration = absl::Seconds(4);

void FillFleetDefaults(const CLI::App& command, Options& o) {
  if (command.count("--mirrors") == 0) o.mirror.mirrors = 10;
  if (command.count("--keys") == 0) o.mirror.keys = 100;
  if (command.count("--many-rate") == 0) o.mirror.many_rate = 1;
  // The first reports of all clients fall into this time.
  if (command.count("--warmup") == 0) o.warmup = absl::Seconds(7);
}

void FillTurnDefaults(Options& o) {
  if (o.endpoints.empty() && o.local == 0 && o.local_etcd == 0) o.local = o.local_etcd = 3;
  if (o.duration == absl::ZeroDuration()) o.duration = kTurnDuration;
  if (o.key_space == 0) o.key_space = kDefaultCompareKeys;
}

void FillGoDefaults(Options& o) {
  FillTurnDefaults(o);
  if (o.connections == 0) o.connections = kGoConnections;
  if (o.port.go_load.empty()) o.port.go_load = BinaryBesideOwn("holdfast-go-load");
  o.closed = true;
}

void FillSuiteDefaults(Options& o) {
  if (o.endpoints.empty() && o.local == 0 && o.local_etcd == 0) o.local = 3;
  if (o.scale.keys.empty()) o.scale.keys = {100'000, 1'000'000, 10'000'000};
  if (o.command == Command::kScale) {
    o.key_space = *std::ranges::max_element(o.scale.keys);
  } else if (o.command == Command::kWatch && !o.watch.whole_prefix) {
    o.key_space = 20 * o.watch.watchers;  // at least what WatchLayout makes of it
  } else if (o.command == Command::kCompaction && o.key_space == 0) {
    o.key_space = std::max<uint64_t>(o.compaction.revisions / 10, o.txn_ops);
  } else if (o.command == Command::kLease) {
    o.key_space = o.lease.leases + o.lease.expire + 2 * o.lease.ttl_keys + kDefaultKeySpace;
  } else if (o.command == Command::kMirror) {
    o.key_space = o.mirror.open_keys.empty() ? o.mirror.keys : std::ranges::max(o.mirror.open_keys);
  }
  const bool open_loop = o.command != Command::kScale;
  if (open_loop && !o.closed && o.rate == 0) o.rate = kSuiteRate;
}

void FillDrillDefaults(const std::string& command, Options& o) {
  if (command == "accounts") o.runs = kAccountsRuns;
  if (command == "compare" || command == "write-path" || command == "agent") o.runs = kCompareRuns;
  if (command == "changes") o.runs = kCompareRuns;
  if (command == "agent" || command == "changes") o.rate = kSuiteRate;
  if (command == "go-client" || command == "tls" || command == "idle") {
    o.runs = kCompareRuns;
    o.clients = kGoCalls;
  }
  if (command != "failover" && command != "catchup" && command != "members") return;
  o.clients = command == "catchup" ? 16 : kDrillClients;
  o.key_prefix = "drill/";
  if (command == "catchup") o.value_size = kCatchupValueSize;
}

void FillDefaults(Options& o) {
  if (o.command == Command::kDrill) {
    o.local = 3;
    std::replace(o.drill.names.begin(), o.drill.names.end(), std::string("LIST"),
                 std::string("list"));
  }
  if (o.command == Command::kAuth || o.command == Command::kAccounts ||
      o.command == Command::kAgent || o.command == Command::kChanges) {
    o.local = 3;
    o.key_space = kDefaultCompareKeys;
  }
  if (o.command == Command::kWritePath || o.command == Command::kAgent) FillTurnDefaults(o);
  if (UsesGoLoad(o.command)) FillGoDefaults(o);
  if (IsSuite(o.command)) FillSuiteDefaults(o);
  if (IsDrill(o.command)) {
    if (o.local == 0) o.local = 3;
    if (o.duration == absl::ZeroDuration()) o.duration = kCatchupDuration;
    // Every key once, so that what is written is what has to be sent.
    if (o.command == Command::kCatchup) o.key_space = kMaxKeySpace;
  }
  if (o.command == Command::kCompare && o.total == 0 && o.duration == absl::ZeroDuration()) {
    o.duration = o.compare.round_trips_ms.empty() ? kCompareDuration : kSitesDuration;
  }
  if (o.command == Command::kModel && o.seed == 0) o.seed = 1;
  if (o.seed == 0) o.seed = DrawSeed();
  if (o.total == 0 && o.duration == absl::ZeroDuration()) o.duration = absl::Seconds(10);
  if (o.command == Command::kPut) o.workloads = {PutWorkload()};
  if (o.command == Command::kGet) o.workloads = {GetWorkload()};
  if (o.command == Command::kMixed) {
    o.workloads = {MixedWorkload(std::clamp(o.read_ratio, 0.0, 1.0))};
  }
  if ((o.command == Command::kGet || o.command == Command::kMixed) && o.serializable) {
    o.workloads[0].read = ReadLevel::kSerializable;
  }
  if (o.command == Command::kStages) {
    o.leader_only = true;  // what a follower passes on costs it as well, and is another figure
    if (o.local == 0) o.local = 3;
    if (o.load == 0) o.load = kDefaultCompareKeys;
    if (o.stages.clients.empty()) o.stages.clients = {1, 10, 100, 1000};
    if (o.workloads.empty()) o.workloads = {PutWorkload(), GetWorkload()};
  }
  if (o.command == Command::kCompare) {
    if (o.local == 0) o.local = 3;
    if (o.local_etcd == 0) o.local_etcd = 3;
    if (o.load == 0) o.load = kDefaultCompareKeys;
    if (!o.compare.round_trips_ms.empty() && o.workloads.empty()) {
      o.workloads = {GetWorkload(), PutWorkload()};
    }
    o.compare.goals = o.workloads.empty() || o.goals;
  }
  if (o.key_space == 0) o.key_space = o.load > 0 ? o.load : kDefaultKeySpace;
  if (o.holdfastd.empty()) o.holdfastd = BinaryBesideOwn("holdfastd");
  if (o.holdfastctl.empty()) o.holdfastctl = BinaryBesideOwn("holdfastctl");
  if (o.agent.program.empty()) o.agent.program = BinaryBesideOwn("holdfast-agent");
}

ParseResult UsageError(std::string_view text) {
  return {.run = false,
          .exit_code = kUsageError,
          .text = fmt::format("holdfast-bench: {}\nRun with --help for more information.\n", text),
          .options = {}};
}

}  // namespace

ParseResult ParseCommandLine(const std::vector<std::string>& args) {
  ParseResult result;
  Options& o = result.options;
  CLI::App app;
  Declare(app, o);
  // Declare() shows what is in the options by then: the defaults of all commands.
  if (!args.empty()) FillDrillDefaults(args[0], o);

  // CLI11 would only say that a subcommand is missing.
  const std::vector<CLI::App*> commands = app.get_subcommands([](CLI::App*) { return true; });
  if (!args.empty() && !args[0].starts_with('-') &&
      std::none_of(commands.begin(), commands.end(),
                   [&args](const CLI::App* command) { return command->get_name() == args[0]; })) {
    return UsageError(fmt::format("unknown command '{}'", args[0]));
  }
  for (const CLI::App* command : commands) {
    const auto names_cluster = [](const std::string& arg) {
      return arg.starts_with("--endpoints") || arg.starts_with("--service-dir");
    };
    if (std::ranges::any_of(args, names_cluster) && command->get_name() == args[0] &&
        command->get_option_no_throw("--endpoints") == nullptr)
      return UsageError(
          args[0] +
          " cannot measure an existing cluster, so it takes neither --endpoints nor --service-dir");
  }
  try {
    base::ParseCommandLine(app, args);
  } catch (const CLI::ParseError& error) {
    if (error.get_exit_code() != 0) return UsageError(error.what());
    std::ostringstream text;
    app.exit(error, text, text);
    result.text = text.str();
    return result;
  }
  static const auto& by_name =
      *new std::map<std::string, Command>{{"put", Command::kPut},
                                          {"get", Command::kGet},
                                          {"mixed", Command::kMixed},
                                          {"run", Command::kRun},
                                          {"compare", Command::kCompare},
                                          {"failover", Command::kFailover},
                                          {"catchup", Command::kCatchup},
                                          {"members", Command::kMembers},
                                          {"watch", Command::kWatch},
                                          {"scale", Command::kScale},
                                          {"compaction", Command::kCompaction},
                                          {"lease", Command::kLease},
                                          {"mirror", Command::kMirror},
                                          {"go-client", Command::kGoClient},
                                          {"tls", Command::kTls},
                                          {"idle", Command::kIdle},
                                          {"auth", Command::kAuth},
                                          {"accounts", Command::kAccounts},
                                          {"write-path", Command::kWritePath},
                                          {"agent", Command::kAgent},
                                          {"changes", Command::kChanges},
                                          {"drill", Command::kDrill},
                                          {"stages", Command::kStages},
                                          {"model", Command::kModel}};
  o.command = by_name.at(app.get_subcommands()[0]->get_name());
  o.command_line = "holdfast-bench " + absl::StrJoin(args, " ");
  const CLI::App& command = *app.get_subcommands()[0];
  const absl::StatusOr<std::string> note = FindExistingCluster(command, o);
  if (!note.ok()) return UsageError(base::Message(note.status()));
  result.text = *note;
  if (!o.mirror.fleet.empty()) FillFleetDefaults(command, o);
  FillDefaults(o);
  const absl::Status status = o.Validate();
  if (!status.ok()) return UsageError(base::Message(status));
  result.run = true;
  return result;
}

}  // namespace holdfast::bench
