#include "bench/suites/mirror_open.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <sys/types.h>

#include <cstdint>
#include <filesystem>
#include <memory>
#include <sstream>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/strings/numbers.h"
#include "base/strings.h"
#include "bench/harness/file_tree.h"
#include "bench/harness/line_process.h"
#include "bench/harness/session.h"
#include "bench/load/proc_stats.h"
#include "bench/suites/mirror_process.h"

namespace holdfast::bench {
namespace {

constexpr absl::Duration kOpenSettleLimit = absl::Seconds(60);
// Longer than the interval of an idle mirror's timer, which frees replaced records.
constexpr absl::Duration kOpenQuietSpan = absl::Milliseconds(1200);
constexpr int kRewritesOfEachKey = 10;
// Nothing listens on this port.
constexpr char kEndpointInOutage[] = "127.0.0.1:1";

// The starts of one size of mirror, on one cluster.
class MirrorStarts {
 public:
  MirrorStarts(const Options& options, Side side, uint64_t keys, const Servers& servers, Turn& turn,
               const std::atomic<bool>& cancelled)
      : options_(options),
        side_(side),
        keys_(keys),
        servers_(servers),
        turn_(turn),
        cancelled_(cancelled),
        cache_(PathInClusterDir(servers, "cache")),
        process_("the mirror's process", PathInClusterDir(servers, "mirror.log")) {}

  absl::Status Run() {
    absl::Status status = WriteAllKeys();
    if (status.ok()) status = SleepUntilQuiet(servers_.pids, kOpenSettleLimit, cancelled_).status();
    if (status.ok()) status = Open("from the cluster", servers_.endpoints);
    if (status.ok()) status = Read();
    if (status.ok()) status = Close();
    // A cache serves only clients of the endpoints that this file lists.
    std::filesystem::remove(cache_ + "/endpoints");
    if (status.ok()) status = Open("from the cache, in an outage", {kEndpointInOutage});
    if (status.ok()) status = Close();
    if (status.ok()) status = Open("from the cache", servers_.endpoints);
    if (status.ok()) status = Rewrite();
    return status;
  }

 private:
  void Add(const char* name, const char* unit, double value) {
    turn_.tables.back().metrics.push_back({name, unit, value, Better::kLower});
  }

  void BeginTable(std::string_view step) {
    turn_.tables.push_back({fmt::format("{} keys, {}", keys_, step), {}});
    Progress(side_, turn_.tables.back().title);
  }

  absl::Status WriteAllKeys() const {
    const auto session = Session::Open(options_, servers_.endpoints, servers_.pids, cancelled_);
    return session.ok() ? (*session)->Load(keys_).status() : session.status();
  }

  absl::Status Open(std::string_view step, const std::vector<std::string>& endpoints) {
    BeginTable(step);
    const absl::Status status = StartMirrorProcess(process_, options_, cache_, endpoints);
    if (!status.ok()) return status;
    const CpuSample before = TakeCpuSample(servers_.pids);
    const absl::StatusOr<std::string> response = process_.Exchange("open\n");
    if (!response.ok()) return response.status();
    const CpuSample after = TakeCpuSample(servers_.pids);
    uint64_t records = 0;
    double seconds = 0;
    double cpu = 0;
    std::istringstream(*response) >> pid_ >> records >> seconds >> cpu;
    if (records != keys_) {
      return absl::InternalError(
          fmt::format("a mirror was open with {} of {} keys", records, keys_));
    }
    Add("open", "ms", seconds * 1e3);
    Add("open_cpu", "ms", cpu * 1e3);
    Add("server_cpu", "ms", (after.servers - before.servers) * 1e3);
    return AddMemory();
  }

  // Measures once the process has written its disk cache.
  absl::Status AddMemory() {
    const auto quiet = SleepUntilQuiet({pid_}, kOpenSettleLimit, cancelled_, kOpenQuietSpan);
    if (!quiet.ok()) return quiet.status();
    const absl::StatusOr<ProcessUsage> usage = ReadProcessUsage(pid_);
    if (!usage.ok()) return usage.status();
    Add("rss", "MiB", static_cast<double>(usage->rss_bytes) / (1 << 20));
    Add("rss_peak", "MiB", static_cast<double>(usage->rss_peak_bytes) / (1 << 20));
    return absl::OkStatus();
  }

  absl::Status Read() {
    const absl::StatusOr<std::string> response = process_.Exchange("read\n");
    if (!response.ok()) return response.status();
    double ns = 0;
    if (!absl::SimpleAtod(*response, &ns))
      return absl::InternalError("the mirror's process printed no time for its reads");
    Add("read_cpu", "ns", ns);
    return absl::OkStatus();
  }

  absl::Status Rewrite() {
    BeginTable("rewritten");
    for (int i = 0; i < kRewritesOfEachKey; ++i) {
      absl::Status status = WriteAllKeys();
      if (status.ok()) status = process_.Exchange("catch-up\n").status();
      if (!status.ok()) return status;
    }
    return AddMemory();
  }

  absl::Status Close() {
    absl::Status status = process_.Exchange("close\n").status();
    process_.Kill();
    return status;
  }

  const Options& options_;
  const Side side_;
  const uint64_t keys_;
  const Servers& servers_;
  Turn& turn_;
  const std::atomic<bool>& cancelled_;
  const std::string cache_;
  LineProcess process_;
  pid_t pid_ = 0;
};

absl::StatusOr<Turn> MeasureMirrorStarts(const Options& options, Side side,
                                         const std::atomic<bool>& cancelled) {
  Turn turn;
  for (const uint64_t keys : options.mirror.open_keys) {
    const absl::StatusOr<Servers> servers = OpenServers(options, side, cancelled);
    if (!servers.ok()) return servers.status();
    turn.version = servers->version;
    Progress(side, fmt::format("loading {} keys", keys));
    const absl::Status status = MirrorStarts(options, side, keys, *servers, turn, cancelled).Run();
    if (absl::IsCancelled(status)) return status;
    if (!status.ok()) turn.wrong.emplace_back(base::Message(status));
  }
  return turn;
}

}  // namespace

absl::StatusOr<BenchReport> MirrorOpenBench(const Options& options,
                                            const std::atomic<bool>& cancelled) {
  const std::string load = fmt::format("one mirror of {} keys, in a process of its own",
                                       fmt::join(options.mirror.open_keys, " and then "));
  return SideBySide(options, load, [&](Side side, uint32_t) {
    return MeasureMirrorStarts(options, side, cancelled);
  });
}

}  // namespace holdfast::bench
