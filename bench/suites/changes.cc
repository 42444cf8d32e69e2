#include "bench/suites/changes.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <string>
#include <utility>

#include "absl/strings/str_join.h"
#include "base/strings.h"
#include "bench/cluster/monotonic.h"
#include "bench/harness/file_tree.h"
#include "bench/harness/put_load.h"
#include "bench/harness/raw_calls.h"
#include "bench/harness/session.h"
#include "holdfast/changes.pb.h"

namespace holdfast::bench {
namespace {

// One in this many keys is changed.
constexpr uint64_t kChangedShare = 100;
// Before the "much later" round, one unrelated key is written for every this many keys. The member
// has to skip those events.
constexpr uint64_t kLaterShare = 5;
constexpr uint64_t kChangePutsPerTxn = 100;
constexpr uint64_t kOtherKeys = 1000;
constexpr absl::Duration kChangesSettleLimit = absl::Minutes(1);
constexpr absl::Duration kPutsAround = absl::Milliseconds(300);
constexpr double kRollbackGoalMs = 1000;
constexpr double kOtherPutGoalMs = 200;
constexpr double kHistoryGoalMs = 500;
constexpr const char* kAtOnce = "at once";
constexpr const char* kMuchLater = "much later";

class Rollbacks {
 public:
  Rollbacks(const Options& options, const std::atomic<bool>& cancelled)
      : options_(options),
        cancelled_(cancelled),
        shape_(options.key_prefix, options.key_size, options.value_size, options.seed),
        others_("other/", options.key_size, options.value_size, options.seed) {}

  absl::Status Measure(std::vector<Turn>& turns) {
    if (absl::Status status = Fill(); !status.ok()) return status;
    for (uint32_t run = 0; run < options_.runs; ++run) {
      turns[run].version = servers_.version;
      for (const char* when : {kAtOnce, kMuchLater}) {
        auto metrics = Round(when == kMuchLater);
        if (!metrics.ok()) return metrics.status();
        AddMeasured({when, *std::move(metrics)}, turns[run]);
      }
    }
    return absl::OkStatus();
  }

 private:
  absl::Status Fill() {
    auto servers = OpenServers(options_, Side::kHoldfast, cancelled_);
    if (!servers.ok()) return servers.status();
    servers_ = *std::move(servers);
    auto channels = RawChannels::Open({servers_.endpoints[0]}, 1);
    if (!channels.ok()) return channels.status();
    channels_ = *std::move(channels);
    Progress(Side::kHoldfast, fmt::format("{} keys", options_.changes.keys));
    return Write(shape_, options_.changes.keys, 1);
  }

  // Writes new values to `keys` keys that are `step` apart.
  absl::Status Write(const DataShape& shape, uint64_t keys, uint64_t step) {
    ++salt_;
    CallPlan plan;
    plan.method = "/etcdserverpb.KV/Txn";
    plan.calls = (keys + kChangePutsPerTxn - 1) / kChangePutsPerTxn;
    plan.request = [&](uint64_t n) {
      etcdserverpb::TxnRequest txn;
      for (uint64_t i = n * kChangePutsPerTxn; i < std::min(keys, (n + 1) * kChangePutsPerTxn);
           ++i) {
        etcdserverpb::PutRequest* const put = txn.add_success()->mutable_request_put();
        shape.WriteKey(i * step, put->mutable_key());
        put->set_value(std::string(shape.Value(i, salt_)));
      }
      return Pack(txn);
    };
    return RunCalls(*channels_, plan, cancelled_).status();
  }

  // Makes one call and adds its duration to `ms`.
  template <class Request, class Response>
  absl::Status Call(const char* method, const Request& request, Response* response, double* ms) {
    CallPlan plan;
    plan.method = std::string("/holdfast.v1.Changes/") + method;
    plan.calls = 1;
    plan.request = [&request](uint64_t) { return Pack(request); };
    plan.reply = [&](uint64_t, int64_t sent_ns, int64_t now_ns, const grpc::ByteBuffer& bytes) {
      *ms += double(now_ns - sent_ns) * 1e-6;
      return Unpack(bytes, response) ? absl::OkStatus() : absl::InternalError("empty response");
    };
    return RunCalls(*channels_, plan, cancelled_).status();
  }

  absl::StatusOr<std::vector<Metric>> Round(bool much_later) {
    const uint64_t changed = options_.changes.keys / kChangedShare;
    double unused = 0;
    v1::RepairsResponse good;
    absl::Status status = Call("Repairs", v1::RepairsRequest(), &good, &unused);
    if (status.ok()) status = Write(shape_, changed, kChangedShare);
    if (status.ok() && much_later) status = Write(others_, options_.changes.keys / kLaterShare, 1);
    if (status.ok()) {
      status = SleepUntilQuiet(servers_.pids, kChangesSettleLimit, cancelled_).status();
    }
    if (!status.ok()) return status;

    PutLoadOptions load = PutLoadOptionsOf(options_, servers_.endpoints);
    load.key = [](uint64_t n) { return n % kOtherKeys; };
    const auto puts = PutLoad::Start(others_, load, cancelled_);
    if (!puts.ok()) return puts.status();
    status = SleepFor(kPutsAround, cancelled_);
    const CpuSample begin = TakeCpuSample(servers_.pids);
    std::vector<Metric> metrics;
    if (status.ok()) status = TimeCalls(good.header().revision(), changed, &metrics);
    if (status.ok()) status = SleepFor(kPutsAround, cancelled_);
    const CpuSample end = TakeCpuSample(servers_.pids);
    (*puts)->Stop();
    if (!status.ok()) return status;
    const PutLoad::Summary during = (*puts)->Between(begin.taken_ns, end.taken_ns);
    if (during.failed > 0) return absl::UnavailableError("other puts failed meanwhile");
    metrics.push_back(
        {"longest_put", "ms", double(during.latency.max_ns()) * 1e-6, Better::kLower});
    metrics.push_back({"others_cpu", "cores", OtherCores(begin, end)});
    return metrics;
  }

