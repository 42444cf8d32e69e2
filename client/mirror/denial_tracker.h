// Decides when a mirror (a client's in-memory copy of a prefix) should believe that its access to a
// prefix was really revoked, so that it deletes its data (Policy::ForgetWhenDenied). That is the
// case once every reachable member has denied every request, based on fresh permission data, for
// the whole duration `after`.
//
// Only received responses count. If a member was unreachable or could not prove that its permission
// data was fresh, its duration starts again.
//
// The class reads no clock, and is not thread-safe.
#pragma once

#include <cstddef>
#include <map>
#include <optional>

#include "absl/time/time.h"

namespace holdfast::internal {

class DenialTracker {
 public:
  enum class Response {
    kUnreachable,    // The member cannot be reached.
    kPossiblyStale,  // It rejected the request, but its permission data may be stale.
    kDenied,         // It rejected the request, based on fresh permission data.
  };

  // `members` is the number of cluster members that the mirror can ask.
  DenialTracker(size_t members, absl::Duration after) : after_(after) {
    for (size_t i = 0; i < members; ++i) SetPresent(i, /*is_present=*/true);
  }

  // Records the outcome of one request. `member` is its index, and `now` is the time
  // on a monotonic clock.
  void Record(size_t member, Response response, absl::Duration now);
  // Adds, replaces or removes the member with this index.
  void SetPresent(size_t member, bool is_present);
  // Forgets all responses. Call it when any member grants access.
  void Clear();

  // Returns true if the members have denied access for long enough.
  bool IsConfirmed() const;
  // Returns true if asking the other members would reveal more than asking this one again.
  bool ShouldAskOthers(size_t member) const;

 private:
  struct Run {  // Consecutive equal responses.
    Response response;
    absl::Duration first;
    absl::Duration last;
  };
  bool LongEnough(const std::optional<Run>& run) const;

  absl::Duration after_;
  std::map<size_t, std::optional<Run>> members_;  // nullopt if it has not been asked yet.
};

}  // namespace holdfast::internal
