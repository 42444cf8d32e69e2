// Ranges and transactions without writes, answered from one version of a copy as a member would
// answer them. Pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "agent/key_span.h"
#include "etcd/rpc.pb.h"
#include "holdfast/snapshot.h"

namespace holdfast::agent {

inline constexpr size_t kAnswerBytesMax = size_t{512} << 20;

// What a request that a copy can answer looks at.
struct ReadPlan {
  std::vector<KeySpan> spans;  // not empty
  bool serializable = false;
  int64_t revision = 0;  // 0: the newest
};
// nullopt: only a member can answer it (Agent R3), or has the words for what is wrong with it.
std::optional<ReadPlan> PlanOf(const etcdserverpb::RangeRequest& request);
std::optional<ReadPlan> PlanOf(const etcdserverpb::TxnRequest& request);

void FillKeyValue(const EntryView& record, mvccpb::KeyValue* out, bool keys_only = false);

class LocalRead {
 public:
  // `records` outlives it. `revision`: for the headers inside a transaction.
  LocalRead(const MirrorSnapshot& records, int64_t revision, size_t bytes_max = kAnswerBytesMax)
      : records_(records), revision_(revision), bytes_max_(bytes_max) {}

  // REQUIRES: the request has a plan. ResourceExhausted: the answer is too large.
  absl::Status Answer(const etcdserverpb::RangeRequest& request, etcdserverpb::RangeResponse* out);
  absl::Status Answer(const etcdserverpb::TxnRequest& request, etcdserverpb::TxnResponse* out);

  // A key with a lease that the answer rests on; empty: there is none.
  const std::string& leased_key() const { return leased_key_; }

 private:
  // `visit` returns false to stop.
  void Walk(const KeySpan& span, absl::FunctionRef<bool(const EntryView&)> visit);
  bool Holds(const etcdserverpb::Compare& compare);

  const MirrorSnapshot& records_;
  const int64_t revision_;
  const size_t bytes_max_;
  size_t bytes_ = 0;
  std::string leased_key_;
};

}  // namespace holdfast::agent
