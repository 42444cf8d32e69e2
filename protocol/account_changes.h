// Recognizes the account records of a service under any prefix (docs/internals/accounts.md), and
// tells which changes of them give access back. Members use this to plan a rollback, and
// `holdfastctl` to warn. It checks less than a service does, so an invalid record may count too.
// The functions are pure.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace holdfast::protocol {

// Returns whether this is the record of a user, an API key, a signer or a signer's private key.
bool IsAccountRecord(std::string_view key, std::string_view value);
// Returns whether it is one of the last two, which only work together.
bool IsSignerRecord(std::string_view key, std::string_view value);
bool IsTombstone(std::string_view key, std::string_view value);
// Returns the keys of the tombstones that mark this record as removed on purpose.
std::vector<std::string> TombstonesOf(std::string_view key, std::string_view value);

// Describes the access that the record `then` grants beyond `now`, such as "scopes come back".
// `now` may be no record. Returns an empty string if there is none, or if `then` is no record.
std::string AccessRegained(std::string_view key, std::string_view now, std::string_view then);

// Returns the record with a short digest in place of its hash or private key, or nullopt if it has
// neither.
std::optional<std::string> WithSecretHidden(std::string_view key, std::string_view value);

}  // namespace holdfast::protocol
