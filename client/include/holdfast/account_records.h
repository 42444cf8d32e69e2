// The records that holdfast::Accounts reads to check passwords, API keys and login sessions
// (docs/internals/accounts.md, "Records"). Accounts also writes them. Use this header for what it
// does not cover, such as an import or the data of a test.
//
//   accounts::User ann = *accounts::NewUser(password);
//   ann.scopes = {"read"};
//   client->Put(accounts::UserPath("/accounts/", "ann"), accounts::ToJson(ann));
//
// A scope is the name of a permission, which the service defines. `prefix` is the accounts' prefix,
// including its final slash.
//
// All functions are thread-safe. Times are Unix seconds. Errors are INVALID_ARGUMENT, and their
// messages contain no secret.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "holdfast/entry.h"

namespace holdfast::accounts {

// A record that exceeds one of these six limits is invalid.
inline constexpr size_t kRecordBytesMax = 16 << 10;  // For a record's JSON.
inline constexpr size_t kNameBytesMax = 256;         // For a user's name.
inline constexpr size_t kScopesMax = 64;             // For one list of scopes.
// For a scope, the name of a field, or the id of an API key or a signer.
inline constexpr size_t kWordBytesMax = 64;
inline constexpr size_t kFieldsMax = 64;           // For the fields of one user.
inline constexpr size_t kFieldBytesMax = 4 << 10;  // For their names and values together.

inline constexpr int kCostDefault = 10;  // The bcrypt cost, which can be 4 to 16.

struct User {
  std::string id = {};    // Distinguishes this user from an earlier one with the same name.
  std::string hash = {};  // The password hash. If empty, no password is accepted.
  std::vector<std::string> scopes = {};
  // Scopes that are granted only while the service's copy of the accounts is fresh: within its
  // policy's ReducedAfter, or 5 minutes without one.
  std::vector<std::string> fresh_scopes = {};
  bool disabled = false;
  std::optional<int64_t> sessions_after = {};  // Changing it ends all of the user's login sessions.
  std::string note = {};
};

// The service's own fields of a user, such as an email address. Each value is UTF-8 without a zero
// byte. They are a record of their own, so a reader that does not know them ignores them.
struct UserFields {
  std::string user_id = {};  // The User::id of the user that they belong to.
  std::map<std::string, std::string, std::less<>> fields = {};
};

struct ApiKey {
  std::string sha256 = {};               // The hash of the API key's text after the dot, in hex.
  std::string user = {};                 // The name of the user that it authenticates.
  std::string user_id = {};              // That user's User::id.
  std::vector<std::string> scopes = {};  // Only those that the user also has apply.
  std::optional<int64_t> expires = {};
  std::string note = {};
};

// The public half of a key pair that signs login sessions.
struct Signer {
  std::string public_key = {};        // Ed25519, 32 bytes.
  std::optional<int64_t> from = {};   // Before this time, it signs only if no other signer can.
  std::optional<int64_t> until = {};  // Its login sessions end at this time.
};

// The private half of a Signer. It is stored under a separate prefix, the signing prefix, which
// only services that issue login sessions need to read.
struct SigningKey {
  std::string private_key = {};  // Ed25519, 32 bytes.
};

// These return the key under which a record is stored. A SigningKey is stored at the signing prefix
// followed by its signer's id.
std::string UserPath(std::string_view prefix, std::string_view name);
std::string FieldsPath(std::string_view prefix, std::string_view name);
std::string ApiKeyPath(std::string_view prefix, std::string_view id);
std::string SignerPath(std::string_view prefix, std::string_view id);
// Returns the key of a tombstone. Write it, with an empty value, together with the deletion of the
// record at `path`. Services then honor the removal even if they reject the store, as after a
// restore (Accounts U4).
std::string RemovalPath(std::string_view prefix, std::string_view path);
// Returns the default signing prefix, such as "/accounts-signing/" for "/accounts/".
std::string SigningPrefixOf(std::string_view prefix);

// Returns a bcrypt hash for User::hash. Fails if the password is empty or `cost` is out of range.
absl::StatusOr<std::string> HashPassword(std::string_view password, int cost = kCostDefault);
User NewUser();  // Returns a user with a new id and no password.
// Also sets the password, and fails as HashPassword does.
absl::StatusOr<User> NewUser(std::string_view password, int cost = kCostDefault);

struct MadeApiKey {
  std::string id;
  std::string text;  // "ID.SECRET", as CheckApiKey expects it. No record stores it.
  ApiKey record;     // Has the user's `scopes`, but not the `fresh_scopes`.
};
// Generates an API key for `user`, whose name is `name`. Store its `record` at ApiKeyPath.
MadeApiKey NewApiKey(std::string_view name, const User& user);

struct MadeSigner {
  std::string id;
  Signer record;
  SigningKey key;
};
// Generates a key pair with a new id. The caller stores both halves.
MadeSigner NewSigner();

// These encode a record without validating it. Use CheckRecord for that.
std::string ToJson(const User& user);
std::string ToJson(const UserFields& fields);
std::string ToJson(const ApiKey& key);
std::string ToJson(const Signer& signer);
std::string ToJson(const SigningKey& key);

// Parses an entry. `Record` is one of the five types above. An error names the entry's key and the
// cause.
template <class Record>
absl::StatusOr<Record> Parse(const EntryView& entry);
// Checks that the entry is a valid record, and that its key is the right one under `prefix`.
absl::Status CheckRecord(std::string_view prefix, const EntryView& entry);

}  // namespace holdfast::accounts
