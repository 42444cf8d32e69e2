// A client's configuration as text, for the C interface and the agent.
#pragma once

#include <functional>
#include <string_view>

#include <nlohmann/json_fwd.hpp>

#include "absl/status/statusor.h"
#include "holdfast/options.h"

namespace holdfast::internal {

// The fields are listed in docs/use/c-and-python.md. InvalidArgument names the field that is
// unknown, of the wrong type, or makes no sense; no field is passed over in silence.
// `earlier` has what the same text gave the parent process. It supplies the prefixes of the service
// directory, and the endpoints and the name if that can no longer be read.
absl::StatusOr<ClientOptions> ParseClientConfig(std::string_view json,
                                                const ClientOptions* earlier = nullptr);

class ConfigFields;
// For a program whose file has fields of its own among the library's.
struct MoreConfig {
  std::function<void(ConfigFields&)> of_root = nullptr;
  std::function<void(ConfigFields&, PrefixOptions&)> of_prefix = nullptr;
  const ClientOptions* earlier = nullptr;
};
absl::StatusOr<ClientOptions> ParseClientConfigTree(const nlohmann::json& root,
                                                    const MoreConfig& more);

}  // namespace holdfast::internal
