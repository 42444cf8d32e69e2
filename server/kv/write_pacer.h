// Keeps one caller's costly writes from monopolizing the apply thread, which all writes share (Wire
// W11).
//
// A write is costly if it visits many records, which the pacer finds out by running the write's
// reads on a view of the store. Each caller may have one costly write in flight, and must pause
// after a very costly one. The pacer's threads also make the checks that are too slow for an event
// loop. Thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string_view>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "etcd/rpc.pb.h"
#include "server/apply/state_machine.h"
#include "server/request/background_task.h"
#include "server/request/scan_pool.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class WritePacer {
 public:
  // The work above which a write is costly or very costly, in the units of storage::WorkMeter:
  // about a nanosecond, or one byte read.
  static constexpr size_t kCostlyWork = size_t{256} << 10;
  static constexpr size_t kVeryCostlyWork = size_t{16} << 20;
  // The pause is this many times as long as the write took, up to a limit.
  static constexpr int kPauseFactor = 10;
  static constexpr absl::Duration kPauseMax = absl::Seconds(2);

  // At most one of the two pointers is set.
  struct Write {
    const etcdserverpb::TxnRequest* txn = nullptr;
    const etcdserverpb::DeleteRangeRequest* deletion = nullptr;
  };
  // The caller must hold the permit until the write has its result. Destroying its last copy tells
  // the pacer that the write has ended. Do not test it: even a valid permit compares equal to null.
  using Permit = std::shared_ptr<const void>;
  // After an error, the write must not be proposed.
  using StartWrite = absl::AnyInvocable<void(absl::StatusOr<Permit>) &&>;

  // `write_memory` is the most memory that applying one write may take.
  explicit WritePacer(const MemberContext& member, size_t write_memory = SIZE_MAX)
      : member_(member), write_memory_(write_memory) {}
  ~WritePacer() { Stop(); }
  WritePacer(const WritePacer&) = delete;
  WritePacer& operator=(const WritePacer&) = delete;

  // A quick test that does not read the store. It returns false for nearly all writes.
  static bool MayBeCostly(Write write);
  // Reads the store on the calling thread, up to about kCostlyWork. Only a costly write needs Pace.
  bool IsCostly(Write write) const { return MayBeCostly(write) && Exceeds(write, kCostlyWork); }
  // Calls `start` on another thread when the write may proceed. `write` must stay valid until then.
  // `caller` is any string that identifies the client, such as its address. Returns
  // ErrTooManyRequests if too many writes are waiting, or ErrStopped after Stop, and `start` is
  // then not called.
  absl::Status Pace(Write write, std::string_view caller, StartWrite start);
  // Lets all waiting writes proceed at once. Idempotent.
  void Stop();

 private:
  static constexpr int kCallersAtOnce = 4;
  static constexpr size_t kWaitingMax = 4096;

  bool Exceeds(Write write, size_t work) const;
  absl::Status CheckMemory(Write write) const;
  void GrantPermit(Write write, StartWrite start);

  const MemberContext member_;
  const size_t write_memory_;
  std::mutex large_write_mutex_;  // Under a memory limit, only one large write is in flight.
  BackgroundTask waits_;
  ScanPool pool_{member_.runtime, kCallersAtOnce, kWaitingMax, /*threads_per_caller=*/1};
};

}  // namespace holdfast::server
