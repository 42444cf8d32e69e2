#include "server/kv/key_values.h"

#include <algorithm>

namespace holdfast::server {
namespace {

KvService::Options KvServiceOptionsOf(const KeyValues::Options& options) {
  // A record is held as a KeyValue and then as a Protobuf message, each with its strings.
  constexpr size_t kRecordOverheadBytes = 256;
  KvService::Options kv = {.max_txn_ops = options.max_txn_ops,
                           .max_request_bytes = options.max_request_bytes,
                           .write_memory = options.write_memory,
                           .resolve_revision = options.resolve_revision};
  if (options.responses_memory >= kv.max_answers_bytes) return kv;
  kv.max_answer_bytes = std::min(kv.max_answer_bytes, options.response_memory);
  kv.max_answers_bytes = options.responses_memory;
  kv.record_overhead_bytes = kRecordOverheadBytes;
  return kv;
}

}  // namespace

KeyValues::KeyValues(const MemberContext& member, const Options& options)
    : kv_(KvService::Create(member, KvServiceOptionsOf(options))),
      exchange_(ExchangeService::Create(
          member,
          {.max_txn_ops = options.max_txn_ops, .max_request_bytes = options.max_request_bytes},
          kv_->reads())),
      sessions_(member, {.ttl = options.session_ttl}),
      session_metrics_(member),
      session_clock_(member, {.election_timeout = options.election_timeout}) {}

void KeyValues::RegisterMetrics(MetricsRegistry* registry) {
  exchange_->RegisterMetrics(registry);
  session_metrics_.Register(registry);
  WriteQueue* const writes = &kv_->reads()->writes();
  registry->AddGauge("holdfast_write_window_bytes",
                     "How many bytes of writes this member may have in flight.",
                     [writes] { return static_cast<double>(writes->stats().window_bytes); });
  registry->AddGauge("holdfast_writes_waiting", "The writes and batches that wait for their turn.",
                     [writes] { return static_cast<double>(writes->stats().waiting); });
  registry->AddCounterOf("holdfast_writes_delayed_total",
                         "The writes and batches that had to wait for their turn.",
                         [writes] { return static_cast<double>(writes->stats().delayed); });
}

void KeyValues::Stop() {
  session_clock_.Stop();
  sessions_.Stop();
  exchange_->Stop();
  kv_->Stop();
}

}  // namespace holdfast::server
