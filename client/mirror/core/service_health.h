// What the service has said about its own health. Only a service that was well before a change can
// testify against it (Rollout S9).
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "absl/time/time.h"

namespace holdfast::internal {

class ServiceHealth {
 public:
  // For this long after a call of MarkBad, further calls are about the same trouble.
  static constexpr absl::Duration kMarksGoOnWithin = absl::Seconds(10);

  bool IsBroken(absl::Duration now) const {
    return report_ == Report::kFails || now < marked_at_ + kMarksGoOnWithin;
  }

  // These return true if the trouble is new.
  bool NoteMark(absl::Duration now) {
    const bool is_new = !IsBroken(now);
    marked_at_ = now;
    if (is_new) withheld_.reset();
    return is_new;
  }
  bool NoteReport(bool works) {
    if (works && IsFailing()) withheld_.reset();
    const bool is_new = !works && report_ == Report::kWorks;
    report_ = works ? Report::kWorks : Report::kFails;
    return is_new;
  }

  bool IsFailing() const { return report_ == Report::kFails; }
  // The beginning of a failure, until it is reported.
  void Withhold(std::string_view why) { withheld_ = why; }
  std::optional<std::string> TakeWithheld() { return std::exchange(withheld_, std::nullopt); }

 private:
  enum class Report { kNone, kWorks, kFails };

  Report report_ = Report::kNone;
  absl::Duration marked_at_ = -absl::InfiniteDuration();
  std::optional<std::string> withheld_;
};

}  // namespace holdfast::internal
