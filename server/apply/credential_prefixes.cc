#include "server/apply/credential_prefixes.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/user_text.h"
#include "server/apply/apply_staging.h"

namespace holdfast::server {

void AddCredentialPrefix(const std::string& prefix, const std::string& who,
                         const std::string& staged, CredentialPrefixes* credentials) {
  const bool fits = credentials->size() < kCredentialPrefixesMax || credentials->contains(prefix);
  credentials->try_emplace(fits ? prefix : staged, who);
}

bool IsCredentialKey(const CredentialPrefixes& credentials, std::string_view key) {
  const auto holds_key = [key](std::string_view prefix) { return key.starts_with(prefix); };
  return std::ranges::any_of(kWellKnownCredentialPrefixes, holds_key) ||
         std::ranges::any_of(credentials, holds_key, &CredentialPrefixes::value_type::first);
}

std::string CredentialPrefixMessage(const CredentialPrefixes::value_type& credentials) {
  return fmt::format(
      "{} mirrors {} as credentials, and a revocation must take effect at once: write these keys "
      "with `--push REASON`, or stage only a prefix that holds configuration",
      credentials.second.empty() ? "a client" : credentials.second,
      base::EscapeForMessage(credentials.first));
}

absl::Status CheckNoCredentialWrite(const command::v1::Command& command,
                                    const CredentialPrefixes& credentials) {
  absl::Status status;
  if (!PushReason(command).empty()) return status;
  ForEachWrite(command, [&](const storage::KeySpan& keys) {
    for (const auto& one : credentials) {
      if (!status.ok() || !TouchesPrefix(keys, one.first)) continue;
      status = absl::FailedPreconditionError(
          fmt::format("holdfast: the keys are staged, but {}; nothing was written",
                      CredentialPrefixMessage(one)));
    }
  });
  return status;
}

}  // namespace holdfast::server
