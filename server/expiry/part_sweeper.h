// Removes the parts of large values that no key refers to (Workers KV C8). A key can lose its value
// in many ways: by an expiry, a lease, a rollback, or a write of any etcd client. So the leader
// looks at the events, and at all parts when its term begins.
//
// Threads: the apply thread tells it of events, and a timer does the rest.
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
#include "server/request/errand.h"
#include "server/rpc/component.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class PartSweeper : public Component, public ApplyListener {
 public:
  // An upload that has written no part for this long has been given up.
  static constexpr absl::Duration kUploadPauseMax = absl::Minutes(10);
  // Beyond this many, it forgets them and looks at all parts again.
  static constexpr size_t kSuspectsMax = 100'000;

  explicit PartSweeper(const MemberContext& member);
  ~PartSweeper() override { PartSweeper::Stop(); }

  void Stop() override;

  bool WantsEvents() override { return is_active_; }
  void OnEvent(const storage::EventView& event) override;
  void OnApplied(const storage::AppliedState& state, const ApplyEffects& effects,
                 bool events) override;

 private:
  // When an upload is to be looked at, and the revision that the look has to include.
  struct Due {
    absl::Duration at;
    int64_t revision = 0;
  };

  void Tick();
  bool BeginOrEnd();
  absl::Status ScanSome();
  std::vector<protocol::Upload> TakeDue();
  // Returns whether the upload needs another look. Unless it `is_over`, it may be in progress.
  absl::StatusOr<bool> Examine(const protocol::Upload& upload, bool is_over);
  // `replaces`: also if the upload is a suspect already.
  void Suspect(const protocol::Upload& upload, Due due, bool replaces);

  const MemberContext member_;
  std::atomic<bool> is_active_ = false;  // It leads, and the store has keys of Workers KV.
  std::atomic<bool> has_missed_events_ = false;
  std::string scan_from_;  // Empty if no scan is in progress. Only the timer uses it.
  std::mutex mutex_;
  std::map<protocol::Upload, Due> suspects_;
  Errand errand_;
  base::Ticker ticker_;  // It uses everything above.
};

}  // namespace holdfast::server
