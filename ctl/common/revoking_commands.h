// Lists the commands that can take access away. Each takes --why and --wait-served, and reports
// whether the revocation has arrived (docs/reference/holdfastctl.md).
#pragma once

#include <algorithm>
#include <array>
#include <string_view>

namespace holdfast::ctl {

inline constexpr auto kRevokingCommands = std::to_array<std::string_view>({
    // The mirrors of services enforce these.
    "accounts disable",
    "accounts end-sessions",
    "accounts fields",  // A service may grant access by them.
    "accounts password",
    "accounts remove",
    "accounts remove-key",
    "accounts remove-signer",
    "accounts scopes",
    "accounts signer",  // It retires the previous signers.
    // The members enforce these.
    "auth end-tokens",
    "certs revoke",
    "role delete",
    "role grant-permission",  // It replaces a wider permission on the same keys.
    "role revoke-permission",
    "service remove",
    "user delete",
    "user passwd",
    "user revoke-role",
});

inline bool IsRevokingCommand(std::string_view command) {
  return std::ranges::contains(kRevokingCommands, command);
}

}  // namespace holdfast::ctl
