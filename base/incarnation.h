// An incarnation names one life of a cluster. The first one is random. One that is made by
// --force-new-cluster shows which it follows, so that members and clients can tell the newer of two
// stores without asking anybody:
//
//   bits 63 to 36   the family, which is inherited
//   bits 35 to 28   the generation: one more than the predecessor's, modulo 256
//   bits 27 to 0    random
#pragma once

#include <cstdint>

namespace holdfast::base {

inline constexpr int kIncarnationFamilyShift = 36;
inline constexpr int kIncarnationGenerationShift = 28;

constexpr uint8_t GenerationOf(uint64_t incarnation) {
  return static_cast<uint8_t>(incarnation >> kIncarnationGenerationShift);
}

// Never 0.
constexpr uint64_t SuccessorOf(uint64_t incarnation, uint64_t random) {
  const uint64_t family = incarnation >> kIncarnationFamilyShift << kIncarnationFamilyShift;
  const uint64_t generation = static_cast<uint8_t>(GenerationOf(incarnation) + 1);
  const uint64_t own = random % ((uint64_t{1} << kIncarnationGenerationShift) - 1) + 1;
  return family | generation << kIncarnationGenerationShift | own;
}

// Whether `newer` is of a later generation of the same family. An unknown incarnation (0) neither
// replaces nor is replaced.
constexpr bool Replaces(uint64_t newer, uint64_t older) {
  constexpr uint8_t kGenerationsApartMax = 64;
  const auto apart = static_cast<uint8_t>(GenerationOf(newer) - GenerationOf(older));
  return newer != 0 && older != 0 && (newer ^ older) >> kIncarnationFamilyShift == 0 &&
         apart >= 1 && apart <= kGenerationsApartMax;
}

}  // namespace holdfast::base
