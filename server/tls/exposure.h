// What a member's URLs leave open to other machines (TLS T9). A pure function.
#pragma once

#include <string>
#include <vector>

#include "server/config/config.h"

namespace holdfast::server {

struct Exposure {
  std::string what;     // the label of holdfast_exposed
  std::string warning;  // empty: this is not open
};

// Every kind, open or not.
std::vector<Exposure> ExposuresOf(const Config& config, bool auth_enabled);

}  // namespace holdfast::server
