// Marks a store that was restored while its source was down, from a plan of release 1.0.0 that
// declares neither a copy nor a replacement (docs/internals/decisions/029-order-of-stores.md).
//
// Such a store has a family of its own, so it stops no member and binds no client. The random bits
// of its incarnation are a hash of the other bits and of its source's family, so a client of the
// source recognizes it in any response.
#pragma once

#include <cstdint>

#include "protocol/store_family.h"

namespace holdfast::protocol {

// Returns `incarnation` with the mark. `source` is an incarnation of the store that was backed up.
constexpr uint64_t AsRestoredFrom(uint64_t incarnation, uint64_t source) {
  constexpr int kMarkBits = 28;
  constexpr uint64_t kMultiplier = 0xd6e8'feb8'6659'fd93;
  const uint64_t kept = incarnation >> kMarkBits;
  const uint64_t hash = (source >> kFamilyShift << kFamilyShift | kept) * kMultiplier;
  return kept << kMarkBits | hash >> (64 - kMarkBits);
}

constexpr bool IsRestoredFrom(uint64_t incarnation, uint64_t source) {
  return AreUnrelated(incarnation, source) && AsRestoredFrom(incarnation, source) == incarnation;
}

// Marks the id under which a copy serves its backup before its first quorum. The final id will be
// in another family, so its clients follow any store as they follow a restore of their own.
constexpr uint64_t AsProvisional(uint64_t incarnation) { return AsRestoredFrom(incarnation, 0); }
constexpr bool IsProvisional(uint64_t incarnation) {
  return incarnation != 0 && AsProvisional(incarnation) == incarnation;
}

}  // namespace holdfast::protocol
