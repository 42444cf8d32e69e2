// How gRPC is told to secure a connection. Threads: any.
#pragma once

#include <memory>
#include <string_view>

#include <grpcpp/security/credentials.h>

#include "absl/status/statusor.h"
#include "client/config/endpoint.h"
#include "holdfast/options.h"

namespace holdfast::internal {

// Plain text or TLS, as the endpoint says; with the files as they are now, else the last good ones.
// A channel keeps what it was made with. InvalidArgument: the files have never been usable.
absl::StatusOr<std::shared_ptr<grpc::ChannelCredentials>> CredentialsFor(const Endpoint& endpoint);

// The same for whoever keeps no Endpoint, and so no last good files. `endpoint`: as ParseEndpoint.
absl::StatusOr<std::shared_ptr<grpc::ChannelCredentials>> CredentialsFor(std::string_view endpoint,
                                                                         const TlsOptions& tls);

}  // namespace holdfast::internal
