// Stores the last known peer URLs of the other members. They are kept in a file of their own, one
// per line, because a member needs them most when its log and data are unreadable. Its flags are
// not enough then, as they may date from when it was the only member.
#pragma once

#include <set>
#include <string>

#include "absl/status/status.h"

namespace holdfast::server {

// Returns an empty set if the file is missing. A read error is logged.
std::set<std::string> ReadKnownPeers(const std::string& data_dir);
// Replaces the file atomically and durably.
absl::Status WriteKnownPeers(const std::string& data_dir, const std::set<std::string>& urls);

}  // namespace holdfast::server
