// Determines the type of an unquoted YAML scalar by the core schema of YAML 1.2. Does no I/O.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

namespace holdfast::ctl {

// A hexadecimal or octal number with more digits than this is treated as a string.
inline constexpr size_t kYamlDigitsMax = 256;

// Returns the JSON spelling of the null, boolean or number that an unquoted scalar stands for.
// Returns nullopt for a string, and for .inf and .nan, which JSON does not have.
std::optional<std::string> JsonOfYamlScalar(std::string_view text);

// Returns true if `text` begins, after any sign, with a zero and another digit. Without a tag, such
// a scalar stays a string: 0644 is 420 in YAML 1.1 and 644 in YAML 1.2, and may be a postal code.
bool HasLeadingZero(std::string_view text);

}  // namespace holdfast::ctl
