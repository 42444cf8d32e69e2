// The members that `holdfastctl certs` is asked for, and the holdfastd.toml that it writes for
// each.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"

namespace holdfast::ctl {

inline constexpr size_t kCertifiedNameBytesMax = 64;  // X.509's limit for a common name.
inline constexpr size_t kCertifiedHostsMax = 100;

struct PlannedMember {
  std::string name;
  std::vector<std::string> hosts;  // Members and clients connect to the first one.
};

// The name becomes a common name, a directory and a part of `initial-cluster`.
absl::Status CheckCertifiedName(std::string_view name);

// Reads NAME or NAME=HOST[,HOST...].
absl::StatusOr<PlannedMember> ParsePlannedMember(std::string_view text);

// Every member needs a host, and no two may share a name or their first host.
absl::Status CheckPlannedMembers(const std::vector<PlannedMember>& members);

std::string ClientUrlOf(const PlannedMember& member);

// `joins` means that the cluster already runs.
std::string MemberSettings(const PlannedMember& member, const std::vector<PlannedMember>& all,
                           std::string_view token, bool joins);

}  // namespace holdfast::ctl
