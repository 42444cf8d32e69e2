// One way in which a member's URLs may be unprotected against other machines, such as a client port
// without authentication or a peer port without TLS (TLS T9).
#pragma once

#include <string>
#include <vector>

#include "server/config/config.h"

namespace holdfast::server {

struct Exposure {
  std::string what;     // The label value in the holdfast_exposed metric.
  std::string warning;  // Empty if the member is not exposed in this way.
};

// Returns an entry for every kind of exposure, whether or not it applies. The result depends only
// on the arguments.
std::vector<Exposure> ExposuresOf(const Config& config, bool auth_enabled);

}  // namespace holdfast::server
