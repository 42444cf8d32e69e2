// A cluster's level says which commands its log may hold. It rises only when every member's program
// knows the new one (Auth G1).
#pragma once

#include <cstdint>

namespace holdfast::server {

inline constexpr uint32_t kAuthLevel = 1;  // users and roles
inline constexpr uint32_t kProgramLevel = kAuthLevel;

}  // namespace holdfast::server
