#include "server/apply/credential_prefixes.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/user_text.h"
#include "server/apply/apply_staging.h"

namespace holdfast::server {

bool HoldsKey(const Revocations& held, std::string_view key) {
  return std::ranges::any_of(held, [key](const auto& one) { return key.starts_with(one.first); });
}

std::string RevocationsText(const Revocations::value_type& held) {
  return fmt::format(
      "{} mirrors {} as credentials, and a revocation must take effect at once: write these keys "
      "with `--push REASON`, or stage only a prefix that holds configuration",
      held.second.empty() ? "a client" : held.second, base::Legible(held.first));
}

absl::Status CheckNoRevocation(const command::v1::Command& command, const Revocations& held) {
  absl::Status status;
  if (!PushReason(command).empty()) return status;
  ForEachWrite(command, [&](const storage::KeySpan& keys) {
    for (const auto& one : held) {
      if (!status.ok() || !TouchesPrefix(keys, one.first)) continue;
      status = absl::FailedPreconditionError(fmt::format(
          "holdfast: the keys are staged, but {}; nothing was written", RevocationsText(one)));
    }
  });
  return status;
}

}  // namespace holdfast::server
