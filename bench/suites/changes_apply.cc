// Measures how long `holdfastctl apply` takes for a directory, compared with making a synced local
// copy of it.
#include <fmt/format.h>

#include <array>
#include <string>
#include <utility>
#include <vector>

#include "bench/harness/file_tree.h"
#include "bench/suites/changes.h"

namespace holdfast::bench {
namespace {

constexpr uint32_t kApplyGoalFiles = 10'000;
constexpr double kFirstApplyGoalMs = 2000;
constexpr double kUnchangedApplyGoalMs = 500;
constexpr uint32_t kEditedShare = 100;  // One in this many files is edited.
constexpr absl::Duration kApplySettleLimit = absl::Seconds(30);

std::string ApplyTitle(uint32_t files) { return fmt::format("apply, {} files", files); }

absl::Status TimeApplies(const Options& options, const std::atomic<bool>& cancelled, uint32_t files,
                         Turn& turn) {
  const auto servers = OpenServers(options, Side::kHoldfast, cancelled);
  if (!servers.ok()) return servers.status();
  turn.version = servers->version;
  const std::string tree = PathInClusterDir(*servers, "tree");
  const std::vector<std::string> apply = ApplyCommand(options, *servers, "/tree/", tree, files);
  const std::vector<std::string> copy = {"sh", "-c", R"(cp -r "$0" "$0.copy" && sync -f "$0")",
                                         tree};
  struct Step {
    const char* metric;
    uint32_t written_share;  // One in this many files is written before the step, or none if 0.
    const std::vector<std::string>& command;
    std::string expected;
  };
  const uint32_t edited = (files + kEditedShare - 1) / kEditedShare;
  const std::array<Step, 4> steps = {
      {{"first", 1, apply, fmt::format(": {} keys added", files)},
       {"unchanged", 0, apply, fmt::format("No key has to be changed; {} unchanged", files)},
       {"one_percent", kEditedShare, apply, fmt::format(" 0 keys added, {} changed", edited)},
       {"local_copy", 0, copy, ""}}};
  Table table = {.title = ApplyTitle(files), .metrics = {}};
  char letter = 'a';
  for (const Step& step : steps) {
    absl::Status status;
    if (step.written_share > 0) status = WriteFileTree(tree, files, step.written_share, letter++);
    if (status.ok()) status = TimeProgram(*servers, {"sync", "-f", tree}).status();
    if (status.ok()) {
      status = SleepUntilQuiet(servers->pids, kApplySettleLimit, cancelled, kBrieflyQuiet).status();
    }
    const auto ms = status.ok() ? TimeProgram(*servers, step.command, step.expected) : status;
    if (cancelled) return absl::CancelledError("interrupted");
    if (!ms.ok()) return ms.status();
    table.metrics.push_back({step.metric, "ms", *ms, Better::kLower});
  }
  const double ratio = table.metrics.front().value / table.metrics.back().value;
  table.metrics.push_back({"first_to_copy", "x", ratio, Better::kLower});
  turn.tables.push_back(std::move(table));
  return absl::OkStatus();
}

}  // namespace

absl::Status MeasureApply(const Options& options, const std::atomic<bool>& cancelled,
                          std::vector<Turn>& turns, std::vector<SuiteGoal>& goals) {
  if (!HasHoldfastctl(options, "apply", turns[0])) return absl::OkStatus();
  for (const uint32_t files : options.changes.files) {
    for (const auto& [metric, bound] :
         {std::pair{"first", kFirstApplyGoalMs}, {"unchanged", kUnchangedApplyGoalMs}}) {
      if (files > kApplyGoalFiles) break;
      goals.push_back({.table = ApplyTitle(files),
                       .metric = metric,
                       .bound = bound,
                       .at_least = false,
                       .turns = options.runs});
    }
    for (uint32_t run = 0; run < options.runs; ++run) {
      Progress(Side::kHoldfast, ApplyTitle(files));
      absl::Status status = TimeApplies(options, cancelled, files, turns[run]);
      if (!status.ok()) return status;
    }
  }
  return absl::OkStatus();
}

}  // namespace holdfast::bench
