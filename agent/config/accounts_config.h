// Parses what a listener offers of the accounts: checks, login sessions and writes
// (docs/reference/agent.md, "Accounts"). These functions are thread-safe.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "agent/config/config.h"
#include "client/config/config_fields.h"

namespace holdfast::agent {

// Returns the prefix against which a listener that serves all keys to anybody checks logins unless
// its settings name one, or an empty string. Checks would turn off the guards of a prefix, so the
// result has none.
std::string DefaultAccountsOf(const ClientOptions& client);

// Reads the fields `accounts`, `grants` and `token_file`. `serves` is the value of that field.
// REQUIRES: `listener` has its other settings.
void ParseAccountsAccess(internal::ConfigFields& fields, const std::string& serves,
                         const ClientOptions& client, ListenerConfig& listener);

// Returns the secret in the listener's `token_file`, or an empty string if it has no such file.
absl::StatusOr<std::string> ReadCallerToken(const ListenerConfig& listener);

// Returns a phrase for the summary of the settings, such as ", logins of /accounts/", or nothing.
std::string DescribeAccountsAccess(const ListenerConfig& listener);

}  // namespace holdfast::agent
