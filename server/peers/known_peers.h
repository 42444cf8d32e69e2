// The peer URLs of the other members, as this member last knew them. They are kept in a file of
// their own, one in each line, because a member needs them most when its log and data cannot be
// read: its flags may be from a time when it was alone.
#pragma once

#include <set>
#include <string>

#include "absl/status/status.h"

namespace holdfast::server {

// Empty if the file is missing. If it cannot be read, that is logged.
std::set<std::string> ReadKnownPeers(const std::string& data_dir);
// Atomic and durable.
absl::Status WriteKnownPeers(const std::string& data_dir, const std::set<std::string>& urls);

}  // namespace holdfast::server
