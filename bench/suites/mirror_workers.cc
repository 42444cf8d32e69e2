// holdfast-bench mirror --cache-workers: what the worker processes of one service write to the disk
// cache that they share, for a fail-closed prefix. Each number of workers gets an empty cache, and
// then the same changes. The kernel counts the bytes, so the cache's layout does not matter.
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <sys/types.h>

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <deque>
#include <sstream>
#include <string>
#include <utility>
#include <vector>

#include "base/strings.h"
#include "bench/harness/file_tree.h"
#include "bench/harness/line_process.h"
#include "bench/harness/session.h"
#include "bench/load/keys.h"
#include "bench/load/proc_stats.h"
#include "bench/suites/mirror.h"
#include "bench/suites/mirror_process.h"
#include "holdfast/client.h"

namespace holdfast::bench {
namespace {

constexpr absl::Duration kWorkersSettleLimit = absl::Seconds(60);
// Longer than the interval at which a mirror writes its cache.
constexpr absl::Duration kWorkersQuietSpan = absl::Milliseconds(1200);
// The size of a write to an eventfd, with which one thread wakes another.
constexpr double kWakeUpBytes = 8;

// In bytes.
struct WorkerWrites {
  double to_disk = 0;
  double to_files = 0;
};

class WorkerGroup {
 public:
  WorkerGroup(const Options& options, const Servers& servers, const std::atomic<bool>& cancelled)
      : options_(options), servers_(servers), cancelled_(cancelled) {}

  // Returns what this many workers write for each change.
  absl::StatusOr<WorkerWrites> Measure(uint32_t workers) {
    const std::string cache = PathInClusterDir(servers_, fmt::format("cache-{}", workers));
    // The first worker writes the cache, from which the others start.
    absl::Status status = AddWorker(cache);
    if (status.ok()) status = Settle();
    while (status.ok() && workers_.size() < workers) status = AddWorker(cache);
    if (status.ok()) status = Settle();
    if (!status.ok()) return status;
    const absl::StatusOr<WorkerWrites> before = WritesSoFar();
    if (!before.ok()) return before;
    const double seconds = absl::ToDoubleSeconds(options_.duration);
    const auto changes = std::max<uint64_t>(1, seconds * options_.mirror.idle_rate);
    status = Change(changes);
    for (LineProcess& worker : workers_) {
      if (status.ok()) status = worker.Exchange("catch-up\n").status();
    }
    if (status.ok()) status = Settle();
    if (!status.ok()) return status;
    const absl::StatusOr<WorkerWrites> after = WritesSoFar();
    if (!after.ok()) return after;
    return WorkerWrites{(after->to_disk - before->to_disk) / static_cast<double>(changes),
                        (after->to_files - before->to_files) / static_cast<double>(changes)};
  }

 private:
  absl::Status AddWorker(const std::string& cache) {
    LineProcess& worker =
        workers_.emplace_back("a worker", PathInClusterDir(servers_, "workers.log"));
    const absl::Status status = StartMirrorProcess(worker, options_, cache, servers_.endpoints);
    if (!status.ok()) return status;
    const absl::StatusOr<std::string> response = worker.Exchange("open-fail-closed\n");
    if (response.ok()) std::istringstream(*response) >> pids_.emplace_back();
    return response.status();
  }

  absl::Status Settle() const {
    return SleepUntilQuiet(pids_, kWorkersSettleLimit, cancelled_, kWorkersQuietSpan).status();
  }

  absl::StatusOr<WorkerWrites> WritesSoFar() const {
    WorkerWrites sum;
    for (const pid_t pid : pids_) {
      const absl::StatusOr<ProcessWrites> writes = ReadProcessWrites(pid);
      if (!writes.ok()) return writes.status();
      sum.to_disk += static_cast<double>(writes->disk_bytes);
      // This removes the wake-ups, and takes as much from each write to a file.
      sum.to_files += static_cast<double>(writes->call_bytes) -
                      kWakeUpBytes * static_cast<double>(writes->calls);
    }
    return sum;
  }

  absl::Status Change(uint64_t changes) const {
    const auto client = Client::Open({.endpoints = servers_.endpoints, .name = "holdfast-bench"});
    if (!client.ok()) return client.status();
    const DataShape shape(options_.key_prefix, options_.key_size, options_.value_size,
                          options_.seed);
    std::string key;
    absl::Status status;
    for (uint64_t i = 0; i < changes && status.ok(); ++i) {
      shape.WriteKey(i % options_.mirror.keys, &key);
      // The values differ from those that the previous group of workers saw.
      status = (*client)->Put(key, shape.Value(i, workers_.size())).status();
      if (status.ok()) status = SleepFor(absl::Seconds(1) / options_.mirror.idle_rate, cancelled_);
    }
    return status;
  }

  const Options& options_;
  const Servers& servers_;
  const std::atomic<bool>& cancelled_;
  std::deque<LineProcess> workers_;
  std::vector<pid_t> pids_;
};

absl::StatusOr<Turn> MeasureWorkerWrites(const Options& options, Side side,
                                         const std::atomic<bool>& cancelled) {
  const absl::StatusOr<Servers> servers = OpenServers(options, side, cancelled);
  if (!servers.ok()) return servers.status();
  Turn turn;
  turn.version = servers->version;
  Progress(side, fmt::format("loading {} keys", options.mirror.keys));
  const auto session = Session::Open(options, servers->endpoints, servers->pids, cancelled);
  if (!session.ok()) return session.status();
  if (const auto load = (*session)->Load(options.mirror.keys); !load.ok()) return load.status();
  const auto ratio = [](double bytes, double first) { return first > 0 ? bytes / first : 0; };
  WorkerWrites first;
  for (const uint32_t workers : options.mirror.cache_workers) {
    const std::string title = fmt::format("{} workers", workers);
    Progress(side, title);
    const auto writes = WorkerGroup(options, *servers, cancelled).Measure(workers);
    if (!writes.ok()) return writes.status();
    if (turn.tables.empty()) first = *writes;
    turn.tables.push_back(
        {title,
         {{"to_files", "B", writes->to_files, Better::kLower},
          {"to_disk", "B", writes->to_disk, Better::kLower},
          {"to_files_ratio", "x", ratio(writes->to_files, first.to_files), Better::kLower},
          {"to_disk_ratio", "x", ratio(writes->to_disk, first.to_disk), Better::kLower}}});
  }
  if (first.to_disk == 0)
    turn.notes.emplace_back("the kernel counts no writes here: give a disk as --data-dir-root");
  return turn;
}

}  // namespace

absl::StatusOr<BenchReport> MirrorWorkersBench(const Options& options,
                                               const std::atomic<bool>& cancelled) {
  const std::string load =
      fmt::format("{} workers that share a fail-closed cache of {} keys",
                  fmt::join(options.mirror.cache_workers, " and then "), options.mirror.keys);
  return SideBySide(options, load, [&](Side side, uint32_t) {
    return MeasureWorkerWrites(options, side, cancelled);
  });
}

}  // namespace holdfast::bench
