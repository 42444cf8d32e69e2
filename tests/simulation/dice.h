// A seeded generator for the simulation's random choices. Each step of a plan has its own, so
// removing one step does not change the choices of the others.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "base/rng.h"

namespace holdfast::simulation {

class Dice : public base::Rng {
 public:
  using Rng::Rng;

  // Returns an independent generator, which is seeded from this one.
  Dice Fork() { return Dice(Next()); }

  // Returns a uniformly random duration between `from` and `to` seconds.
  absl::Duration Seconds(double from, double to) {
    constexpr uint64_t kPoints = 1'000'000;
    return absl::Seconds(from + (to - from) * static_cast<double>(Below(kPoints)) / kPoints);
  }

  // Returns random bytes, which do not compress.
  std::string Bytes(size_t count) {
    std::vector<uint64_t> words(count / sizeof(uint64_t) + 1);
    for (uint64_t& word : words) word = Next();
    return {reinterpret_cast<const char*>(words.data()), count};
  }

  // These return a uniformly random element. REQUIRES: `choices` is not empty.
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
