#include "server/kv/exchange_service.h"

#include <chrono>
#include <condition_variable>
#include <mutex>
#include <thread>
#include <vector>

#include <sys/prctl.h>

#include "absl/container/flat_hash_set.h"
#include "holdfast/exchange.pb.h"
#include "server/kv/exchange_stream.h"
#include "wire/etcd/etcd_errors.h"
#include "wire/grpc/grpc_status.h"
#include "wire/grpc/refused_stream.h"
#include "wire/grpc/service.h"

namespace holdfast::server {
namespace {

using Reactor = BidiReactor<grpc::ByteBuffer, grpc::ByteBuffer>;

class ExchangeServiceImpl : public ExchangeService, public RpcService, private ExchangeHost {
 public:
  ExchangeServiceImpl(const Options& options_in, raft::RaftNode* node_in,
                      RequestPipeline* pipeline_in, KvStateMachine* machine_in,
                      const Admission* admission_in, KvReads* reads_in)
      : RpcService("holdfast.v1.Exchange") {
    Serve("Stream", &ExchangeServiceImpl::Stream);
    options = options_in;
    node = node_in;
    pipeline = pipeline_in;
    machine = machine_in;
    admission = admission_in;
    reads = reads_in;
    sweeper_ = std::thread([this] { SweepLoop(); });
  }
  ~ExchangeServiceImpl() override {
    Stop();
    {
      const std::lock_guard lock(mutex_);
      over_ = true;
      wake_.notify_one();
    }
    sweeper_.join();
  }

  RpcService* service() override { return this; }
  void RegisterMetrics(MetricsRegistry* registry) override;

  void Stop() override {
    const std::lock_guard lock(mutex_);
    closed_ = true;
    for (ExchangeStream* stream : streams_) stream->StopReading();
  }

  Reactor* Stream(CallContext* context) {
    // Who may not ask anything at all is told so at once, not request by request.
    absl::Status status = admission->Admit(false, Admission::Call::kLocal);
    {
      const std::lock_guard lock(mutex_);
      if (closed_) status = ErrStopped();
    }
    if (!status.ok()) return new RefusedStream<Reactor>(ToGrpc(status));
    return ExchangeStream::Start(this, context);
  }

 private:
  // ExchangeHost
  bool Add(ExchangeStream* stream) override {
    const std::lock_guard lock(mutex_);
    if (closed_) return false;
    streams_.insert(stream);
    return true;
  }
  void Remove(ExchangeStream* stream) override {
    const std::lock_guard lock(mutex_);
    streams_.erase(stream);
  }
  void WakeSweeper() override {
    if (awake_.load()) return;
    const std::lock_guard lock(mutex_);
    timed_ = true;
    wake_.notify_one();
  }

  void SweepLoop() {
    prctl(PR_SET_NAME, "hf-exchange");
    std::unique_lock lock(mutex_);
    for (;;) {
      awake_ = false;
      wake_.wait(lock, [this] { return timed_ || over_; });
      // Before the streams are looked at: who adds a timeout later sees the flag down, or is seen.
      awake_ = true;
      timed_ = false;
      bool waits = true;
      while (waits && !over_) {
        wake_.wait_for(lock, absl::ToChronoNanoseconds(options.sweep_interval),
                       [this] { return over_; });
        waits = timed_;
        timed_ = false;
        const base::ClockSample now = options.clock->Sample();
        for (ExchangeStream* stream : streams_) waits = stream->SweepTimeouts(now) || waits;
        if (!waits) {
          // One more look with the flag down.
          awake_ = false;
          for (ExchangeStream* stream : streams_) waits = stream->SweepTimeouts(now) || waits;
          awake_ = waits;
        }
      }
      if (over_) return;
    }
  }

  // The standard library's: its timed wait goes by the steady clock. Taken before a stream's.
  std::mutex mutex_;
  std::condition_variable wake_;
  absl::flat_hash_set<ExchangeStream*> streams_;  // these four under mutex_
  bool closed_ = false;
  bool timed_ = false;
  bool over_ = false;
  std::atomic<bool> awake_ = false;
  std::thread sweeper_;
};

void ExchangeServiceImpl::RegisterMetrics(MetricsRegistry* registry) {
  const auto counter = [registry](const char* name, const char* help, const Counter* value) {
    registry->AddCounterOf(name, help, [value] { return static_cast<double>(value->value()); });
  };
  counter("holdfast_exchange_requests_total", "KV requests received on batch streams.",
          &counters.requests);
  counter("holdfast_exchange_batches_total", "Request messages received on batch streams.",
          &counters.batches);
  counter("holdfast_exchange_replies_total", "Replies sent on batch streams.", &counters.replies);
  counter("holdfast_exchange_messages_total", "Reply messages sent on batch streams.",
          &counters.messages);
  counter("holdfast_exchange_timeouts_total",
          "Batched requests that timed out before their result was ready.", &counters.timeouts);
  registry->AddSamples(
      "holdfast_exchange_streams", "Open batch streams.", MetricKind::kGauge, [this] {
        const std::lock_guard lock(mutex_);
        return std::vector<MetricSample>{{{}, static_cast<double>(streams_.size())}};
      });
}

}  // namespace

std::unique_ptr<ExchangeService> ExchangeService::Create(
    const Options& options, raft::RaftNode* node, RequestPipeline* pipeline,
    KvStateMachine* machine, const Admission* admission, KvReads* reads) {
  return std::make_unique<ExchangeServiceImpl>(options, node, pipeline, machine, admission, reads);
}

}  // namespace holdfast::server
