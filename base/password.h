// Passwords and their hashes: bcrypt by libcrypt, so that hashes can come from etcd and go back.
//
// Threads: all. A hash takes some 50 ms of the calling thread at cost 10, and twice as long with
// each step. No error shows a password or a hash.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/secret.h"

namespace holdfast::base {

inline constexpr size_t kPasswordBytesMax = 72;  // bcrypt reads no further
inline constexpr int kBcryptCostMin = 4;
inline constexpr int kBcryptCostDefault = 10;
inline constexpr int kBcryptCostMax = 31;
// Whoever knows a user's name can have its hash computed: seconds at this cost, a day at 31.
inline constexpr int kImportedCostMax = 16;

// InvalidArgument: bcrypt would not read all of it. The empty one is fine, and opens nothing.
absl::Status CheckNewPassword(std::string_view password);

// "$2b$...", with a new salt. InvalidArgument: CheckNewPassword, or no cost of bcrypt.
absl::StatusOr<std::string> HashPassword(const Secret& password, int cost);
// With a salt from the first 16 bytes of `seed`, where several machines must come to one hash.
absl::StatusOr<std::string> HashPassword(const Secret& password, int cost, std::string_view seed);

// Never for a password that is empty or fails CheckNewPassword, which takes as long to tell as any
// other. At once false if `hash` is not bcrypt's.
bool PasswordMatches(const Secret& password, std::string_view hash);

// nullopt: no hash of bcrypt. libcrypt would take DES and MD5 too.
std::optional<int> BcryptCostOf(std::string_view hash);

// What no password matches, after the work of `cost`: for users that do not exist.
std::string UnmatchableHash(int cost);

// A hash of $2a$, $2b$ or $2y$, as it is or in base64, in the form that PasswordMatches takes.
// Computes nothing. InvalidArgument: it is none, or dearer than kImportedCostMax.
absl::StatusOr<std::string> ImportPasswordHash(std::string_view text);

}  // namespace holdfast::base
