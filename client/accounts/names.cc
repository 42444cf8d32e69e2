#include "client/accounts/names.h"

#include <algorithm>

#include <fmt/format.h>

#include "absl/strings/ascii.h"
#include "base/user_text.h"
#include "holdfast/account_records.h"

namespace holdfast::internal {
namespace {

std::string CharacterSetError(std::string_view word, std::string_view punctuation) {
  const bool plain = std::ranges::all_of(word, [punctuation](char c) {
    return absl::ascii_isalnum(c) || punctuation.find(c) != std::string_view::npos;
  });
  if (plain && !word.empty() && word.size() <= accounts::kWordBytesMax) return "";
  return fmt::format("must be 1 to {} of the characters A-Z a-z 0-9 {}", accounts::kWordBytesMax,
                     punctuation);
}

}  // namespace

std::string UserNameError(std::string_view name) {
  if (name.empty() || name.size() > accounts::kNameBytesMax) {
    return fmt::format("must have 1 to {} bytes", accounts::kNameBytesMax);
  }
  if (base::Trim(name) == name && base::EscapeForMessage(name, accounts::kNameBytesMax) == name)
    return "";
  return "must be UTF-8, without invisible characters and without leading or trailing spaces";
}

std::string RecordIdError(std::string_view id) { return CharacterSetError(id, "-_"); }
std::string ScopeError(std::string_view scope) { return CharacterSetError(scope, "-_.:/*@+="); }

std::string AccountFieldsError(const AccountFields& fields) {
  size_t bytes = 0;
  for (const auto& [name, value] : fields) {
    if (const std::string error = CharacterSetError(name, "-_."); !error.empty())
      return "has an invalid name: each " + error;
    if (!base::IsUtf8(value) || value.contains('\0'))
      return fmt::format("has a value for {} that is not UTF-8, or contains a zero byte", name);
    bytes += name.size() + value.size();
  }
  if (fields.size() <= accounts::kFieldsMax && bytes <= accounts::kFieldBytesMax) return "";
  return fmt::format("has {} fields with {} bytes; the limits are {} and {}", fields.size(), bytes,
                     accounts::kFieldsMax, accounts::kFieldBytesMax);
}

std::string AccountPrefixesError(std::string_view prefix, std::string_view signing_prefix) {
  for (const std::string_view one : {prefix, signing_prefix}) {
    if (one.ends_with('/') && UserNameError(one).empty()) continue;
    return fmt::format(
        R"(the prefix "{}" must be plain text that ends with '/', such as "/accounts/")",
        base::EscapeForMessage(one));
  }
  if (!signing_prefix.starts_with(prefix) && !prefix.starts_with(signing_prefix)) return "";
  return fmt::format(R"(the signing prefix "{}" overlaps "{}": keep the private keys under a )"
                     R"(prefix that services which only verify logins cannot read)",
                     signing_prefix, prefix);
}

}  // namespace holdfast::internal
