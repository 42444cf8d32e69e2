// Fetches the users and roles for a backup separately from the keys, and summarizes them as text or
// JSON.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include <nlohmann/json_fwd.hpp>

#include "absl/status/statusor.h"
#include "ctl/backup/backup_file.h"
#include "ctl/remote/remote.h"

namespace holdfast::ctl {

// The frames (records) of a backup that hold users and roles.
struct AuthPart {
  std::optional<AuthSummary> summary;  // nullopt if the cluster never had a user or a role.
  std::vector<backup::v1::Frame> frames;
};

// Fetches the current users and roles of the Holdfast cluster that `remote` connects to, and holds
// them all in memory. `expected` is the state that the cluster reported earlier, as in
// remote.State(). Requires the role root.
//
// Returns FailedPrecondition if the response is from another incarnation, which means that the
// cluster was restored or recovered since `expected`.
absl::StatusOr<AuthPart> FetchAuthPart(Remote& remote, const StoreState& expected);

// Returns text to append to a message, such as ", 3 users, 2 roles, auth on", or "" for nullopt.
std::string AuthText(const std::optional<AuthSummary>& auth);
// Adds the same facts to a JSON object.
void AddAuthFields(nlohmann::ordered_json& out, const std::optional<AuthSummary>& auth);

}  // namespace holdfast::ctl
