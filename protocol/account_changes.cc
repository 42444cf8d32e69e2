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
constexpr RecordKind kUserFields = {"/fields/", "user_fields", nullptr, {"user_fields", "user_id"}};
constexpr RecordKind kApiKey = {
    "/keys/", "sha256", "sha256", {"sha256", "user", "user_id", "scopes", "expires", "note"}};
constexpr RecordKind kSigner = {
    "/signers/", "public_key", nullptr, {"public_key", "from", "until"}};
constexpr RecordKind kSigningKey = {"-signing/", "private_key", "private_key", {"private_key"}};

class AccountRecord {
 public:
  AccountRecord(std::string_view key, std::string_view value) {
    if (value.size() > kAccountRecordBytesMax) return;
    for (const RecordKind* const kind : {&kUser, &kUserFields, &kApiKey, &kSigner, &kSigningKey}) {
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
  void SelectScopes(const char* name, Test test, std::vector<std::string>* selected) const {
    for (const json& scope : Field(name)) {
      if (test(scope)) selected->push_back(scope.is_string() ? scope.get<std::string>() : "");
    }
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

// REQUIRES: `then` is a record.
bool IsSameAccount(const AccountRecord& now, const AccountRecord& then) {
  const auto agree = [&](const char* name) { return now.Text(name) == then.Text(name); };
  if (now.kind() != then.kind()) return false;
  if (then.kind() == &kUser) return agree("id");
  return agree(then.kind()->required) && agree("user") && agree("user_id");
}

AccessGain WhatUserRegains(const AccountRecord& now, const AccountRecord& then) {
  const auto is_lost = [&](const json& scope) {
    return !now.Lists("scopes", scope) && !now.Lists("fresh_scopes", scope);
  };
  const auto is_fresh_only_now = [&](const json& scope) {
    return now.Lists("fresh_scopes", scope) && !then.Lists("fresh_scopes", scope);
  };
  AccessGain gain = {
      .disabled = now.IsDisabled(),
      .password = !then.Text("hash").empty() && then.Text("hash") != now.Text("hash"),
      .sessions = then.Time("sessions_after", 0) != now.Time("sessions_after", 0)};
  then.SelectScopes("scopes", is_lost, &gain.scopes);
  then.SelectScopes("fresh_scopes", is_lost, &gain.scopes);
  then.SelectScopes("scopes", is_fresh_only_now, &gain.fresh_scopes);
  return gain;
}

AccessGain WhatRecordRegains(const AccountRecord& now, const AccountRecord& then) {
  if (then.kind() == nullptr || then.kind() == &kUserFields || then.IsDisabled()) return {};
  if (!IsSameAccount(now, then)) return {.removed = true};
  if (then.kind() == &kUser) return WhatUserRegains(now, then);
  if (then.Time("until", INT64_MAX) > now.Time("until", INT64_MAX))
    return {.shortened = true, .until = now.Time("until", 0)};
  std::vector<std::string> scopes;
  then.SelectScopes(
      "scopes", [&](const json& scope) { return !now.Lists("scopes", scope); }, &scopes);
  return {.shortened =
              !scopes.empty() || then.Time("expires", INT64_MAX) > now.Time("expires", INT64_MAX)};
}

std::string DescribeGainOfUser(const AccessGain& gain) {
  if (gain.removed) return "a removed user comes back";
  std::vector<std::string_view> gains;
  if (gain.disabled) gains.emplace_back("a disabled user is enabled");
  if (gain.password) gains.emplace_back("an old password works again");
  if (gain.sessions) gains.emplace_back("ended sessions work again");
  if (!gain.scopes.empty()) gains.emplace_back("scopes come back");
  if (!gain.fresh_scopes.empty()) gains.emplace_back("fresh scopes count in an outage again");
  return fmt::to_string(fmt::join(gains, ", "));
}

void KeepCommonScopes(const std::vector<std::string>& others, std::vector<std::string>* scopes) {
  std::erase_if(*scopes,
                [&](const std::string& one) { return !std::ranges::contains(others, one); });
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
  const std::string_view removed_with = record.kind() == &kSigningKey   ? kSigner.folder
                                        : record.kind() == &kUserFields ? kUser.folder
                                                                        : folder;
  // The prefix and the name may contain the folder's name too.
  for (size_t at = key.find(folder); at != key.npos; at = key.find(folder, at + 1)) {
    const std::string_view prefix = key.substr(0, at);
    tombstones.push_back(
        fmt::format("{}/removed{}{}", prefix, removed_with, key.substr(at + folder.size())));
    // The API keys that are removed with their user get no tombstones of their own.
    if (record.kind() == &kApiKey)
      tombstones.push_back(fmt::format("{}/removed/users/{}", prefix, record.Text("user")));
  }
  return tombstones;
}

std::string AccessRegained(std::string_view key, std::string_view now, std::string_view then) {
  const AccountRecord old(key, then);
  const AccountRecord current(key, now);
  // Only the service knows whether its own fields grant access.
  if (old.kind() == &kUserFields)
    return current.fields() != old.fields() ? "a user's earlier fields come back" : "";
  const AccessGain gain = WhatRecordRegains(current, old);
  if (gain.empty()) return "";
  if (old.kind() == &kUser) return DescribeGainOfUser(gain);
  if (old.kind() == &kApiKey)
    return gain.removed ? "a removed API key works again" : "an API key regains scopes or time";
  return gain.removed ? "a removed signer comes back, with its sessions"
                      : "a retired signer comes back";
}

AccessGain AccessStillRegained(std::string_view key, std::string_view revoked,
                               std::string_view restored, std::string_view current) {
  const AccountRecord before(key, revoked);
  const AccountRecord back(key, restored);
  const AccountRecord now(key, current);
  // A garbled record locks its user out, but is no revocation.
  if (!revoked.empty() && before.kind() == nullptr) return {};
  const AccessGain regained = WhatRecordRegains(before, back);
  if (regained.empty() || !IsSameAccount(now, back)) return {};
  AccessGain left = WhatRecordRegains(before, now);
  // A plain put of {"disabled":true} has dropped the id too.
  if (left.removed && before.IsDisabled()) return {.disabled = true};
  const auto stays = [&](const char* time) { return now.Time(time, 0) == back.Time(time, 0); };
  const bool has_restored_hash = now.Text("hash") == back.Text("hash");
  left.password = left.password && has_restored_hash;
  left.sessions = left.sessions && has_restored_hash && stays("sessions_after");
  KeepCommonScopes(regained.scopes, &left.scopes);
  KeepCommonScopes(regained.fresh_scopes, &left.fresh_scopes);
  return left.shortened && !(regained.shortened && stays("until")) ? AccessGain() : left;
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
