// holdfast-bench mirror --cache-writes: what small changes make a mirror write to its disk.
//
// At one change a second, a large cache file is replaced only after hours. So the benchmark first
// measures single changes, and then finds out with a flood of changes how far the log grows
// before a new cache file is written. Each change is charged its share of that file.
#include <algorithm>
#include <atomic>
#include <cstdint>
#include <filesystem>
#include <fstream>
#include <functional>
#include <memory>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/strings.h"
#include "bench/harness/file_tree.h"
#include "bench/harness/session.h"
#include "bench/load/keys.h"
#include "bench/suites/mirror.h"
#include "client/disk/cache_directory.h"
#include "holdfast/client.h"

namespace holdfast::bench {
namespace {

constexpr uint64_t kSingleChanges = 5;
// A mirror writes its cache at most once a second.
constexpr absl::Duration kBetweenSingleChanges = absl::Milliseconds(1100);
constexpr absl::Duration kCacheWriteLimit = absl::Minutes(5);
constexpr absl::Duration kCacheWritePoll = absl::Milliseconds(10);
// Each round of the flood changes at least this share of the keys.
constexpr uint64_t kKeysPerFloodedKey = 50;
// The log of a small mirror with revocations grows to many times its file, so the rounds grow too.
constexpr uint64_t kPutsPerFloodedKey = 8;
constexpr uint64_t kPutsPerFloodTxn = 100;

// Returns the bytes that this process has made the kernel write to disks, in whole pages.
uint64_t OwnDiskWrites() {
  std::ifstream in("/proc/self/io");
  uint64_t bytes = 0;
  for (std::string name; in >> name >> bytes;) {
    if (name == "write_bytes:") return bytes;
  }
  return 0;
}

class CachedRevision : public Observer {
 public:
  void OnLastGoodWritten(std::string_view, uint64_t revision) override { revision_ = revision; }
  uint64_t get() const { return revision_; }

 private:
  std::atomic<uint64_t> revision_ = 0;
};

// The measurement of one size of mirror under one policy.
class CacheWriteRun {
 public:
  CacheWriteRun(const Options& options, const Servers& servers, uint64_t keys,
                const std::atomic<bool>& cancelled)
      : options_(options), servers_(servers), keys_(keys), cancelled_(cancelled) {}

  absl::StatusOr<Table> Measure(const std::string& name, Policy policy) {
    dir_ = PathInClusterDir(servers_, name);
    policy.MaxBytes(size_t{16} << 30).StartupWait(kCacheWriteLimit);
    auto client = Client::Open({.endpoints = servers_.endpoints,
                                .prefixes = {{.prefix = options_.key_prefix, .policy = policy}},
                                .disk_dir = dir_,
                                .name = "holdfast-bench",
                                .observer = cached_});
    if (!client.ok()) return client.status();
    client_ = *std::move(client);
    // The first steps of a log also have the guards' summary of the keys.
    absl::Status status = Change(1);
    if (status.ok()) status = Change(1);
    const uint64_t writes_before = OwnDiskWrites();
    uint64_t appended_max = 0;
    for (uint64_t i = 0; i < kSingleChanges && status.ok(); ++i) {
      const uint64_t before = AppendedBytes();
      status = SleepFor(kBetweenSingleChanges, cancelled_);
      if (status.ok()) status = Change(1);
      if (AppendedBytes() > before) appended_max = std::max(appended_max, AppendedBytes() - before);
    }
    const double single = static_cast<double>(OwnDiskWrites() - writes_before) / kSingleChanges;
    const auto appended = static_cast<double>(appended_max);
    const std::string file = NewestFile();
    double log_bytes = 0;
    for (uint64_t round = 0; status.ok() && NewestFile() == file; ++round) {
      log_bytes = static_cast<double>(AppendedBytes());
      const uint64_t flooded = std::max(keys_ / kKeysPerFloodedKey, puts_ / kPutsPerFloodedKey);
      status = round < 2 * kKeysPerFloodedKey
                   ? Change(std::clamp<uint64_t>(flooded, 1, keys_))
                   : absl::InternalError("no new cache file was written");
    }
    if (!status.ok()) return status;
    const auto file_bytes = static_cast<double>(BytesOf(NewestFile()));
    const double average = single + (log_bytes > 0 ? file_bytes * appended / log_bytes : 0);
    return Table{fmt::format("{} keys, {}", keys_, name),
                 {{"file", "KiB", file_bytes / 1024, Better::kNeither},
                  {"log_at_rewrite", "KiB", log_bytes / 1024, Better::kNeither},
                  {"appended", "B", appended, Better::kLower},
                  {"written", "B", single, Better::kLower},
                  {"with_rewrites", "B", average, Better::kLower},
                  {"of_file", "ppm", average / file_bytes * 1e6, Better::kLower}}};
  }

