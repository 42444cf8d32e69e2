// Protects keys under a staged prefix that some client mirrors (keeps a local copy of) as
// credentials. Changes to a staged prefix are normally tried on some clients first. A change to
// such a key may revoke access and must take effect at once, so it must be neither staged as a
// proposal nor reverted (Rollout S12). Nor is it rolled back, under any prefix (Changes H13). These
// are pure functions.
#pragma once

#include <array>
#include <cstddef>
#include <map>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "holdfast/command.pb.h"

namespace holdfast::server {

// Maps each prefix that is mirrored as credentials to the name of one client that mirrors it.
// The name may be empty.
using CredentialPrefixes = std::map<std::string, std::string>;
// The most prefixes that are listed one by one for a rollout, or in one member's report on its
// mirrors.
inline constexpr size_t kCredentialPrefixesMax = 1024;

// The prefixes under which the manual and `holdfastctl accounts` keep credentials.
inline constexpr std::array<std::string_view, 3> kWellKnownCredentialPrefixes = {
    "/accounts/", "/accounts-signing/", "/auth/"};

// Adds `prefix`, which `who` mirrors and which overlaps the staged prefix `staged`. If the list is
// full, it adds `staged` instead, so that no key loses its protection.
void AddCredentialPrefix(const std::string& prefix, const std::string& who,
                         const std::string& staged, CredentialPrefixes* credentials);
// Returns true for a key under one of these prefixes, or under a well-known one.
bool IsCredentialKey(const CredentialPrefixes& credentials, std::string_view key);
// Returns the part of an error message that names the client and the prefix, and says what to do.
std::string CredentialPrefixMessage(const CredentialPrefixes::value_type& credentials);
// Returns FailedPrecondition if the put, deletion or transaction could write a credential key,
// unless it is a push (an emergency write that skips the rollout).
absl::Status CheckNoCredentialWrite(const command::v1::Command& command,
                                    const CredentialPrefixes& credentials);

}  // namespace holdfast::server
