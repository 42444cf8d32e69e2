#include "bench/harness/side_by_side.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdio>
#include <nlohmann/json.hpp>
#include <optional>
#include <utility>

#include "absl/strings/str_replace.h"
#include "absl/time/clock.h"
#include "base/strings.h"
#include "bench/cluster/endpoint.h"
#include "bench/cluster/monotonic.h"
#include "bench/harness/session.h"

namespace holdfast::bench {
namespace {

constexpr double kMebibyte = 1024.0 * 1024.0;
constexpr absl::Duration kStatusTimeout = absl::Seconds(5);
constexpr absl::Duration kPoll = absl::Milliseconds(10);
constexpr double kQuietCores = 0.1;

// The names of tables and metrics are keys in JSON, so they cannot change. Text reports replace
// those that are hard to understand.
std::string PlainName(const std::string& name) {
  return absl::StrReplaceAll(name, {{"a lone put", "single put"},
                                    {"batches_maybe_over_goal", "batches_over_8ms"},
                                    {"showing", "preview"},
                                    {"strangers", "unexpected"}});
}

// One metric of one side, over its turns.
const Spread* Find(const std::vector<Spread>& spreads, const std::string& name) {
  const auto it = std::ranges::find_if(
      spreads, [&name](const Spread& spread) { return spread.median.name == name; });
  return it == spreads.end() ? nullptr : &*it;
}

// Of the turns that have the table; a turn that failed half-way may lack it.
std::vector<std::vector<Metric>> RunsOf(const SideTurns& side, const std::string& title) {
  std::vector<std::vector<Metric>> runs;
  for (const Turn& turn : side.turns) {
    for (const Table& table : turn.tables) {
      if (table.title == title) runs.push_back(table.metrics);
    }
  }
  return runs;
}

std::vector<std::string> TitlesOf(const std::vector<SideTurns>& sides) {
  std::vector<std::string> titles;
  for (const SideTurns& side : sides) {
    for (const Turn& turn : side.turns) {
      for (const Table& table : turn.tables) {
        if (std::ranges::find(titles, table.title) == titles.end()) titles.push_back(table.title);
      }
    }
  }
  return titles;
}

void EndLine(std::string& text) {
  text.erase(text.find_last_not_of(' ') + 1);
  text += "\n";
}

// What starts the cluster of that side.
Options OptionsOfSide(Options options, Side side) {
  if (side == Side::kBefore) {
    options.holdfastd = options.before;
    // It may be a release that has none; and the same program so shows what TLS costs.
    options.peer_tls = false;
  }
  return options;
}

std::string TableText(const std::vector<SideTurns>& sides, const std::string& title) {
  std::vector<std::vector<Spread>> spreads;
  std::vector<size_t> counts;
  std::string text = fmt::format("\n{:<28}{:<8}", PlainName(title), "");
  for (const SideTurns& side : sides) {
    const std::vector<std::vector<Metric>> runs = RunsOf(side, title);
    spreads.push_back(runs.empty() ? std::vector<Spread>() : SpreadOf(runs));
    counts.push_back(runs.size());
    text += fmt::format("{:<28}", SideName(side.side));
  }
  for (size_t i = 1; i < sides.size(); ++i) {
    text += fmt::format("holdfast/{:<15}", SideName(sides[i].side));
  }
  EndLine(text);
  std::vector<Metric> rows;
  for (const std::vector<Spread>& side : spreads) {
    for (const Spread& spread : side) {
      const auto same = [&](const Metric& row) { return row.name == spread.median.name; };
      if (std::ranges::none_of(rows, same)) rows.push_back(spread.median);
    }
  }
  for (const Metric& row : rows) {
    text += fmt::format("  {:<26}{:<8}", PlainName(row.name), row.unit);
    for (size_t i = 0; i < sides.size(); ++i) {
      const Spread* spread = Find(spreads[i], row.name);
      text += fmt::format("{:<28}", spread == nullptr ? "-" : Cell(*spread, counts[i]));
    }
    for (size_t i = 1; i < sides.size(); ++i) {
      const Spread* a = Find(spreads[0], row.name);
      const Spread* b = Find(spreads[i], row.name);
      const size_t runs = std::min(counts[0], counts[i]);
      const bool both = a != nullptr && b != nullptr;
      text += fmt::format("{:<24}", both ? Verdict(*a, *b, runs, SideName(sides[i].side)) : "");
    }
    EndLine(text);
  }
  return text;
}

std::string SideText(const Options& options, const SideTurns& side) {
  std::string version = "unknown";
  for (const Turn& turn : side.turns) {
    if (!turn.version.empty() && turn.version != "?") version = turn.version;
  }
  if (side.side == Side::kGiven) {
    return fmt::format("{:<10}{} version {}\n", "servers", options.endpoints, version);
  }
  const bool etcd = side.side == Side::kEtcd;
  std::string text = fmt::format("{:<10}{} version {}, {} members", SideName(side.side),
                                 etcd ? options.etcd : options.holdfastd, version,
                                 etcd ? options.local_etcd : options.local);
  for (const std::string& arg : etcd ? options.etcd_args : options.holdfastd_args) {
    text += " " + arg;
  }
  return text + (options.peer_tls ? ", TLS between them\n" : "\n");
}

nlohmann::json SideJson(const SideTurns& side) {
  nlohmann::json json = {{"runs", nlohmann::json::array()}};
  for (const Turn& turn : side.turns) {
    json["version"] = turn.version;
    nlohmann::json run = {{"wrong", turn.wrong}, {"notes", turn.notes}};
    for (const Table& table : turn.tables) {
      for (const Metric& metric : table.metrics) {
        run["tables"][table.title][metric.name] = {{"value", metric.value}, {"unit", metric.unit}};
      }
    }
    json["runs"].push_back(std::move(run));
  }
  for (const std::string& title : TitlesOf({side})) {
    json["summary"][title] = SpreadJson(SpreadOf(RunsOf(side, title)));
  }
  return json;
}

// By table and metric, the median of the one divided by that of the other.
nlohmann::json RatiosJson(const SideTurns& a, const SideTurns& b) {
  nlohmann::json json = nlohmann::json::object();
  for (const std::string& title : TitlesOf({a})) {
    const auto b_runs = RunsOf(b, title);
    if (b_runs.empty()) continue;
    const std::vector<Spread> b_spreads = SpreadOf(b_runs);
    for (const Spread& spread : SpreadOf(RunsOf(a, title))) {
      const Spread* other = Find(b_spreads, spread.median.name);
      if (other == nullptr || other->median.value <= 0) continue;
      json[title][spread.median.name] = spread.median.value / other->median.value;
    }
  }
  return json;
}

// Nothing unless every turn of that side has it that should.
std::optional<Metric> MedianFor(const SuiteGoal& goal, const std::vector<SideTurns>& sides,
                                Side of) {
  const auto side = std::ranges::find(sides, of, &SideTurns::side);
  if (side == sides.end()) return std::nullopt;
  const auto runs = RunsOf(*side, goal.table);
  if (runs.empty() || runs.size() != (goal.turns > 0 ? goal.turns : side->turns.size()))
    return std::nullopt;
  const std::vector<Spread> spreads = SpreadOf(runs);
  const Spread* spread = Find(spreads, goal.metric);
  return spread == nullptr ? std::nullopt : std::optional(spread->median);
}

std::optional<Metric> Reached(const SuiteGoal& goal, const std::vector<SideTurns>& sides,
                              Side by = Side::kHoldfast) {
  std::optional<Metric> ours = MedianFor(goal, sides, by);
  if (!ours || !goal.times_etcd) return ours;
  const std::optional<Metric> theirs = MedianFor(goal, sides, Side::kEtcd);
  if (!theirs || theirs->value <= 0) return std::nullopt;
  return Metric{.name = goal.metric, .unit = "x etcd's", .value = ours->value / theirs->value};
}

const char* VerdictOn(const SuiteGoal& goal, const std::optional<Metric>& reached) {
  if (!reached) return "not measured";
  const bool met = goal.at_least ? reached->value >= goal.bound : reached->value <= goal.bound;
  return met ? "met" : "MISSED";
}

std::string SuiteGoalsText(const std::vector<SuiteGoal>& goals,
                           const std::vector<SideTurns>& sides) {
  std::vector<std::vector<std::string>> rows;
  for (const SuiteGoal& goal : goals) {
    const std::optional<Metric> reached = Reached(goal, sides);
    rows.push_back({PlainName(goal.table + ": " + goal.metric),
                    reached ? ShortNumber(reached->value) + " " + reached->unit : "-",
                    fmt::format("{} {}", goal.at_least ? ">=" : "<=", goal.bound),
                    VerdictOn(goal, reached)});
    if (!sides.empty() && sides.back().side == Side::kBefore) {
      const std::optional<Metric> before = Reached(goal, sides, Side::kBefore);
      rows.back().push_back("before: " + (before ? ShortNumber(before->value) : "-"));
    }
  }
  return rows.empty() ? "" : "\ngoals\n" + AlignedText(rows);
}

nlohmann::json SuiteGoalJson(const SuiteGoal& goal, const std::vector<SideTurns>& sides) {
  const std::optional<Metric> reached = Reached(goal, sides);
  nlohmann::json json = {{"table", goal.table},
                         {"metric", goal.metric},
                         {"times_etcd", goal.times_etcd},
                         {"goal", {{goal.at_least ? "at_least" : "at_most", goal.bound}}},
                         {"verdict", VerdictOn(goal, reached)}};
  if (reached) json["value"] = reached->value;
  if (const auto before = Reached(goal, sides, Side::kBefore)) json["before"] = before->value;
  return json;
}

}  // namespace

std::string SideName(Side side) {
  switch (side) {
    case Side::kHoldfast:
      return "holdfast";
    case Side::kEtcd:
      return "etcd";
    case Side::kGiven:
      return "servers";
    case Side::kBefore:
      return "before";
  }
  return "";
}

std::vector<Side> SidesOf(const Options& options) {
  if (!options.endpoints.empty()) return {Side::kGiven};
  std::vector<Side> sides;
  if (options.local > 0) sides.push_back(Side::kHoldfast);
  if (options.local_etcd > 0) sides.push_back(Side::kEtcd);
  if (!options.before.empty()) sides.push_back(Side::kBefore);
  return sides;
}

pid_t Servers::LeaderPid() const {
  if (cluster == nullptr) return 0;
  const absl::StatusOr<int> leader = cluster->Leader();
  return leader.ok() ? cluster->pid(*leader) : 0;
}

absl::StatusOr<Servers> OpenServers(const Options& options, Side side,
                                    const std::atomic<bool>& cancelled) {
  Servers servers;
  if (side == Side::kGiven) {
    auto endpoints = GivenEndpoints(options);
    if (!endpoints.ok()) return endpoints.status();
    servers.endpoints = *std::move(endpoints);
    servers.pids = options.pids;
  } else {
    auto cluster = StartLocal(OptionsOfSide(options, side), side == Side::kEtcd, cancelled);
    if (!cluster.ok()) return cluster.status();
    servers.cluster = *std::move(cluster);
    servers.endpoints = servers.cluster->Endpoints();
    servers.pids = servers.cluster->Pids();
  }
  const auto status = GetEndpointStatus(servers.endpoints[0], kStatusTimeout);
  if (!status.ok()) return status.status();
  servers.version = status->version;
  return servers;
}

Memory LargestMemory(const std::vector<pid_t>& pids) {
  Memory largest;
  for (const pid_t pid : pids) {
    const absl::StatusOr<ProcessUsage> usage = ReadProcessUsage(pid);
    if (!usage.ok()) continue;
    largest.rss_mib = std::max(largest.rss_mib, double(usage->rss_bytes) / kMebibyte);
    largest.anon_mib = std::max(largest.anon_mib, double(usage->rss_anon_bytes) / kMebibyte);
  }
  return largest;
}

void AddMemory(const std::string& prefix, const Memory& memory, std::vector<Metric>* out) {
  out->push_back(
      {.name = prefix + "rss", .unit = "MiB", .value = memory.rss_mib, .better = Better::kLower});
  out->push_back(
      {.name = prefix + "anon", .unit = "MiB", .value = memory.anon_mib, .better = Better::kLower});
}

CpuSample TakeCpuSample(const std::vector<pid_t>& pids) {
  CpuSample sample{.taken_ns = MonotonicNs(),
                   .servers = 0,
                   .bench = ReadOwnUsage().cpu_seconds,
                   .machine = ReadMachineCpuSeconds()};
  for (const pid_t pid : pids) {
    const absl::StatusOr<ProcessUsage> usage = ReadProcessUsage(pid);
    if (usage.ok()) sample.servers += usage->cpu_seconds;
  }
  return sample;
}

double OtherCores(const CpuSample& begin, const CpuSample& end) {
  const double seconds = double(end.taken_ns - begin.taken_ns) * 1e-9;
  const double ours = end.servers - begin.servers + end.bench - begin.bench;
  if (seconds <= 0) return 0;
  return std::max(0.0, (end.machine - begin.machine - ours) / seconds);
}

absl::Status SleepFor(absl::Duration duration, const std::atomic<bool>& cancelled) {
  const int64_t until_ns = MonotonicNs() + absl::ToInt64Nanoseconds(duration);
  while (MonotonicNs() < until_ns) {
    if (cancelled) return absl::CancelledError("interrupted");
    const absl::Duration left = absl::Nanoseconds(until_ns - MonotonicNs());
    absl::SleepFor(std::clamp(left, absl::ZeroDuration(), kPoll));
  }
  return absl::OkStatus();
}

absl::StatusOr<double> SleepUntilQuiet(const std::vector<pid_t>& pids, absl::Duration limit,
                                       const std::atomic<bool>& cancelled, absl::Duration span) {
  const int64_t begin_ns = MonotonicNs();
  const auto waited = [begin_ns] { return double(MonotonicNs() - begin_ns) * 1e-9; };
  while (waited() < absl::ToDoubleSeconds(limit)) {
    const CpuSample before = TakeCpuSample(pids);
    if (absl::Status status = SleepFor(std::min(span, limit), cancelled); !status.ok()) {
      return status;
    }
    const CpuSample after = TakeCpuSample(pids);
    const double seconds = double(after.taken_ns - before.taken_ns) * 1e-9;
    if (after.servers - before.servers < kQuietCores * seconds) break;
  }
  return waited();
}

void AddMeasured(Table table, Turn& turn) {
  const auto others = std::ranges::find(table.metrics, "others_cpu", &Metric::name);
  if (others != table.metrics.end() && others->value > kUndisturbedCores) {
    turn.notes.push_back(
        fmt::format("{}: DISTURBED, other programs used {:.2f} cores", table.title, others->value));
  }
  turn.tables.push_back(std::move(table));
}

void Progress(Side side, const std::string& text) {
  fmt::print(stderr, "{:<9} {}\n", SideName(side), PlainName(text));
}

BenchReport ReportOf(const Options& options, const Hardware& hardware, const std::string& load,
                     const std::vector<SideTurns>& sides, const std::vector<SuiteGoal>& goals) {
  BenchReport report;
  std::string lines;
  for (const SideTurns& side : sides) {
    for (size_t run = 0; run < side.turns.size(); ++run) {
      const std::string where = fmt::format("{} {}", SideName(side.side), run + 1);
      for (const std::string& text : side.turns[run].notes) {
        lines += fmt::format("note      {}: {}\n", where, PlainName(text));
      }
      for (const std::string& text : side.turns[run].wrong) {
        lines += fmt::format("WRONG     {}: {}\n", where, text);
        report.passed = false;
      }
    }
  }
  if (options.json) {
    nlohmann::json json = HeaderJson(options, hardware);
    json["load"] = load;
    json["passed"] = report.passed;
    for (const SideTurns& side : sides) json["sides"][SideName(side.side)] = SideJson(side);
    for (size_t i = 1; i < sides.size(); ++i) {
      json[sides[i].side == Side::kBefore ? "ratio_to_before" : "ratio"] =
          RatiosJson(sides[0], sides[i]);
    }
    for (const SuiteGoal& goal : goals) json["goals"].push_back(SuiteGoalJson(goal, sides));
    report.text = json.dump(2) + "\n";
    return report;
  }
  report.text = HeaderText(options, hardware);
  for (const SideTurns& side : sides) {
    report.text += SideText(OptionsOfSide(options, side.side), side);
  }
  report.text += "load      " + load;
  // The parts of auth have numbers of turns of their own, which `load` tells.
  report.text +=
      options.command == Command::kAuth ? "\n" : fmt::format("; {} runs each\n", options.runs);
  for (const std::string& title : TitlesOf(sides)) report.text += TableText(sides, title);
  if (options.goals) report.text += SuiteGoalsText(goals, sides);
  if (!lines.empty()) report.text += "\n" + lines;
  return report;
}

absl::StatusOr<BenchReport> SideBySide(const Options& options, const std::string& load,
                                       const TakeTurn& take_turn,
                                       const std::vector<SuiteGoal>& goals) {
  const Hardware hardware = ReadHardware();
  std::vector<SideTurns> sides;
  for (const Side side : SidesOf(options)) sides.push_back({.side = side, .turns = {}});
  for (uint32_t run = 0; run < options.runs; ++run) {
    for (size_t i = 0; i < sides.size(); ++i) {
      SideTurns& side = sides[(run + i) % sides.size()];
      absl::StatusOr<Turn> turn = take_turn(side.side, run);
      if (absl::IsCancelled(turn.status())) return turn.status();
      if (!turn.ok()) {
        const std::string text(base::Message(turn.status()));
        Progress(side.side, text);
        turn = Turn{.version = "?", .tables = {}, .wrong = {text}, .notes = {}};
      }
      side.turns.push_back(*std::move(turn));
    }
  }
  return ReportOf(options, hardware, load, sides, goals);
}

}  // namespace holdfast::bench
