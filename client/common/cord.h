// Creates the absl::Cord for a status payload.
#pragma once

#include <string_view>

#include "absl/strings/cord.h"
#include "base/strings.h"

namespace holdfast::internal {

// Use this instead of Cord's constructor for a temporary string, which is a template that is
// instantiated inside Abseil's library. Current clang mangles its name differently from gcc, so a
// call to it fails to link against an Abseil that gcc has built.
inline absl::Cord CordOf(std::string_view text) { return absl::Cord(base::ToAbsl(text)); }

}  // namespace holdfast::internal
