// Implements the part of holdfast/account_records.h that parses and validates records.
#include <fmt/format.h>

#include "base/jwt.h"
#include "base/password.h"
#include "base/user_text.h"
#include "client/accounts/digests.h"
#include "client/accounts/fields.h"
#include "client/accounts/names.h"
#include "holdfast/account_records.h"

namespace holdfast::accounts {
namespace {

using internal::Fields;

absl::Status BadRecord(const EntryView& entry, std::string_view why) {
  return absl::InvalidArgumentError(
      fmt::format("\"{}\": {}", base::EscapeForMessage(entry.key, 2 * kNameBytesMax), why));
}

std::string CheckedText(Fields& fields, const char* name,
                        std::string (*validate)(std::string_view)) {
  std::string text = fields.Text(name);
  if (!fields.Has(name)) return text;
  if (const std::string error = validate(text); !error.empty()) fields.Fail(name, error);
  return text;
}

std::string PasswordHashError(std::string_view hash) {
  const std::optional<int> cost = base::BcryptCostOf(hash);
  if (!cost.has_value()) {
    return "must be a bcrypt hash of 60 characters that begins with $2a$, $2b$ or $2y$";
  }
  if (*cost <= base::kImportedCostMax) return "";
  return fmt::format("has cost {}; the maximum is {}", *cost, base::kImportedCostMax);
}

std::string KeyDigestError(std::string_view hex) {
  const bool valid = hex.size() == 2 * internal::kSha256Bytes &&
                     hex.find_first_not_of("0123456789abcdef") == std::string_view::npos;
  return valid ? "" : "must be 64 hex digits in lower case";
}

std::vector<std::string> ScopesIn(Fields& fields, const char* name) {
  std::vector<std::string> scopes = fields.Texts(name);
  if (scopes.size() > kScopesMax) {
    fields.Fail(name, fmt::format("has more than {} scopes", kScopesMax));
  }
  for (const std::string& scope : scopes) {
    const std::string error = internal::ScopeError(scope);
    if (!error.empty()) fields.Fail(name, "has an invalid scope: each " + error);
  }
  return scopes;
}

void ReadFields(Fields& fields, User& user) {
  user.id = CheckedText(fields, "id", internal::RecordIdError);
  user.hash = CheckedText(fields, "hash", PasswordHashError);
  user.scopes = ScopesIn(fields, "scopes");
  user.fresh_scopes = ScopesIn(fields, "fresh_scopes");
  user.disabled = fields.Flag("disabled");
  user.sessions_after = fields.Number("sessions_after");
  user.note = fields.Text("note");
}

void ReadFields(Fields& fields, UserFields& record) {
  fields.Require("user_fields");
  record.user_id = CheckedText(fields, "user_id", internal::RecordIdError);
  record.fields = fields.TextsByName("user_fields");
  if (const std::string error = internal::AccountFieldsError(record.fields); !error.empty())
    fields.Fail("user_fields", error);
}

void ReadFields(Fields& fields, ApiKey& key) {
  fields.Require("sha256");
  fields.Require("user");
  key.sha256 = CheckedText(fields, "sha256", KeyDigestError);
  key.user = CheckedText(fields, "user", internal::UserNameError);
  key.user_id = CheckedText(fields, "user_id", internal::RecordIdError);
  key.scopes = ScopesIn(fields, "scopes");
  key.expires = fields.Number("expires");
  key.note = fields.Text("note");
}

void ReadFields(Fields& fields, Signer& signer) {
  signer.public_key = fields.Base64Url("public_key", base::JwtKey::kEd25519Bytes);
  // A placeholder such as "AAAA..." from a template is a curve point for which anyone can sign.
  if (signer.public_key.find_first_not_of('\0', 1) == std::string::npos) {
    fields.Fail("public_key", "is a placeholder: create a key with `holdfastctl accounts signer`");
  }
  signer.from = fields.Number("from");
  signer.until = fields.Number("until");
}

void ReadFields(Fields& fields, SigningKey& key) {
  key.private_key = fields.Base64Url("private_key", base::JwtKey::kEd25519Bytes);
}

template <class Record>
absl::Status CheckNamed(const EntryView& entry, const std::string& name_error) {
  return name_error.empty() ? Parse<Record>(entry).status()
                            : BadRecord(entry, "its name " + name_error);
}

}  // namespace

template <class Record>
absl::StatusOr<Record> Parse(const EntryView& entry) {
  if (entry.lease != 0) {
    return BadRecord(entry,
                     "it has a lease, and a mirror cannot see a lease expire during an outage: put "
                     "it without a lease");
  }
  if (entry.expires != 0) {
    return BadRecord(entry,
                     "it has an expiry, and a mirror keeps expired keys during an outage: put it "
                     "without one");
  }
  Fields fields(entry.value);
  Record record;
  ReadFields(fields, record);
  fields.RejectUnknownFields();
  if (!fields.error().empty()) return BadRecord(entry, fields.error());
  return record;
}
template absl::StatusOr<User> Parse(const EntryView&);
template absl::StatusOr<UserFields> Parse(const EntryView&);
template absl::StatusOr<ApiKey> Parse(const EntryView&);
template absl::StatusOr<Signer> Parse(const EntryView&);
template absl::StatusOr<SigningKey> Parse(const EntryView&);

absl::Status CheckRecord(std::string_view prefix, const EntryView& entry) {
  std::string_view name;
  const auto in = [&](const std::string& folder) {
    if (!entry.key.starts_with(folder)) return false;
    name = entry.key.substr(folder.size());
    return true;
  };
  if (in(UserPath(prefix, ""))) return CheckNamed<User>(entry, internal::UserNameError(name));
  if (in(FieldsPath(prefix, "")))
    return CheckNamed<UserFields>(entry, internal::UserNameError(name));
  if (in(ApiKeyPath(prefix, ""))) return CheckNamed<ApiKey>(entry, internal::RecordIdError(name));
  if (in(SignerPath(prefix, ""))) return CheckNamed<Signer>(entry, internal::RecordIdError(name));
  if (in(RemovalPath(prefix, ""))) return absl::OkStatus();
  // Releases up to 1.0.0 have stored this record, which has no effect.
  if (in(std::string(prefix)) && name == "approved") return absl::OkStatus();
  return BadRecord(
      entry, "this key is not used: records belong under users/, fields/, keys/ and signers/");
}

}  // namespace holdfast::accounts
