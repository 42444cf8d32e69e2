// The staged keys that some client mirrors as credentials, where a change may be a revocation and
// must therefore be neither proposed nor reverted (Rollout S12). Pure.
#pragma once

#include <cstddef>
#include <map>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "holdfast/command.pb.h"

namespace holdfast::server {

// For each mirrored prefix, the name of one such client.
using Revocations = std::map<std::string, std::string>;
inline constexpr size_t kRevocationPrefixesMax = 1024;

bool HoldsKey(const Revocations& held, std::string_view key);
std::string RevocationsText(const Revocations::value_type& held);
// FailedPrecondition if the put, deletion or transaction could write such a key, and is no push.
absl::Status CheckNoRevocation(const command::v1::Command& command, const Revocations& held);

}  // namespace holdfast::server
