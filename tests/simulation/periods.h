#pragma once

#include <algorithm>
#include <deque>
#include <utility>

#include "tests/simulation/kernel/kernel.h"

namespace holdfast::simulation {

// A list of the periods in which a condition, such as a fault, was present.
class Periods {
 public:
  // Records a period that lasts as long as this object.
  class Scope {
   public:
    explicit Scope(Periods& periods) : end_(&periods.all_.emplace_back(Now(), kNever).second) {}
    ~Scope() { *end_ = Now(); }
    Scope(const Scope&) = delete;
    Scope& operator=(const Scope&) = delete;

   private:
    Moment* const end_;
  };

  // Returns whether any period touches [from, to]. One that has not ended lasts forever.
  bool Overlap(Moment from, Moment to) const {
    return std::ranges::any_of(
        all_, [&](const auto& period) { return period.first <= to && period.second >= from; });
  }
  size_t count() const { return all_.size(); }

 private:
  std::deque<std::pair<Moment, Moment>> all_;
};

}  // namespace holdfast::simulation
