// Implements `holdfast-bench mirror --fleet N --site-agents M`, which compares a fleet behind site
// agents with one that the members feed. docs/reference/bench.md describes the tables.
#include <algorithm>
#include <array>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/check.h"
#include "bench/harness/light_connection.h"
#include "bench/harness/site_agents.h"
#include "bench/suites/mirror.h"
#include "bench/suites/mirror_fleet.h"

namespace holdfast::bench {
namespace {

constexpr char kRelativeTitle[] = "relative to direct";
constexpr char kCapacityTitle[] = "one site agent";
constexpr char kNewMachinesTitle[] = "new machines in an outage";
// One site agent is tried with these numbers of quarters of the fleet.
constexpr std::array<size_t, 8> kCapacityQuarters = {1, 2, 3, 4, 6, 8, 12, 16};
constexpr uint32_t kMirrorsPerNewMachine = 10;

double ValueOfRow(const Table& table, std::string_view name) {
  const auto row = std::ranges::find(table.metrics, name, &Metric::name);
  CHECK(row != table.metrics.end());
  return row->value;
}

class SiteAgentsBench {
 public:
  SiteAgentsBench(const Options& options, const std::atomic<bool>& cancelled)
      : options_(options), cancelled_(cancelled) {}

  absl::StatusOr<Turn> Run() {
    // Each part has its own servers, so one that fails does not keep the others from running.
    for (const auto part : {&SiteAgentsBench::Compare, &SiteAgentsBench::FindCapacity,
                            &SiteAgentsBench::StartNewMachines}) {
      const absl::Status status = (this->*part)();
      if (cancelled_) return absl::CancelledError("interrupted");
      if (!status.ok()) turn_.wrong.emplace_back(status.message());
    }
    return turn_;
  }

 private:
  using Phases = FleetPlan::Phases;

  FleetResult Measure(const FleetPlan& plan) const {
    return MeasureFleet(options_, Side::kHoldfast, plan, cancelled_);
  }

  absl::Status Compare() {
    const FleetResult direct = Measure({.title = FleetTitle(size_), .size = size_});
    if (absl::Status status = AddFleetResult(options_, direct, turn_); !status.ok()) return status;
    const FleetResult behind = Measure({.title = "behind site agents",
                                        .size = size_,
                                        .phases = Phases::kListingAndRollout,
                                        .site_agents = options_.mirror.site_agents});
    if (absl::Status status = AddFleetResult(options_, behind, turn_); !status.ok()) return status;
    Table relative{kRelativeTitle, {}};
    for (const char* const name :
         {"server_cpu_put", "idle_cpu", "changes_cpu", "p99", "everywhere_p50", "everywhere_p99"}) {
      const double base = ValueOfRow(direct.table, name);
      if (base <= 0) {
        turn_.notes.push_back(fmt::format(
            "there are no ratios, because {} of the direct fleet is too small to measure", name));
        return absl::OkStatus();
      }
      relative.metrics.push_back(
          {name, "x", ValueOfRow(behind.table, name) / base, Better::kLower});
    }
    turn_.tables.push_back(std::move(relative));
    return absl::OkStatus();
  }

  absl::Status FindCapacity() {
    const size_t most = ConnectionsAllowed() - kConnectionsOfLibrary * options_.mirror.mirrors;
    size_t fed = 0;
    std::string limit = "no larger fleet was tried";
    for (const size_t quarters : kCapacityQuarters) {
      const auto size = static_cast<uint32_t>(std::min(quarters * size_ / 4, most));
      if (size == fed) continue;
      const FleetResult result = Measure({.title = fmt::format("{}, {}", kCapacityTitle, size),
                                          .size = size,
                                          .site_agents = 1,
                                          .ends_at_overload = true});
      if (!result.status.ok() && result.overload.empty()) return result.status;
      if (result.status.ok()) AddMeasured(result.table, turn_);
      if (!result.overload.empty()) {
        limit = fmt::format("with {}, {}", size, result.overload);
        break;
      }
      fed = size;
      if (size == most) {
        limit = "`ulimit -Hn` allows no more connections";
        break;
      }
    }
    turn_.tables.push_back(
        {kCapacityTitle, {{"mirrors", "", static_cast<double>(fed), Better::kHigher}}});
    turn_.notes.push_back(fmt::format("one site agent has fed {} mirrors; {}", fed, limit));
    return absl::OkStatus();
  }

  absl::Status StartNewMachines() {
    return AddFleetResult(options_,
                          Measure({.title = kNewMachinesTitle,
                                   .size = std::max(size_ / kMirrorsPerNewMachine, 1U),
                                   .phases = Phases::kStartInOutage,
                                   .site_agents = kAgentsPerSite}),
                          turn_);
  }

  const Options& options_;
  const std::atomic<bool>& cancelled_;
  const uint32_t size_ = options_.mirror.fleet.front();
  Turn turn_;
};

}  // namespace

absl::StatusOr<BenchReport> MirrorSiteAgentsBench(const Options& options,
                                                  const std::atomic<bool>& cancelled) {
  if (absl::Status there = HasAgent(options.agent.program); !there.ok()) return there;
  const std::vector<SuiteGoal> goals = {
      {.table = kRelativeTitle, .metric = "server_cpu_put", .bound = 0.02, .at_least = false},
      {.table = kRelativeTitle, .metric = "idle_cpu", .bound = 0.1, .at_least = false},
      {.table = kRelativeTitle, .metric = "everywhere_p99", .bound = 1.2, .at_least = false},
      {.table = kCapacityTitle, .metric = "mirrors", .bound = 40'000},
      {.table = kNewMachinesTitle, .metric = "ready", .bound = 10, .at_least = false}};
  return SideBySide(
      options,
      fmt::format("{}; {} site agents", FleetLoadText(options.mirror), options.mirror.site_agents),
      [&](Side, uint32_t) { return SiteAgentsBench(options, cancelled).Run(); }, goals);
}

}  // namespace holdfast::bench
