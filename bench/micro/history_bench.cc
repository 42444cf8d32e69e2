// Measures how the store writes and reads its history.
//
// The store is created in the directory HOLDFAST_BENCH_DIR (default: the system's temporary
// directory). The times of puts are the CPU time of the whole process, including flushes and
// compactions.
#include <benchmark/benchmark.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <memory>
#include <string>
#include <vector>

#include <fmt/format.h>

#include "absl/synchronization/mutex.h"
#include "base/check.h"
#include "base/rng.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::storage {
namespace {

constexpr size_t kValueBytes = 256;
constexpr size_t kPoolBytes = size_t{4} << 20;
constexpr int64_t kBatch = 1024;
constexpr int64_t kMeasuredBatches = 1500;
constexpr int64_t kVersionsBack = 15;

// Returns the bytes that all threads of this process have passed to write(2).
double BytesWritten() {
  std::ifstream io("/proc/self/io");
  std::string name;
  double bytes = 0;
  while (io >> name >> bytes && name != "wchar:") {
  }
  return bytes;
}

// A store that receives random puts of incompressible values, like those of holdfast-bench. Its
// history is never compacted.
class BusyStore {
 public:
  explicit BusyStore(const benchmark::State& state)
      : keys_(static_cast<uint64_t>(state.range(0))), pool_(kPoolBytes + kValueBytes, '\0') {
    const char* const parent = std::getenv("HOLDFAST_BENCH_DIR");
    dir_ = parent != nullptr ? parent : std::filesystem::temp_directory_path();
    dir_ /= fmt::format("holdfast_history_bench_{}", ::getpid());
    for (char& c : pool_) c = static_cast<char>(rng_.Next());
    store_ = MvccStore::Open({.dir = dir_}).value();
    writer_ = store_->NewWriter();
  }
  ~BusyStore() {
    writer_.reset();
    store_.reset();
    std::error_code ignored;
    std::filesystem::remove_all(dir_, ignored);
  }

  std::string RandomKey() { return fmt::format("/config/svc/{:012}", rng_.Below(keys_)); }
  void PutBatches(int64_t batches) {
    std::vector<std::string> keys(kBatch);
    for (; batches > 0; --batches) {
      for (std::string& key : keys) key = RandomKey();
      writer_->Prefetch(std::vector<std::string_view>(keys.begin(), keys.end()));
      for (const std::string& key : keys) {
        writer_->BeginRevision();
        const auto value = std::string_view(pool_).substr(rng_.Below(kPoolBytes), kValueBytes);
        CHECK_OK(writer_->Put(key, value, 0, nullptr));
        writer_->EndRevision();
      }
      CHECK_OK(writer_->Commit(++index_, Term(1)));
    }
  }
  // Writes about 2 * kVersionsBack versions of each key and flushes them to files.
  void FillHistory() {
    PutBatches(2 * kVersionsBack * static_cast<int64_t>(keys_) / kBatch);
    CHECK_OK(store_->Flush().status());
  }
  MvccStore& store() { return *store_; }

 private:
  const uint64_t keys_;
  base::Rng rng_{1};
  std::string pool_;
  std::filesystem::path dir_;
  std::unique_ptr<MvccStore> store_;
  std::unique_ptr<MvccStore::Writer> writer_;
  Index index_;
};

void BM_Put(benchmark::State& state) {
  BusyStore busy(state);
  const double before = BytesWritten();
  std::chrono::duration<double, std::milli> longest{};
  while (state.KeepRunningBatch(kBatch)) {
    const auto begin = std::chrono::steady_clock::now();
    busy.PutBatches(1);
    longest = std::max<decltype(longest)>(longest, std::chrono::steady_clock::now() - begin);
  }
  state.counters["longest_batch_ms"] = longest.count();
  CHECK_OK(busy.store().Flush().status());
  const auto puts = static_cast<double>(state.iterations());
  state.counters["bytes_written"] = (BytesWritten() - before) / puts;
  state.counters["disk_mb"] = static_cast<double>(busy.store().current_bytes()) / (1 << 20);
}
BENCHMARK(BM_Put)
    ->ArgNames({"keys"})
    ->ArgsProduct({{10'000, 100'000, 1'000'000}})
    ->Iterations(kMeasuredBatches* kBatch)
    ->MeasureProcessCPUTime();

void BM_ReadVersionsBack(benchmark::State& state) {
  BusyStore busy(state);
  busy.FillHistory();
  const auto view = busy.store().NewView();
  RangeOptions options;
  options.revision = view->applied().revision - kVersionsBack * state.range(0);
  RangeResult result;
  while (state.KeepRunning()) {
    options.key = busy.RandomKey();
    CHECK_OK(view->Range(options, &result));
  }
}
BENCHMARK(BM_ReadVersionsBack)->ArgNames({"keys"})->ArgsProduct({{10'000}})->Iterations(10'000);

// Measures the time per event for a watcher that catches up.
void BM_CatchUp(benchmark::State& state) {
  BusyStore busy(state);
  busy.FillHistory();
  const auto view = busy.store().NewView();
  const bool with_previous = state.range(1) != 0;
  CHECK_OK(view->ScanHistory(
      1, [with_previous](std::string_view) { return with_previous; },
      [&state](const EventView&) { return state.KeepRunning(); }));
}
BENCHMARK(BM_CatchUp)
    ->ArgNames({"keys", "prev_kv"})
    ->ArgsProduct({{10'000}, {0, 1}})
    ->Iterations(250'000);

}  // namespace
}  // namespace holdfast::storage

int main(int argc, char** argv) {
  // holdfastd disables deadlock detection too.
  absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
  benchmark::Initialize(&argc, argv);
  benchmark::RunSpecifiedBenchmarks();
  return 0;
}
