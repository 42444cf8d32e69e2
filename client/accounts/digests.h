// The OpenSSL functions that Accounts uses, other than signatures. They are thread-safe.
#pragma once

#include <cstddef>
#include <initializer_list>
#include <string>
#include <string_view>

namespace holdfast::internal {

inline constexpr size_t kSha256Bytes = 32;

// Returns the SHA-256 of the lines joined by newlines, as raw bytes or in hex.
std::string Sha256Of(std::initializer_list<std::string_view> lines);
std::string Sha256Hex(std::initializer_list<std::string_view> lines);
// Returns cryptographically secure random bytes. Aborts if OpenSSL cannot supply them.
std::string RandomBytes(size_t size);
// Compares two secrets in constant time, so that timing does not reveal where they differ. Their
// lengths are not hidden.
bool SameSecret(std::string_view a, std::string_view b);

}  // namespace holdfast::internal
