#include "server/kv/exchange_service.h"

#include <mutex>
#include <vector>

#include "absl/container/flat_hash_set.h"
#include "base/timer.h"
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
  ExchangeServiceImpl(const MemberContext& member, const Options& exchange_options,
                      KvReads* kv_reads)
      : RpcService("holdfast.v1.Exchange"), ExchangeHost(member, exchange_options, kv_reads) {
    Serve("Stream", &ExchangeServiceImpl::Stream);
  }
  ~ExchangeServiceImpl() override { Stop(); }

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
    if (!awake_.load()) sweeper_.Wake();
  }

  // Once awake, it stays so for an interval at least, so that few requests have to wake it.
  absl::Duration Sweep() {
    if (!awake_.exchange(true) || SweepStreams()) return options.sweep_interval;
    // One more look with the flag down: who adds a timeout later sees the flag, or is seen.
    awake_ = false;
    return SweepStreams() ? absl::ZeroDuration() : base::Timer::kUntilWoken;
  }
  // True: a request with a timeout still waits.
  bool SweepStreams() {
    const std::lock_guard lock(mutex_);
    const base::ClockSample now = runtime->Sample();
    bool waits = false;
    for (ExchangeStream* stream : streams_) waits = stream->SweepTimeouts(now) || waits;
    return waits;
  }

  std::mutex mutex_;                              // Taken before a stream's.
  absl::flat_hash_set<ExchangeStream*> streams_;  // these two under mutex_
  bool closed_ = false;
  std::atomic<bool> awake_ = false;
  base::Timer sweeper_{runtime, [this] { return Sweep(); }};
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

std::unique_ptr<ExchangeService> ExchangeService::Create(const MemberContext& member,
                                                         const Options& options, KvReads* reads) {
  return std::make_unique<ExchangeServiceImpl>(member, options, reads);
}

}  // namespace holdfast::server
