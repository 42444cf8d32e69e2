// What Accounts takes from OpenSSL beside signatures. Threads: all.
#pragma once

#include <cstddef>
#include <initializer_list>
#include <string>
#include <string_view>

namespace holdfast::internal {

inline constexpr size_t kSha256Bytes = 32;

// Of the lines, with a newline between each two.
std::string Sha256Of(std::initializer_list<std::string_view> lines);
std::string Sha256Hex(std::initializer_list<std::string_view> lines);
std::string RandomBytes(size_t size);
// In a time that does not tell where they differ.
bool SameSecret(std::string_view a, std::string_view b);

}  // namespace holdfast::internal
