// Recognizes the account records of a service under any prefix (docs/internals/accounts.md), and
// tells which changes of them give access back. Members use this to plan a rollback, mirrors to
// find what a restore has undone, and `holdfastctl` to warn. It checks less than a service does, so
// an invalid record may count too. The functions are pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace holdfast::protocol {

// The most lost revocations in the report of one mirror, and their most bytes, which are enough for
// that of any one record (Accounts U10).
inline constexpr int kReportedLostRevocationsMax = 40;
inline constexpr size_t kReportedLostRevocationBytesMax = 20 << 10;
// A write of this key, after the prefix of the accounts, ends all lost revocations. It is among the
// tombstones, where release 1.0.0 accepts any key.
inline constexpr std::string_view kKeepRestoredKey = "removed/kept";

// The access that one record grants beyond another, as in PrefixReport.LostRevocation.
struct AccessGain {
  bool removed = false;
  bool disabled = false;
  bool password = false;
  bool sessions = false;
  std::vector<std::string> scopes = {};
  std::vector<std::string> fresh_scopes = {};
  bool shortened = false;
  int64_t until = 0;

  bool operator==(const AccessGain&) const = default;
  bool empty() const { return *this == AccessGain(); }
};

// Returns whether this is the record of a user, a user's fields, an API key, a signer or a signer's
// private key.
bool IsAccountRecord(std::string_view key, std::string_view value);
// Returns whether it is one of the last two, which only work together.
bool IsSignerRecord(std::string_view key, std::string_view value);
bool IsTombstone(std::string_view key, std::string_view value);
// Returns the keys of the tombstones that mark this record as removed on purpose.
std::vector<std::string> TombstonesOf(std::string_view key, std::string_view value);

// Describes the access that the record `then` grants beyond `now`, such as "scopes come back".
// `now` may be no record. Returns an empty string if there is none, or if `then` is no record.
std::string AccessRegained(std::string_view key, std::string_view now, std::string_view then);

// A restore has replaced the record `revoked` with `restored`, and the key has `current` by now.
// Returns what is left of the access that the restore gave back. An empty value stands for an
// absent key.
AccessGain AccessStillRegained(std::string_view key, std::string_view revoked,
                               std::string_view restored, std::string_view current);

// Returns the record with a short digest in place of its hash or private key, or nullopt if it has
// neither.
std::optional<std::string> WithSecretHidden(std::string_view key, std::string_view value);

}  // namespace holdfast::protocol
