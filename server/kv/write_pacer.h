// Keeps one caller's costly writes from filling the apply thread, which all writes share (Wire
// W11).
//
// A write is costly if it visits many records. That is found out by making its reads on a view. A
// caller has one costly write under way at a time, and a pause after each that was very costly.
// Threads: all methods from any thread.
#pragma once

#include <cstddef>
#include <memory>
#include <string_view>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "absl/time/time.h"
#include "etcd/rpc.pb.h"
#include "server/apply/state_machine.h"
#include "server/request/errand.h"
#include "server/request/scan_pool.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class WritePacer {
 public:
  // In the units of storage::WorkMeter.
  static constexpr size_t kCostlyWork = size_t{256} << 10;
  static constexpr size_t kVeryCostlyWork = size_t{16} << 20;
  // The pause is this many times as long as the write took, up to a limit.
  static constexpr int kPauseFactor = 10;
  static constexpr absl::Duration kPauseMax = absl::Seconds(2);

  // At most one of the two is set. Without either, the write is never costly.
  struct Write {
    const etcdserverpb::TxnRequest* txn = nullptr;
    const etcdserverpb::DeleteRangeRequest* deletion = nullptr;
  };
  // Hold it until the write has its result.
  using Turn = std::shared_ptr<const void>;
  using Go = absl::AnyInvocable<void(Turn) &&>;

  explicit WritePacer(const MemberContext& member) : member_(member) {}
  ~WritePacer() { Stop(); }
  WritePacer(const WritePacer&) = delete;
  WritePacer& operator=(const WritePacer&) = delete;

  // False for nearly all writes, without a look at the store.
  static bool MayBeCostly(Write write);
  bool IsCostly(Write write) const { return MayBeCostly(write) && Exceeds(write, kCostlyWork); }
  // Calls `go` on another thread when it is this write's turn. `write` must stay valid until then.
  // Errors are those of ScanPool::Post, and `go` is then not called.
  absl::Status Pace(Write write, std::string_view caller, Go go);
  // Gives all waiting writes their turn at once. Idempotent.
  void Stop();

 private:
  static constexpr int kCallersAtOnce = 4;
  static constexpr size_t kWaitingMax = 4096;

  bool Exceeds(Write write, size_t work) const;
  void GiveTurn(Write write, Go go);

  const MemberContext member_;
  Errand waits_;
  ScanPool lanes_{member_.runtime, kCallersAtOnce, kWaitingMax, /*threads_per_caller=*/1};
};

}  // namespace holdfast::server
