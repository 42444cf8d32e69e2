// What the store's members know of the clients that hold copies (Mirror.Clients), and of rollouts.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "holdfast/client.pb.h"
#include "holdfast/rollouts.pb.h"

namespace holdfast::bench {

// Of all members that answer; the newest report of each client.
std::vector<v1::ClientsResponse::Client> ClientsOf(const std::vector<std::string>& endpoints);
// How many clients of that name hold something back under the prefix; and why the first of them
// does.
struct Refusals {
  int clients = 0;
  std::string why;
};
Refusals RefusalsSeen(const std::vector<std::string>& endpoints, const std::string& name,
                      const std::string& prefix);

// Sets the rule, as a staged one.
absl::Status StagePrefix(const std::vector<std::string>& endpoints, const v1::Rule& rule);
absl::Status LimitPrefix(const std::vector<std::string>& endpoints, const v1::PrefixLimits& limits);
absl::Status SetSchema(const std::vector<std::string>& endpoints, const v1::Schema& schema);
// The recent rollouts of a staged prefix, oldest first. Empty if no member responds.
std::vector<v1::Rollout> RolloutsOf(const std::vector<std::string>& endpoints,
                                    const std::string& prefix);

}  // namespace holdfast::bench