 private:
  static uint64_t BytesOf(const std::string& path) {
    std::error_code error;
    const uint64_t bytes = std::filesystem::file_size(path, error);
    return error ? 0 : bytes;
  }
  // Returns the size of the newest log.
  uint64_t AppendedBytes() const {
    const internal::CachePlace place = {dir_, internal::CacheStem(options_.key_prefix)};
    const auto files = internal::ListCacheFiles(dir_, "").value_or(internal::CacheFiles());
    return BytesOf(place.PathOfLog(files.NewestNumber()));
  }

  std::string NewestFile() const {
    const auto files = internal::ListCacheFiles(dir_, "").value_or(internal::CacheFiles());
    return files.generations.empty() ? "" : dir_ + "/" + FileNameOf(files.generations.front());
  }

  // Overwrites the next keys, and waits until the disk cache has them.
  absl::Status Change(uint64_t keys) {
    uint64_t revision = 0;
    for (uint64_t done = 0; done < keys;) {
      std::vector<Op> puts;
      for (std::string key; done < keys && puts.size() < kPutsPerFloodTxn; ++done, ++puts_) {
        shape_.WriteKey(puts_ % keys_, &key);
        puts.push_back(Op::Put(key, shape_.Value(puts_, std::hash<std::string>()(dir_))));
      }
      const absl::StatusOr<TxnResult> result = client_->Commit(Txn().Then(std::move(puts)));
      if (!result.ok()) return result.status();
      revision = result->fresh.revision();
    }
    for (absl::Duration waited; cached_->get() < revision; waited += kCacheWritePoll) {
      if (waited > kCacheWriteLimit)
        return absl::DeadlineExceededError("the disk cache was not written");
      if (absl::Status status = SleepFor(kCacheWritePoll, cancelled_); !status.ok()) return status;
    }
    return absl::OkStatus();
  }

  const Options& options_;
  const Servers& servers_;
  const uint64_t keys_;
  const std::atomic<bool>& cancelled_;
  const std::shared_ptr<CachedRevision> cached_ = std::make_shared<CachedRevision>();
  std::string dir_;
  std::unique_ptr<Client> client_;
  const DataShape shape_{options_.key_prefix, options_.key_size, options_.value_size,
                         options_.seed};
  uint64_t puts_ = 0;
};

absl::Status MeasureCacheWrites(Options options, Side side, uint64_t keys, Turn& turn,
                                const std::atomic<bool>& cancelled) {
  options.key_space = keys;
  options.key_size =
      std::max(options.key_size, options.key_prefix.size() + DataShape::DigitsFor(keys));
  const absl::StatusOr<Servers> servers = OpenServers(options, side, cancelled);
  if (!servers.ok()) return servers.status();
  turn.version = servers->version;
  Progress(side, fmt::format("loading {} keys", keys));
  const auto session = Session::Open(options, servers->endpoints, servers->pids, cancelled);
  if (!session.ok()) return session.status();
  if (const auto load = (*session)->Load(keys); !load.ok()) return load.status();
  for (const auto& [name, policy] : {std::pair("latest", Policy::Latest()),
                                     {"fail-closed", Policy::FailClosedAfter(absl::Hours(1))}}) {
    Progress(side, fmt::format("{} keys, {}", keys, name));
    absl::StatusOr<Table> table =
        CacheWriteRun(options, *servers, keys, cancelled).Measure(name, policy);
    if (!table.ok()) return table.status();
    turn.tables.push_back(*std::move(table));
  }
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<BenchReport> MirrorCacheBench(const Options& options,
                                             const std::atomic<bool>& cancelled) {
  const std::string load = fmt::format("changes of one key in a mirror of {} keys",
                                       fmt::join(options.mirror.cache_keys, " and then "));
  return SideBySide(options, load, [&](Side side, uint32_t) -> absl::StatusOr<Turn> {
    Turn turn;
    for (const uint64_t keys : options.mirror.cache_keys) {
      const absl::Status status = MeasureCacheWrites(options, side, keys, turn, cancelled);
      if (absl::IsCancelled(status)) return status;
      if (!status.ok()) turn.wrong.emplace_back(base::Message(status));
    }
    if (OwnDiskWrites() == 0)
      turn.notes.emplace_back("the kernel counts no writes here: give a disk as --data-dir-root");
    return turn;
  });
}

}  // namespace holdfast::bench
