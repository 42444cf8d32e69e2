// The types of YAML 1.2's core schema. Pure.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

namespace holdfast::ctl {

// A longer hexadecimal or octal number is taken to be a text.
inline constexpr size_t kYamlDigitsMax = 256;

// How JSON writes the null, the boolean or the number that an unquoted scalar stands for.
// nullopt: it is a string, or it is .inf or .nan, which JSON does not have.
std::optional<std::string> JsonOfYamlScalar(std::string_view text);

}  // namespace holdfast::ctl
