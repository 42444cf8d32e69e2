#include "client/ctl/changes/restored_access.h"

#include <algorithm>
#include <optional>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/user_text.h"
#include "client/ctl/changes/changes_text.h"
#include "holdfast/account_records.h"
#include "protocol/large_values.h"

namespace holdfast::ctl {
namespace {

template <class Record>
std::optional<Record> RecordOf(std::string_view folder, std::string_view key,
                               std::string_view value) {
  if (key.find(folder) == key.npos) return std::nullopt;
  absl::StatusOr<Record> record = accounts::Parse<Record>({.key = key, .value = value});
  return record.ok() ? std::optional(*std::move(record)) : std::nullopt;
}

bool HasMore(const std::vector<std::string>& scopes, const std::vector<std::string>& than) {
  return std::ranges::any_of(
      scopes, [&](const std::string& scope) { return std::ranges::count(than, scope) == 0; });
}

bool EndsLater(std::optional<int64_t> end, std::optional<int64_t> than) {
  return end.value_or(INT64_MAX) > than.value_or(INT64_MAX);
}

std::string WhatUserRegains(const std::optional<accounts::User>& now, const accounts::User& then) {
  if (then.disabled) return "";
  if (!now.has_value()) return "a removed user comes back";
  std::vector<const char*> gains;
  if (now->disabled) gains.push_back("a disabled user is enabled");
  if (!then.hash.empty() && then.hash != now->hash) gains.push_back("an old password works again");
  if (then.sessions_after != now->sessions_after) gains.push_back("ended sessions work again");
  if (HasMore(then.scopes, now->scopes) || HasMore(then.fresh_scopes, now->fresh_scopes)) {
    gains.push_back("scopes come back");
  }
  const auto loses_freshness = [&](const std::string& scope) {
    return std::ranges::count(then.scopes, scope) > 0 &&
           std::ranges::count(then.fresh_scopes, scope) == 0;
  };
  if (std::ranges::any_of(now->fresh_scopes, loses_freshness)) {
    gains.push_back("fresh scopes count in an outage again");
  }
  return fmt::format("{}", fmt::join(gains, ", "));
}

// Describes the access that restoring `then` over `now` would grant, or returns "" if there is
// none.
std::string WhatIsRegained(std::string_view key, std::string_view now, std::string_view then) {
  if (const auto user = RecordOf<accounts::User>("/users/", key, then)) {
    return WhatUserRegains(RecordOf<accounts::User>("/users/", key, now), *user);
  }
  if (const auto api_key = RecordOf<accounts::ApiKey>("/keys/", key, then)) {
    const auto present = RecordOf<accounts::ApiKey>("/keys/", key, now);
    if (!present || present->sha256 != api_key->sha256) return "a removed API key works again";
    const bool more =
        HasMore(api_key->scopes, present->scopes) || EndsLater(api_key->expires, present->expires);
    return more ? "an API key regains scopes or time" : "";
  }
  if (const auto signer = RecordOf<accounts::Signer>("/signers/", key, then)) {
    const auto present = RecordOf<accounts::Signer>("/signers/", key, now);
    if (!present) return "a removed signer comes back, with its sessions";
    if (EndsLater(signer->until, present->until)) return "a retired signer comes back";
  }
  return "";
}

}  // namespace

bool IsAccountRecord(std::string_view key, std::string_view value) {
  return RecordOf<accounts::User>("/users/", key, value).has_value() ||
         RecordOf<accounts::ApiKey>("/keys/", key, value).has_value() ||
         RecordOf<accounts::Signer>("/signers/", key, value).has_value();
}

void RestoredAccess::CheckDifference(const v1::Difference& difference) {
  std::string description =
      WhatIsRegained(difference.key(), difference.before().value(), difference.after().value());
  if (!difference.has_before() && difference.has_after() &&
      !protocol::NamespacePrefixOf(difference.key()).empty() &&
      !protocol::Upload::OfPart(difference.key()).has_value()) {
    description = "a key of Workers KV comes back, which may be a session that has ended";
    ++workers_kv_count;
  }
  if (description.empty()) return;
  ++count;
  if (listed.size() < kRestoredAccessListedMax)
    listed.push_back({difference.key(), std::move(description)});
}

std::string RestoredAccess::Warning() const {
  std::string text;
  if (count > 0) {
    text = workers_kv_count == 0
               ? fmt::format("WARNING: this restores access that was revoked, in {}:\n",
                             Pluralize(count, "account record"))
               : fmt::format("WARNING: this may restore access that was revoked, in {}:\n",
                             Pluralize(count, "key"));
    for (const Finding& one : listed) {
      text += fmt::format("    {}: {}\n", base::EscapeForMessage(one.key, one.key.size()),
                          one.description);
    }
    if (count > std::ssize(listed))
      text += fmt::format("    and {} more\n", count - std::ssize(listed));
    text += fmt::format("Name a prefix that excludes {}, or revoke the access again afterwards.\n",
                        workers_kv_count == 0 ? "the accounts" : "these keys");
  }
  if (!complete)
    text += "WARNING: not all keys could be checked for revoked access that this would restore.\n";
  return text;
}

}  // namespace holdfast::ctl
