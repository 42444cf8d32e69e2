#include "bench/harness/write_notice.h"

#include <unistd.h>

#include <algorithm>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/strings.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {
namespace {

constexpr absl::Duration kTimeToReadNotice = absl::Seconds(10);
// A plan with at least this many keys or leases, or this many bytes, counts as large.
constexpr uint64_t kLargePlanItems = 500'000;
constexpr double kLargePlanBytes = 128 << 20;

std::string InMebibytes(double bytes) { return fmt::format("{:.1f} MiB", bytes / (1 << 20)); }

class WritePlan {
 public:
  explicit WritePlan(const Options& options) : options_(options) {
    switch (options.command) {
      case Command::kWatch:
        AddPuts(options.key_space, options.value_size, options.rate);
        break;
      case Command::kMirror:
        PlanMirror();
        break;
      case Command::kLease:
        PlanLease();
        break;
      case Command::kCompaction:
        AddRecords(2 * options.compaction.revisions, "versions of keys");
        AddPuts(options.key_space, options.value_size, options.rate);
        is_large_ = true;
        break;
      case Command::kGoClient:
        AddRecords(options.key_space);
        AddPuts(options.key_space, options.value_size, /*rate=*/0);
        break;
      default:
        AddRecords(options.load);
        for (const Workload& workload : options.workloads) PlanWorkload(workload);
    }
  }

  const std::vector<std::string>& lines() const { return lines_; }
  bool is_large() const { return is_large_; }

 private:
  void Add(std::string line, uint64_t items, double bytes) {
    if (std::ranges::count(lines_, line) == 0) lines_.push_back(std::move(line));
    is_large_ = is_large_ || items >= kLargePlanItems || bytes >= kLargePlanBytes;
  }
  double BytesOf(uint64_t records, size_t value_size) const {
    return static_cast<double>(records) * static_cast<double>(options_.key_size + value_size);
  }
  void AddRecords(uint64_t count, const char* what = "keys") {
    const double bytes = BytesOf(count, options_.value_size);
    if (count > 0) Add(fmt::format("{} {} ({})", count, what, InMebibytes(bytes)), count, bytes);
  }
  // A `rate` of 0 is a closed loop.
  void AddPuts(uint64_t keys, size_t value_size, double rate) {
    const double bytes = BytesOf(keys, value_size);
    Add(fmt::format("puts of {} bytes to at most {} keys ({}), {}", value_size, keys,
                    InMebibytes(bytes), Pace(rate)),
        keys, bytes);
  }
  std::string Pace(double rate) const {
    const std::string speed =
        rate > 0 ? fmt::format("up to {} a second", rate) : "as fast as the cluster takes them";
    if (options_.total > 0) return fmt::format("{}, in runs of {} requests", speed, options_.total);
    return fmt::format("{}, in runs of {}", speed, absl::FormatDuration(options_.duration));
  }

  void PlanWorkload(const Workload& workload) {
    const size_t value_size = workload.value_size > 0 ? workload.value_size : options_.value_size;
    if (workload.insert > 0)
      Add(fmt::format("new keys with {} bytes, {}", value_size, Pace(options_.rate)), 0, 0);
    if (workload.put + workload.modify + workload.txn == 0) return;
    const uint64_t keys = workload.key_space > 0 ? workload.key_space : options_.key_space;
    AddPuts(std::min(keys, options_.key_space), value_size, options_.rate);
  }

  void PlanMirror() {
    const MirrorOptions& mirror = options_.mirror;
    AddRecords(mirror.keys);
    if (!mirror.fleet.empty()) return AddPuts(1, options_.value_size, mirror.many_rate);
    AddPuts(mirror.keys, options_.value_size, options_.rate);
    AddRecords(mirror.large_keys, "keys of a large mirror");
    if (mirror.large_keys > 0) AddPuts(mirror.large_keys, options_.value_size, /*rate=*/0);
    const auto disk_bytes = static_cast<double>(mirror.disk_bytes);
    if (disk_bytes > 0) Add(InMebibytes(disk_bytes) + " for a start from disk", 0, disk_bytes);
  }

  void PlanLease() {
    const LeaseOptions& lease = options_.lease;
    const uint64_t leases = lease.leases + lease.expire;
    const auto attached = static_cast<uint64_t>(lease.attach * static_cast<double>(lease.leases));
    Add(fmt::format("{} leases, which last for up to a day", leases), leases, 0);
    AddRecords(attached + lease.expire, "keys with a lease");
    AddPuts(options_.key_space - leases, options_.value_size, options_.rate);
  }

  const Options& options_;
  std::vector<std::string> lines_;
  bool is_large_ = false;
};

}  // namespace

absl::Status AnnounceWrites(const Options& options, const std::atomic<bool>& cancelled) {
  if (options.endpoints.empty()) return absl::OkStatus();
  const WritePlan plan(options);
  if (plan.lines().empty()) return absl::OkStatus();
  fmt::print(stderr, "holdfast-bench: this writes under {} at {}:\n",
             base::Printable(options.key_prefix), options.endpoints);
  for (const std::string& line : plan.lines()) fmt::print(stderr, "  {}\n", line);
  if (options.command == Command::kCompaction) {
    fmt::print(stderr,
               "holdfast-bench: WARNING: this compacts the history of ALL keys at {}. No earlier "
               "change can then be read or rolled back. With auth, it needs root.\n",
               options.endpoints);
  }
  if (!plan.is_large() || (isatty(STDERR_FILENO) != 1 && isatty(STDIN_FILENO) != 1))
    return absl::OkStatus();
  fmt::print(stderr, "It begins in {}. Press Ctrl-C to stop it.\n",
             absl::FormatDuration(kTimeToReadNotice));
  return SleepFor(kTimeToReadNotice, cancelled);
}

}  // namespace holdfast::bench
