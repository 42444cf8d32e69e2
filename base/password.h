// Hashes and verifies passwords with libcrypt's bcrypt, so that hashes can be moved from etcd and
// back.
//
// All functions are thread-safe. A hash takes about 50 ms on the calling thread at cost 10, and
// twice as long for each further step of cost. Error messages never contain a password or a hash.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/secret.h"

namespace holdfast::base {

inline constexpr size_t kPasswordBytesMax = 72;  // bcrypt ignores any further bytes.
inline constexpr int kBcryptCostMin = 4;
inline constexpr int kBcryptCostDefault = 10;
inline constexpr int kBcryptCostMax = 31;
// The highest cost of an imported hash. Anyone who knows a user's name can make a member compute
// that user's hash, which takes seconds at this cost and a day at cost 31.
inline constexpr int kImportedCostMax = 16;

// Returns InvalidArgument if bcrypt would ignore part of the password. An empty password is
// accepted, but never matches.
absl::Status CheckNewPassword(std::string_view password);

// Returns a hash of the form "$2b$...", with a new salt. Returns InvalidArgument if
// CheckNewPassword fails or `cost` is out of range.
absl::StatusOr<std::string> HashPassword(const Secret& password, int cost);
// Takes the salt from the first 16 bytes of `seed`, so that several machines compute the same hash.
// `seed` must have at least that many.
absl::StatusOr<std::string> HashPassword(const Secret& password, int cost, std::string_view seed);

// Returns whether `password` matches `hash`. A password that is empty or fails CheckNewPassword
// never matches, but takes as long to check as any other. Returns false immediately if `hash` is
// not a bcrypt hash.
bool PasswordMatches(const Secret& password, std::string_view hash);

// Returns the cost of `hash`, or nullopt if it is not a bcrypt hash. The check matters because
// libcrypt would also accept DES and MD5 hashes.
std::optional<int> BcryptCostOf(std::string_view hash);

// Returns a hash that no password matches, but that takes the work of `cost` to check. It is used
// for users that do not exist.
std::string UnmatchableHash(int cost);

// Accepts a $2a$, $2b$ or $2y$ hash, as plain text or in base64, and returns it in the form that
// PasswordMatches takes. It computes no hash. Returns InvalidArgument if the text is no such hash,
// or if its cost exceeds kImportedCostMax.
absl::StatusOr<std::string> ImportPasswordHash(std::string_view text);

}  // namespace holdfast::base
