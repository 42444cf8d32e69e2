// When a denial of one prefix counts as meant (Policy::ForgetWhenDenied): every member that can be
// reached has said so by fresh rights, each time that it was asked, for the whole time.
//
// Only what was heard counts. Time in which a member was away, or could not prove its rights, is
// none of it: that member begins anew. Pure: time comes in. Threads: one.
#pragma once

#include <cstddef>
#include <optional>
#include <vector>

#include "absl/time/time.h"

namespace holdfast::internal {

class Denials {
 public:
  enum class Said {
    kNothing,  // it cannot be reached
    kUnsure,   // by rights that may be old
    kDenied,
  };

  Denials(size_t members, absl::Duration after) : after_(after), members_(members) {}

  void Note(size_t member, Said said, absl::Duration now);
  // Any member's yes.
  void Clear();

  bool Meant() const;
  // Whether more can be learned from the others now than from this one.
  bool WorthLeaving(size_t member) const;

 private:
  struct Run {  // of the same answer
    Said said;
    absl::Duration first;
    absl::Duration last;
  };
  bool LongEnough(const std::optional<Run>& run) const;

  absl::Duration after_;
  std::vector<std::optional<Run>> members_;  // nullopt: not asked yet
};

}  // namespace holdfast::internal
