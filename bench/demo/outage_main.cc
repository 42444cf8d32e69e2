// holdfast-demo-outage DIRECTORY [--checks] is the second half of `./dev demo`. It runs the outage
// drill june-12 and writes its plot into DIRECTORY. It is a separate program so that the demo does
// not have to compile the rest of holdfast-bench.
#include <fmt/format.h>

#include <iostream>
#include <string>

#include "absl/synchronization/mutex.h"
#include "base/standard_output.h"
#include "base/strings.h"
#include "bench/cluster/local_cluster.h"
#include "bench/drills/all.h"
#include "bench/drills/drills.h"
#include "bench/harness/interrupts.h"

namespace holdfast::bench {
namespace {

constexpr int kOutageSeconds = 26;

int PlayOutage(const std::string& directory, bool prints_checks) {
  Options options;
  options.command = Command::kDrill;
  options.holdfastd = BinaryBesideOwn("holdfastd");
  options.agent.program = BinaryBesideOwn("holdfast-agent");
  options.seed = DrawSeed();
  options.drill.out = directory;
  options.drill.length = absl::Seconds(kOutageSeconds);
  options.drill.correctness_only = true;
  options.drill.brief = !prints_checks;
  // The report prints this equivalent command.
  options.command_line =
      fmt::format("holdfast-bench drill {} --duration {}s --correctness-only --out {}",
                  kJune12Drill.name, kOutageSeconds, directory);
  // Debian builds Abseil with deadlock detection, which takes a global lock for each Mutex.
  absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
  const auto report = PlayDrills({&kJune12Drill}, options, CatchInterrupts());
  if (report.ok()) return report->passed ? 0 : 1;
  std::cerr << "holdfast-demo-outage: " << base::Message(report.status()) << "\n";
  return absl::IsCancelled(report.status()) ? kInterruptedExitCode : 1;
}

}  // namespace
}  // namespace holdfast::bench

int main(int argc, char** argv) {
  const bool prints_checks = argc == 3 && std::string(argv[2]) == "--checks";
  if ((argc != 2 && !prints_checks) || argv[1][0] == '-') {
    std::cerr << "usage: holdfast-demo-outage DIRECTORY_FOR_THE_PLOT [--checks]\n";
    return 2;
  }
  holdfast::base::StandardOutput output("holdfast-demo-outage");
  const int code = holdfast::bench::PlayOutage(argv[1], prints_checks);
  return output.Finish() || code != 0 ? code : 1;
}
