#include "bench/suites/mirror_process.h"

#include <fmt/format.h>
#include <unistd.h>

#include <cstdint>
#include <filesystem>
#include <iostream>
#include <memory>
#include <string_view>
#include <utility>

#include "absl/strings/numbers.h"
#include "base/rng.h"
#include "bench/cluster/monotonic.h"
#include "bench/load/keys.h"
#include "bench/load/proc_stats.h"
#include "holdfast/client.h"

namespace holdfast::bench {
namespace {

// Shorter than the time for which a LineProcess waits for a response.
constexpr absl::Duration kMirrorProcessWait = absl::Seconds(25);
constexpr size_t kMirrorProcessBytesMax = size_t{16} << 30;
constexpr int kMirrorProcessReads = 1'000'000;

class MirrorProcess {
 public:
  MirrorProcess(std::string prefix, size_t key_size, std::string dir,
                std::vector<std::string> endpoints)
      : prefix_(std::move(prefix)),
        key_size_(key_size),
        dir_(std::move(dir)),
        endpoints_(std::move(endpoints)) {}

  absl::StatusOr<std::string> Run(std::string_view command) {
    // Without a probation, the mirror frees replaced records at once.
    if (command == "open") return Open(Policy::FailStatic().Probation(absl::ZeroDuration()));
    if (command == "open-fail-closed") return Open(Policy::FailClosedAfter(absl::Hours(1)));
    if (client_ == nullptr) return absl::FailedPreconditionError("the client is not open");
    if (command == "read") return Read();
    if (command == "catch-up") return CatchUp();
    if (command != "close") return absl::InvalidArgumentError("the command is unknown");
    client_.reset();
    return "";
  }

 private:
  Mirror& mirror() const { return *client_->mirror(prefix_); }

  absl::StatusOr<std::string> Open(Policy policy) {
    policy.MaxBytes(kMirrorProcessBytesMax).StartupWait(kMirrorProcessWait);
    const double cpu_before = ReadOwnUsage().cpu_seconds;
    const int64_t began_ns = MonotonicNs();
    auto client = Client::Open({.endpoints = endpoints_,
                                .prefixes = {{.prefix = prefix_, .policy = policy}},
                                .disk_dir = dir_,
                                .name = "holdfast-bench"});
    const double seconds = static_cast<double>(MonotonicNs() - began_ns) * 1e-9;
    const double cpu = ReadOwnUsage().cpu_seconds - cpu_before;
    if (!client.ok()) return client.status();
    client_ = *std::move(client);
    return fmt::format("{} {} {} {}", getpid(), mirror().status().records, seconds, cpu);
  }

  absl::StatusOr<std::string> Read() const {
    const DataShape shape(prefix_, key_size_, /*value_size=*/1, /*seed=*/1);
    const Mirror& from = mirror();
    const size_t keys = from.status().records;
    base::Rng rng(1);
    std::string key;
    int found = 0;
    const double cpu_before = ReadOwnUsage().cpu_seconds;
    for (int i = 0; i < kMirrorProcessReads; ++i) {
      shape.WriteKey(rng.Below(keys), &key);
      const auto read = from.Visit(key, [&](const EntryView* entry) { found += entry ? 1 : 0; });
      if (!read.ok()) return read.status();
    }
    if (found != kMirrorProcessReads) return absl::DataLossError("the mirror lacks a key");
    return fmt::to_string((ReadOwnUsage().cpu_seconds - cpu_before) * 1e9 / kMirrorProcessReads);
  }

  absl::StatusOr<std::string> CatchUp() const {
    const auto written = client_->Put("/bench-caught-up", "");
    if (!written.ok()) return written.status();
    const absl::Status status = mirror().WaitFor(written->token, kMirrorProcessWait);
    if (!status.ok()) return status;
    return "";
  }

  const std::string prefix_;
  const size_t key_size_;
  const std::string dir_;
  const std::vector<std::string> endpoints_;
  std::unique_ptr<Client> client_;
};

}  // namespace

absl::Status StartMirrorProcess(LineProcess& process, const Options& options,
                                const std::string& cache_dir,
                                const std::vector<std::string>& endpoints) {
  std::vector<std::string> args = {kMirrorProcessCommand, options.key_prefix,
                                   fmt::to_string(options.key_size), cache_dir};
  args.insert(args.end(), endpoints.begin(), endpoints.end());
  return process.Start(std::filesystem::read_symlink("/proc/self/exe"), std::move(args));
}

int RunMirrorProcess(const std::vector<std::string>& args) {
  size_t key_size = 0;
  if (args.size() < 4 || !absl::SimpleAtoi(args[1], &key_size)) {
    std::cerr << "only `holdfast-bench mirror` runs this command\n";
    return 2;
  }
  MirrorProcess process(args[0], key_size, args[2], {args.begin() + 3, args.end()});
  for (std::string command; std::getline(std::cin, command);) {
    const absl::StatusOr<std::string> response = process.Run(command);
    if (!response.ok()) {
      std::cerr << command << ": " << response.status() << "\n";
      return 1;
    }
    std::cout << *response << "\n" << std::flush;
  }
  return 0;
}

}  // namespace holdfast::bench
