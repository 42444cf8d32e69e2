// Opens a client for holdfastctl, which talks only to the endpoints that the operator has named.
#pragma once

#include <memory>

#include "absl/status/statusor.h"
#include "holdfast/client.h"

namespace holdfast::internal {

// Like Client::Open, but the client does not follow the members. The engine implements it.
absl::StatusOr<std::unique_ptr<Client>> OpenWithFixedEndpoints(ClientOptions options);

}  // namespace holdfast::internal
