// Random choices from a seed. Each step of a plan has its own, so removing one step leaves the
// choices of the others as they were.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <vector>

#include "absl/time/time.h"
#include "base/rng.h"

namespace holdfast::simulation {

class Dice : public base::Rng {
 public:
  using Rng::Rng;

  Dice Fork() { return Dice(Next()); }

  absl::Duration Seconds(double from, double to) {
    constexpr uint64_t kPoints = 1'000'000;
    return absl::Seconds(from + (to - from) * static_cast<double>(Below(kPoints)) / kPoints);
  }

  template <class T>
  T Pick(std::initializer_list<T> choices) {
    return choices.begin()[Below(choices.size())];
  }

  template <class T>
  T Pick(const std::vector<T>& choices) {
    return choices[Below(choices.size())];
  }
};

}  // namespace holdfast::simulation
