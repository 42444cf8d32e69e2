// A cluster's level says which commands its log may hold. It rises only when every member's program
// knows the new one (Auth G1).
#pragma once

#include <cstdint>

namespace holdfast::server {

inline constexpr uint32_t kAuthLevel = 1;    // users and roles
inline constexpr uint32_t kUpkeepLevel = 2;  // keys that rotate, ending tokens, recovery of root
inline constexpr uint32_t kMarksLevel = 3;   // marks in the transactions of any user (Changes M2)
inline constexpr uint32_t kProgramLevel = kMarksLevel;

// Who has to say so. A member that answers, and does not know the level, always prevents it.
enum class Consent { kAll, kMajority };

}  // namespace holdfast::server