  absl::Status TimeCalls(int64_t good_revision, uint64_t changed, std::vector<Metric>* metrics) {
    double history_ms = 0;
    v1::HistoryRequest history_request;
    shape_.WriteKey(0, history_request.mutable_prefix());
    history_request.mutable_prefix()->resize(options_.key_size -
                                             DataShape::DigitsFor(options_.changes.keys / 10));
    v1::HistoryResponse history;
    absl::Status status = Call("History", history_request, &history, &history_ms);

    double preview_ms = 0;
    v1::RestoreRequest request;
    request.set_prefix(options_.key_prefix);
    request.mutable_to()->set_revision(good_revision);
    request.set_in_parts(true);
    v1::RestoreRequest preview_request = request;
    preview_request.set_dry_run(true);
    v1::RestoreResponse preview;
    if (status.ok()) status = Call("Restore", preview_request, &preview, &preview_ms);

    double rollback_ms = 0;
    request.set_seen_revision(preview.header().revision());
    for (v1::RestoreResponse done; status.ok(); request.set_resume(true)) {
      status = Call("Restore", request, &done, &rollback_ms);
      if (!done.has_unfinished()) break;
    }
    double unused = 0;
    v1::RestoreResponse left;
    if (status.ok()) status = Call("Restore", preview_request, &left, &unused);
    if (!status.ok()) return status;
    // Allow some tolerance, because two generated values may be equal by chance.
    if (history.revisions().empty() || left.parts() != 0 ||
        uint64_t(preview.tally().changed()) < changed * 99 / 100) {
      return absl::InternalError(fmt::format("of {} changes, {} were found, and {} are left",
                                             changed, preview.tally().changed(),
                                             left.tally().changed()));
    }
    *metrics = {{"history", "ms", history_ms, Better::kLower},
                {"showing", "ms", preview_ms, Better::kLower},
                {"rollback", "ms", rollback_ms, Better::kLower},
                {"revisions", "", double(preview.parts())}};
    return absl::OkStatus();
  }

  const Options& options_;
  const std::atomic<bool>& cancelled_;
  const DataShape shape_;
  const DataShape others_;
  Servers servers_;
  std::unique_ptr<RawChannels> channels_;
  uint64_t salt_ = 0;
};

}  // namespace

absl::StatusOr<BenchReport> ChangesBench(const Options& options,
                                         const std::atomic<bool>& cancelled) {
  const auto chosen = [&](const char* part) {
    return std::count(options.changes.parts.begin(), options.changes.parts.end(), part) > 0;
  };
  std::vector<Turn> turns(chosen("rollback") || chosen("apply") ? options.runs : 1);
  std::vector<SuiteGoal> goals;
  absl::Status status;
  if (chosen("rollback")) {
    for (const char* when : {kAtOnce, kMuchLater}) {
      for (const auto& [metric, bound] : {std::pair{"history", kHistoryGoalMs},
                                          {"rollback", kRollbackGoalMs},
                                          {"longest_put", kOtherPutGoalMs}}) {
        goals.push_back({.table = when,
                         .metric = metric,
                         .bound = bound,
                         .at_least = false,
                         .turns = options.runs});
      }
    }
    status = Rollbacks(options, cancelled).Measure(turns);
  }
  if (chosen("apply") && status.ok()) status = MeasureApply(options, cancelled, turns, goals);
  if (chosen("notes") && options.before.empty()) {
    turns[0].notes.emplace_back(
        "the part 'notes' was skipped: give the holdfastd to compare with in --before");
  } else if (chosen("notes") && status.ok()) {
    status = MeasureMetadata(options, cancelled, turns, goals);
  }
  if (chosen("schemas") && status.ok()) status = MeasureSchemas(options, cancelled, turns, goals);
  if (absl::IsCancelled(status)) return status;
  if (!status.ok()) turns[0].wrong.emplace_back(base::Message(status));
  const uint64_t keys = options.changes.keys;
  std::vector<std::string> load;
  if (chosen("rollback")) {
    load.push_back(
        fmt::format("{} keys of {} B: a rollback of {} of them, the history of {}; {} background "
                    "puts per second",
                    keys, options.value_size, keys / kChangedShare, keys / 10, options.rate));
  }
  if (chosen("apply")) load.push_back(fmt::format("files of {} B", kTreeFileBytes));
  if (chosen("notes")) load.push_back(fmt::format("puts of {} B", options.value_size));
  if (chosen("schemas")) load.emplace_back("puts of JSON under a schema");
  return ReportOf(options, ReadHardware(), absl::StrJoin(load, "; "), {{Side::kHoldfast, turns}},
                  goals);
}

}  // namespace holdfast::bench
