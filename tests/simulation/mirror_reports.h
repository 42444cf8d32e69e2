// Sorts the tapped check-ins of one rollout by mirror, for the checkers of G9 and G10.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "tests/simulation/check_in_tap.h"
#include "tests/simulation/rollout_records.h"

namespace holdfast::simulation {

struct World;

// A mirror that has neither reported nor said farewell for this long is lost (G9).
inline constexpr absl::Duration kSilenceOfLoss = absl::Seconds(15);

// What one check-in says about one mirror.
struct MirrorReport {
  Moment at;
  const v1::CheckInRequest* request = nullptr;
  const v1::CheckInResponse* response = nullptr;  // Null if there was none.
  const v1::MirrorCheckIn* mirror = nullptr;
  const v1::MirrorCheckIn::Trial* trial = nullptr;  // Null unless it names the rollout as its own.
  bool hangs = false;
  bool gets_change = false;  // The response has the proposed values for this mirror.

  bool IsServing() const {
    return trial != nullptr && trial->state() == v1::MirrorCheckIn::Trial::SERVING;
  }
  absl::Duration TimeServed() const {
    return absl::Milliseconds(IsServing() ? trial->served_ms() : 0);
  }
  bool IsLast() const { return request->leaving() || request->has_failed(); }
};

struct ReportsOfMirror {
  std::vector<MirrorReport> reports;  // Oldest first, and never empty.
  Moment offered_at = kNever;         // When a member first sent it the change.
  Moment heard_at = -kNever;          // Its last report without a missed heartbeat.
  bool has_crashed = false;           // A later process has reported that.

  const v1::CheckInRequest& client() const { return *reports.front().request; }
  // Returns its service: the client's name up to the first digit, and the prefix.
  std::pair<std::string, std::string> Service() const;
  // Every mirror has the empty label. Any other has the form NAME=VALUE.
  bool HasLabel(const std::string& label) const;
  bool Any(const std::function<bool(const MirrorReport&)>& matches) const;
  bool SaidFarewell() const;
  bool ReportedError() const;
};

// A rollout whose record is known from its proposal to its end, with all that its mirrors reported
// until then.
struct ObservedRollout {
  const World& world;
  const Timeline& timeline;
  const std::map<int64_t, RolloutRecord>& all;  // The rollouts of its store.
  const RolloutRecord& record;
  std::map<uint64_t, ReportsOfMirror> mirrors = ReportsFor(record);

  static std::map<uint64_t, ReportsOfMirror> ReportsFor(const RolloutRecord& record);
  // Returns whether the operator had run holdfastctl with one of these words before its end.
  bool FollowsCommand(const std::vector<std::string>& words) const;
};

// These are in rollout_evidence.cc (G9) and rollout_reasons.cc (G10).
void CheckEvidence(const ObservedRollout& rollout);
void CheckReason(const ObservedRollout& rollout);
// Returns which of G10's reasons the outcome names, such as "an objection".
std::string_view KindOfReason(const std::string& outcome);

}  // namespace holdfast::simulation
