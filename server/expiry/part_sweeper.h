// Garbage collection for large values of Workers KV, Holdfast's implementation of Cloudflare's
// key-value API. An upload stores such a value in parts under separate keys, and this class deletes
// the parts that no key refers to (Workers KV C8). A key can lose its value in many ways: through
// an expiry, a lease, a rollback, or a write by any etcd client. The leader therefore follows all
// events, and scans all parts when its term begins.
//
// The apply thread delivers the events, and a timer does all other work.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <mutex>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "base/timer.h"
#include "protocol/large_values.h"
#include "server/apply/state_machine.h"
#include "server/request/background_task.h"
#include "server/rpc/component.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class PartSweeper : public Component, public ApplyListener {
 public:
  // An upload that has written no part for this long is considered abandoned.
  static constexpr absl::Duration kUploadPauseMax = absl::Minutes(10);
  // The limit on uploads that wait to be examined. Further ones are not tracked, and another full
  // scan finds them.
  static constexpr size_t kCandidatesMax = 100'000;

  // Starts the timer, and registers this object as a listener of the member's state machine.
  explicit PartSweeper(const MemberContext& member);
  ~PartSweeper() override { PartSweeper::Stop(); }

  void Stop() override;

  bool WantsEvents() override { return is_active_; }
  void OnEvent(const storage::EventView& event) override;
  void OnApplied(const storage::AppliedState& state, const ApplyEffects& effects,
                 bool events) override;

 private:
  // When to examine an upload, and the revision that must have been applied by then.
  struct Due {
    absl::Duration at;
    int64_t revision = 0;
  };

  void Tick();
  bool UpdateActive();
  absl::Status ContinueScan();
  std::vector<protocol::Upload> TakeDueCandidates();
  // Deletes the upload's parts if no key refers to them, and clears their expiry if they would
  // expire before their key. Returns true if the upload must be examined again. Unless `is_over` is
  // set, the upload may still be in progress.
  absl::StatusOr<bool> Examine(const protocol::Upload& upload, bool is_over);
  // Schedules the upload to be examined. If it is already scheduled, `due` takes effect only with
  // `replaces`.
  void AddCandidate(const protocol::Upload& upload, Due due, bool replaces);

  const MemberContext member_;
  // True if this member is the leader and the store has Workers KV keys.
  std::atomic<bool> is_active_ = false;
  std::atomic<bool> has_missed_events_ = false;
  std::string scan_from_;  // Empty if no scan is in progress. Only the timer uses it.
  std::mutex mutex_;
  std::map<protocol::Upload, Due> candidates_;
  BackgroundTask task_;
  base::Ticker ticker_;  // Declared last, because it uses the members above.
};

}  // namespace holdfast::server
