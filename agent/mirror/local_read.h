// Evaluates etcd Range requests and read-only transactions on one snapshot of a mirror (the agent's
// local replica of a prefix), with the same results as a member. This code does no I/O and has no
// shared state.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "absl/status/status.h"
#include "agent/common/key_span.h"
#include "etcd/rpc.pb.h"
#include "holdfast/snapshot.h"

namespace holdfast::agent {

// The default size limit of one response. LocalRead::Evaluate fails beyond it.
inline constexpr size_t kLocalResponseBytesMax = size_t{512} << 20;

// Describes what a request reads, if a mirror is able to serve it.
struct ReadPlan {
  // The key ranges that the request reads or compares. Never empty.
  std::vector<KeySpan> spans;
  bool serializable = false;
  int64_t revision = 0;  // 0 means the newest revision.
};
// Returns nullopt if the request has to be forwarded: either only a member can serve it (Agent R3),
// or it is invalid and a member should produce the error message.
std::optional<ReadPlan> PlanRead(const etcdserverpb::RangeRequest& request);
std::optional<ReadPlan> PlanRead(const etcdserverpb::TxnRequest& request);

// Copies a record of a mirror into etcd's message. `keys_only` omits the value.
void FillKeyValue(const EntryView& record, mvccpb::KeyValue* out, bool keys_only = false);

class LocalRead {
 public:
  // `records` must outlive this object. `revision` goes into the header of each Range response,
  // also inside a transaction. The caller fills in the rest of the outermost header. `bytes_max`
  // limits the size of the response.
  LocalRead(const MirrorSnapshot& records, int64_t revision,
            size_t bytes_max = kLocalResponseBytesMax)
      : records_(records), revision_(revision), bytes_max_(bytes_max) {}

  // Evaluates the request into `out`. Returns ResourceExhausted if the response is too large.
  // REQUIRES: PlanRead returned a plan for the request.
  absl::Status Evaluate(const etcdserverpb::RangeRequest& request,
                        etcdserverpb::RangeResponse* out);
  absl::Status Evaluate(const etcdserverpb::TxnRequest& request, etcdserverpb::TxnResponse* out);

 private:
  // Calls `visit` for each record in `span`, until it returns false.
  void Walk(const KeySpan& span, absl::FunctionRef<bool(const EntryView&)> visit);
  bool CompareSucceeds(const etcdserverpb::Compare& compare);

  const MirrorSnapshot& records_;
  const int64_t revision_;
  const size_t bytes_max_;
  size_t bytes_ = 0;
};

}  // namespace holdfast::agent
