// One measurement on Holdfast and on etcd in turn, and the table of both.
//
// The sides take turns, and only one cluster runs at a time: see compare.h. A side whose turn fails
// does not take the other's figures with it: the report tells both, and is not passed.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "bench/cluster/local_cluster.h"
#include "bench/harness/options.h"
#include "bench/harness/report.h"
#include "bench/load/proc_stats.h"

namespace holdfast::bench {

// kGiven: the servers of --endpoints. kBefore: the holdfastd of --before.
enum class Side { kHoldfast, kEtcd, kGiven, kBefore };
std::string SideName(Side side);
// Those that the options ask for, in the order of their turns.
std::vector<Side> SidesOf(const Options& options);

// The servers of one turn; a cluster that was started for it ends with it.
struct Servers {
  std::unique_ptr<LocalCluster> cluster;  // null for kGiven
  std::vector<std::string> endpoints;
  std::vector<pid_t> pids;  // of the started members, or those of --pids
  std::string version;

  // The leader's process; 0 where it cannot be told.
  pid_t LeaderPid() const;
};
// Starts a fresh cluster, or takes --endpoints. Unavailable if there is no answer.
absl::StatusOr<Servers> OpenServers(const Options& options, Side side,
                                    const std::atomic<bool>& cancelled);

// Memory of the largest of some processes.
struct Memory {
  double rss_mib = 0;
  double anon_mib = 0;
};
Memory LargestMemory(const std::vector<pid_t>& pids);
void AddMemory(const std::string& prefix, const Memory& memory, std::vector<Metric>* out);

// CPU between two moments.
struct CpuSample {
  int64_t taken_ns = 0;
  double servers = 0;  // seconds
  double bench = 0;
  double machine = 0;
};
CpuSample TakeCpuSample(const std::vector<pid_t>& pids);
// Cores that neither the bench nor the servers kept busy.
double OtherCores(const CpuSample& begin, const CpuSample& end);

// In 10 ms steps. Cancelled if that was set.
absl::Status SleepFor(absl::Duration duration, const std::atomic<bool>& cancelled);
// Until the processes have used less than a tenth of a core over `span`: what a load has started
// (flushes, compactions) has come to an end. Gives up at `limit`; returns how long it took.
absl::StatusOr<double> SleepUntilQuiet(const std::vector<pid_t>& pids, absl::Duration limit,
                                       const std::atomic<bool>& cancelled,
                                       absl::Duration span = absl::Seconds(2));
// A span that will do where little was written, and a warm-up follows.
inline constexpr absl::Duration kBrieflyQuiet = absl::Milliseconds(250);

struct Table {
  std::string title;
  std::vector<Metric> metrics;
};

struct Turn {
  std::string version;
  std::vector<Table> tables;       // the same titles and metrics in every turn of a side
  std::vector<std::string> wrong;  // promises that the servers broke, and steps that failed
  std::vector<std::string> notes;  // what a reader of the figures must know
};

// With a note if its "others_cpu" says that the machine was busy with something else.
void AddMeasured(Table table, Turn& turn);

struct BenchReport {
  std::string text;  // or JSON
  bool passed = true;
};

// To stderr: "holdfast  text".
void Progress(Side side, const std::string& text);

// What is asked of Holdfast's median. One that is missed is a result: the report still passes.
struct SuiteGoal {
  std::string table;
  std::string metric;
  double bound = 0;
  bool at_least = true;
  bool times_etcd = false;  // the median is divided by etcd's first
  size_t turns = 0;         // so many must have the table; 0: all
};

// Pure: the report of turns taken, by side.
struct SideTurns {
  Side side = Side::kHoldfast;
  std::vector<Turn> turns;
};
BenchReport ReportOf(const Options& options, const Hardware& hardware, const std::string& load,
                     const std::vector<SideTurns>& sides, const std::vector<SuiteGoal>& goals = {});

// options.runs turns of each side; who comes first goes round. `load` is one line that says what
// was done. Only Cancelled is an error; what else goes wrong is in the report.
using TakeTurn = std::function<absl::StatusOr<Turn>(Side side, uint32_t run)>;
absl::StatusOr<BenchReport> SideBySide(const Options& options, const std::string& load,
                                       const TakeTurn& take_turn,
                                       const std::vector<SuiteGoal>& goals = {});

}  // namespace holdfast::bench
