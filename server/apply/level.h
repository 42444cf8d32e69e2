// A cluster's level says which commands its log may hold. It rises only when every member's program
// knows the new one (Auth G1).
#pragma once

#include <cstdint>

namespace holdfast::server {

inline constexpr uint32_t kAuthLevel = 1;    // users and roles
inline constexpr uint32_t kUpkeepLevel = 2;  // keys that rotate, ending tokens, recovery of root
inline constexpr uint32_t kMarksLevel = 3;   // marks in the transactions of any user (Changes M2)
// The highest of those above. They lie with users and roles, and any of them says that there may be
// some (Auth G4).
inline constexpr uint32_t kRightsLevelMax = kMarksLevel;
// Store format 3. The store itself says that it has this one, and it says nothing of users.
inline constexpr uint32_t kSegmentsLevel = 4;
// The command RaiseRevision. It leaves nothing in the store that a program of level 4 cannot read.
inline constexpr uint32_t kRaiseRevisionLevel = 5;
// Keys with an expiry or metadata: store format 4. The store itself says that it has this one.
inline constexpr uint32_t kAttributesLevel = 6;
// Rules for staged prefixes, which change what apply does. It is stored like the levels of users
// and roles.
inline constexpr uint32_t kStagingLevel = 7;
inline constexpr uint32_t kProgramLevel = kStagingLevel;

// The highest level that a member lets the cluster rise to. With --store-format=2 it is that of the
// last release without store format 3, so that a downgrade stays possible (Store V2).
constexpr uint32_t AgreedLevel(bool use_segments) {
  return use_segments ? kProgramLevel : kSegmentsLevel - 1;
}

// Whether this program knows a level that is stored with users and roles.
constexpr bool KnowsStoredLevel(uint32_t level) {
  return level <= kRightsLevelMax || level == kStagingLevel;
}

// Who has to say so. A member that answers, and does not know the level, always prevents it.
enum class Consent { kAll, kMajority };

}  // namespace holdfast::server
