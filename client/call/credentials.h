// Creates the gRPC channel credentials for an endpoint. Both functions are thread-safe.
#pragma once

#include <memory>
#include <string_view>

#include <grpcpp/security/credentials.h>

#include "absl/status/statusor.h"
#include "client/config/endpoint.h"
#include "holdfast/options.h"

namespace holdfast::internal {

// Returns plaintext or TLS credentials, as the endpoint requires. TLS uses the current contents of
// the certificate files, or the last valid contents if they are unusable. A channel keeps the
// credentials that it was created with. Returns InvalidArgument if the files have never been
// usable.
absl::StatusOr<std::shared_ptr<grpc::ChannelCredentials>> CredentialsFor(const Endpoint& endpoint);

// The same for a caller that keeps no Endpoint, and therefore has no earlier contents to fall back
// on. `endpoint` has a format that ParseEndpoint (config/endpoint.h) accepts, such as
// "https://host:port".
absl::StatusOr<std::shared_ptr<grpc::ChannelCredentials>> CredentialsFor(std::string_view endpoint,
                                                                         const TlsOptions& tls);

}  // namespace holdfast::internal
