// Parses and validates the members that are named on the command line of `holdfastctl certs`, and
// generates the holdfastd.toml of each.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"

namespace holdfast::ctl {

// The longest name of a member or a client, which is X.509's limit for a common name, and the most
// hosts of one member. Beyond these, CheckCertifiedName and ParsePlannedMember return
// InvalidArgument.
inline constexpr size_t kCertifiedNameBytesMax = 64;
inline constexpr size_t kCertifiedHostsMax = 100;

struct PlannedMember {
  std::string name;
  std::vector<std::string> hosts;  // Members and clients connect to the first one.
};

// Checks that `name` can be used as a certificate's common name, as a directory name and in
// `initial-cluster`.
absl::Status CheckCertifiedName(std::string_view name);

// Parses NAME or NAME=HOST[,HOST...].
absl::StatusOr<PlannedMember> ParsePlannedMember(std::string_view text);

// Parses HOST or HOST:PORT of a site agent, and returns its URL.
absl::StatusOr<std::string> SiteAgentUrlOf(std::string_view text);

// Checks that every member has a host, and that no two share a name or their first host.
absl::Status CheckPlannedMembers(const std::vector<PlannedMember>& members);

// Return "https://HOST:2379" and "https://HOST:2380" for the first host. REQUIRES: there is a host.
std::string ClientUrlOf(const PlannedMember& member);
std::string PeerUrlOf(const PlannedMember& member);

// Returns the value of the setting initial-cluster.
std::string InitialClusterOf(const std::vector<PlannedMember>& all);

// Returns the text of the member's holdfastd.toml. `all` lists every member, including this one.
// `token` is the initial cluster token. `joins` means that the member joins a running cluster.
std::string MemberSettings(const PlannedMember& member, const std::vector<PlannedMember>& all,
                           std::string_view token, bool joins);

}  // namespace holdfast::ctl
