// Reads and writes the file in which a client saves the URLs that it has learned from the members
// (docs/internals/disk-cache.md, "Learned endpoints"). Clients share a file if they have the same
// configured endpoints, in any order.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "client/config/endpoint.h"
#include "client/reach/known_members.h"

namespace holdfast::internal {

std::string MembersFilePath(const std::string& dir, const std::vector<Endpoint>& configured);

// The result has no URLs if the file is missing, unreadable or malformed, or if it has a URL that
// such a client would not have learned.
KnownMembers ReadMembersFile(const std::string& dir, const std::vector<Endpoint>& configured);

// Replaces the file atomically, unless it is up to date. Without URLs, it removes the file.
absl::Status WriteMembersFile(const std::string& dir, const std::vector<Endpoint>& configured,
                              const KnownMembers& members);

}  // namespace holdfast::internal
