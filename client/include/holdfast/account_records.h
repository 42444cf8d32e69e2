// The records that holdfast::Accounts reads (docs/internals/accounts.md, Records), for programs
// that write them: a sign-up page, an import, a test.
//
//   accounts::User ann = *accounts::NewUser(password);
//   ann.scopes = {"read"};
//   client->Put(accounts::UserPath("/accounts/", "ann"), accounts::ToJson(ann));
//
// Threads: all. Times are Unix seconds. Errors are INVALID_ARGUMENT, and show no secret.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "holdfast/entry.h"

namespace holdfast::accounts {

inline constexpr size_t kRecordBytesMax = 16 << 10;
inline constexpr size_t kNameBytesMax = 256;
inline constexpr size_t kScopesMax = 64;     // in one list
inline constexpr size_t kWordBytesMax = 64;  // a scope, or the id of a key or a signer
inline constexpr int kCostDefault = 10;      // bcrypt's; 4 to 16

struct User {
  std::string id = {};    // tells him from an earlier user of his name
  std::string hash = {};  // empty: no password opens the account
  std::vector<std::string> scopes = {};
  std::vector<std::string> fresh_scopes = {};
  bool disabled = false;
  std::optional<int64_t> sessions_after = {};  // each change of it ends all his sessions
  std::string note = {};
};

struct ApiKey {
  std::string sha256 = {};  // of the text behind the dot, in hex
  std::string user = {};
  std::string user_id = {};
  std::vector<std::string> scopes = {};  // those of them count that the user has
  std::optional<int64_t> expires = {};
  std::string note = {};
};

struct Signer {
  std::string public_key = {};        // Ed25519, 32 bytes
  std::optional<int64_t> from = {};   // before, it signs only if no other can
  std::optional<int64_t> until = {};  // then its sessions end
};

struct SigningKey {
  std::string private_key = {};  // Ed25519, 32 bytes
};

// An operator's word that so many sound records are all there should be (U4).
struct Approval {
  int64_t users = 0;
  int64_t keys = 0;
  std::optional<int64_t> at = {};  // an earlier one, as a backup brings it back, does not count
};

// Where they lie. A SigningKey lies at the signing prefix + its signer's id.
std::string UserPath(std::string_view prefix, std::string_view name);
std::string ApiKeyPath(std::string_view prefix, std::string_view id);
std::string SignerPath(std::string_view prefix, std::string_view id);
std::string ApprovalPath(std::string_view prefix);
// A key of any value, put along with the deletion of the record at `path`: it is meant (U4).
std::string RemovalPath(std::string_view prefix, std::string_view path);
std::string SigningPrefixOf(std::string_view prefix);  // "/accounts/": "/accounts-signing/"

absl::StatusOr<std::string> HashPassword(std::string_view password, int cost = kCostDefault);
User NewUser();  // with a new id, and no password
absl::StatusOr<User> NewUser(std::string_view password, int cost = kCostDefault);

struct MadeApiKey {
  std::string id;
  std::string text;  // "ID.SECRET", for CheckApiKey; no record holds it
  ApiKey record;     // with the user's scopes, but not his fresh ones
};
MadeApiKey NewApiKey(std::string_view name, const User& user);

struct MadeSigner {
  std::string id;
  Signer record;
  SigningKey key;
};
MadeSigner NewSigner();

// These check nothing: CheckRecord does.
std::string ToJson(const User& user);
std::string ToJson(const ApiKey& key);
std::string ToJson(const Signer& signer);
std::string ToJson(const SigningKey& key);
std::string ToJson(const Approval& approval);

// Record: one of the five above. The error names the entry's key and the cause.
template <class Record>
absl::StatusOr<Record> Parse(const EntryView& entry);
// Whether this is a sound record in its place under `prefix`.
absl::Status CheckRecord(std::string_view prefix, const EntryView& entry);

}  // namespace holdfast::accounts
