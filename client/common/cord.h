// Makes the payload of a status.
#pragma once

#include <string_view>

#include "absl/strings/cord.h"
#include "base/strings.h"

namespace holdfast::internal {

// Cord's constructor for a temporary string is a template inside Abseil's library. Current clang
// gives it another symbol name than gcc does, so calling it fails to link with an Abseil from gcc.
inline absl::Cord CordOf(std::string_view text) { return absl::Cord(base::ToAbsl(text)); }

}  // namespace holdfast::internal
