#include "protocol/account_changes.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <nlohmann/json.hpp>

#include "base/crc32c.h"

namespace holdfast::protocol {
namespace {

using nlohmann::json;

constexpr size_t kAccountRecordBytesMax = 16 << 10;

struct RecordKind {
  std::string_view folder;
  const char* required;  // Null if no field is.
  const char* secret;    // Null if no field is.
  std::array<std::string_view, 7> fields;
};
constexpr RecordKind kUser = {
    "/users/",
    nullptr,
    "hash",
    {"id", "hash", "scopes", "fresh_scopes", "disabled", "sessions_after", "note"}};
constexpr RecordKind kApiKey = {
    "/keys/", "sha256", "sha256", {"sha256", "user", "user_id", "scopes", "expires", "note"}};
constexpr RecordKind kSigner = {
    "/signers/", "public_key", nullptr, {"public_key", "from", "until"}};
constexpr RecordKind kSigningKey = {"-signing/", "private_key", "private_key", {"private_key"}};

class AccountRecord {
 public:
  AccountRecord(std::string_view key, std::string_view value) {
    if (value.size() > kAccountRecordBytesMax) return;
    for (const RecordKind* const kind : {&kUser, &kApiKey, &kSigner, &kSigningKey}) {
      if (!key.contains(kind->folder)) continue;
      if (fields_.is_null()) fields_ = json::parse(value, nullptr, /*allow_exceptions=*/false);
      if (!Fits(*kind)) continue;
      kind_ = kind;
      return;
    }
  }

  const RecordKind* kind() const { return kind_; }  // Null if it is no record.
  const json& fields() const { return fields_; }
  // These treat a field of another type as absent.
  std::string Text(const char* name) const {
    return Field(name).is_string() ? Field(name).get<std::string>() : "";
  }
  int64_t Time(const char* name, int64_t absent) const {
    return Field(name).is_number_integer() ? Field(name).get<int64_t>() : absent;
  }
  bool IsDisabled() const { return Field("disabled") == true; }
  bool Lists(const char* name, const json& scope) const {
    return std::find(Field(name).begin(), Field(name).end(), scope) != Field(name).end();
  }
  template <class Test>
  bool HasScope(const char* name, Test test) const {
    return std::any_of(Field(name).begin(), Field(name).end(), test);
  }

 private:
  bool Fits(const RecordKind& kind) const {
    if (!fields_.is_object() || (kind.required != nullptr && !fields_.contains(kind.required)))
      return false;
    for (auto field = fields_.begin(); field != fields_.end(); ++field) {
      if (!std::ranges::contains(kind.fields, field.key())) return false;
    }
    return true;
  }
  const json& Field(const char* name) const {
    const auto found = fields_.find(name);
    return found == fields_.end() ? absent_ : *found;
  }

  const RecordKind* kind_ = nullptr;
  json fields_;
  json absent_;
};

std::string WhatUserRegains(const AccountRecord& now, const AccountRecord& then) {
  if (then.IsDisabled()) return "";
  if (now.kind() != &kUser || now.Text("id") != then.Text("id")) return "a removed user comes back";
  const auto is_lost = [&](const json& scope) {
    return !now.Lists("scopes", scope) && !now.Lists("fresh_scopes", scope);
  };
  const auto is_fresh_only_now = [&](const json& scope) {
    return now.Lists("fresh_scopes", scope) && !then.Lists("fresh_scopes", scope);
  };
  std::vector<std::string_view> gains;
  if (now.IsDisabled()) gains.emplace_back("a disabled user is enabled");
  if (!then.Text("hash").empty() && then.Text("hash") != now.Text("hash"))
    gains.emplace_back("an old password works again");
  if (then.Time("sessions_after", 0) != now.Time("sessions_after", 0))
    gains.emplace_back("ended sessions work again");
  if (then.HasScope("scopes", is_lost) || then.HasScope("fresh_scopes", is_lost))
    gains.emplace_back("scopes come back");
  if (then.HasScope("scopes", is_fresh_only_now))
    gains.emplace_back("fresh scopes count in an outage again");
  return fmt::to_string(fmt::join(gains, ", "));
}

const char* WhatApiKeyRegains(const AccountRecord& now, const AccountRecord& then) {
  const auto differs = [&](const char* name) { return now.Text(name) != then.Text(name); };
  if (now.kind() != &kApiKey || differs("sha256") || differs("user") || differs("user_id"))
    return "a removed API key works again";
  const bool has_more =
      then.HasScope("scopes", [&](const json& scope) { return !now.Lists("scopes", scope); }) ||
      then.Time("expires", INT64_MAX) > now.Time("expires", INT64_MAX);
  return has_more ? "an API key regains scopes or time" : "";
}

const char* WhatSignerRegains(const AccountRecord& now, const AccountRecord& then) {
  const char* const half = then.kind()->required;
  if (now.kind() != then.kind() || now.Text(half) != then.Text(half))
    return "a removed signer comes back, with its sessions";
  return then.Time("until", INT64_MAX) > now.Time("until", INT64_MAX)
             ? "a retired signer comes back"
             : "";
}

}  // namespace

bool IsAccountRecord(std::string_view key, std::string_view value) {
  return AccountRecord(key, value).kind() != nullptr;
}

bool IsSignerRecord(std::string_view key, std::string_view value) {
  const RecordKind* const kind = AccountRecord(key, value).kind();
  return kind == &kSigner || kind == &kSigningKey;
}

bool IsTombstone(std::string_view key, std::string_view value) {
  return value.empty() && (key.contains("/removed/users/") || key.contains("/removed/keys/") ||
                           key.contains("/removed/signers/"));
}

std::vector<std::string> TombstonesOf(std::string_view key, std::string_view value) {
  const AccountRecord record(key, value);
  std::vector<std::string> tombstones;
  if (record.kind() == nullptr) return tombstones;
  const std::string_view folder = record.kind()->folder;
  // The prefix and the name may contain the folder's name too.
  for (size_t at = key.find(folder); at != key.npos; at = key.find(folder, at + 1)) {
    const std::string_view prefix = key.substr(0, at);
    tombstones.push_back(fmt::format("{}/removed{}{}", prefix,
                                     record.kind() == &kSigningKey ? kSigner.folder : folder,
                                     key.substr(at + folder.size())));
    // The API keys that are removed with their user get no tombstones of their own.
    if (record.kind() == &kApiKey)
      tombstones.push_back(fmt::format("{}/removed/users/{}", prefix, record.Text("user")));
  }
  return tombstones;
}

std::string AccessRegained(std::string_view key, std::string_view now, std::string_view then) {
  const AccountRecord old(key, then);
  if (old.kind() == nullptr) return "";
  const AccountRecord present(key, now);
  if (old.kind() == &kUser) return WhatUserRegains(present, old);
  return old.kind() == &kApiKey ? WhatApiKeyRegains(present, old) : WhatSignerRegains(present, old);
}

std::optional<std::string> WithSecretHidden(std::string_view key, std::string_view value) {
  const AccountRecord record(key, value);
  const char* const field = record.kind() != nullptr ? record.kind()->secret : nullptr;
  if (field == nullptr || record.Text(field).empty()) return std::nullopt;
  json hidden = record.fields();
  // The digest shows whether two secrets differ, and is too short to tell anything else.
  hidden[field] = fmt::format("(hidden {:04x})", base::Crc32c(record.Text(field)) & 0xffff);
  return hidden.dump();
}

}  // namespace holdfast::protocol
