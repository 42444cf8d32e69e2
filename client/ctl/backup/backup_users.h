// The users and roles of a backup: fetched by themselves, and told to people and scripts.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include <nlohmann/json_fwd.hpp>

#include "absl/status/statusor.h"
#include "client/ctl/backup/backup_file.h"
#include "client/ctl/remote/remote.h"

namespace holdfast::ctl {

struct AuthPart {
  std::optional<AuthSummary> summary;  // nullopt: the cluster never had a user or a role
  std::vector<backup::v1::Frame> frames;
};

// As they are now, of the Holdfast that said `of`. Needs role root. Memory: all of them.
// Unimplemented: there are some, and no endpoint's release can send them. FailedPrecondition:
// another incarnation answered.
absl::StatusOr<AuthPart> FetchAuthPart(Remote& remote, const StoreState& of);

// ", 3 users, 2 roles, auth on", to follow other words; nothing for a backup that has none.
std::string AuthText(const std::optional<AuthSummary>& auth);
void AddAuthFields(nlohmann::ordered_json& out, const std::optional<AuthSummary>& auth);

}  // namespace holdfast::ctl
