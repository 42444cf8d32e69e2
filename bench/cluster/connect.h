// Opens gRPC channels to endpoints: "host:port" in plain text, or "https://host:port" with TLS.
//
// A process-wide registry holds the TLS files and the login of each endpoint. The code that
// introduces an endpoint (the command line or a LocalCluster) registers them once, so load
// generators and benchmark suites pass only the endpoint's name around. All functions are
// thread-safe.
#pragma once

#include <grpcpp/channel.h>
#include <grpcpp/client_context.h>
#include <grpcpp/support/channel_arguments.h>

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "holdfast/options.h"

namespace holdfast::bench {

inline constexpr std::string_view kHttps = "https://";

// Registers the TLS files of `endpoint`. Returns InvalidArgument with the reason if the files are
// unusable. Does nothing for a plain-text endpoint.
absl::Status SetTlsOf(const std::string& endpoint, const TlsOptions& tls);
// Returns the registered TLS files. The options are empty for a plain-text endpoint, and for one
// without registered files, for which the system's CAs apply.
TlsOptions TlsOf(const std::string& endpoint);
// Returns the same files as etcdctl flags that start with `prefix`: --cacert=FILE, --cert=FILE and
// --key=FILE.
std::vector<std::string> TlsFlagsOf(const std::string& endpoint, const std::string& prefix = "--");

// Returns the error message of a call that has failed, with its likely cause and the options that
// help if that is TLS.
std::string ExplainFailedCall(const std::string& endpoint, std::string_view message);

// The identity that this process presents to servers that have auth enabled.
struct EndpointLogin {
  Credentials credentials = {};  // For the client library, which logs in by itself.
  std::string token = {};        // For all other calls. Empty if there is no token.
};
// These register and look up the login of endpoints. They do not contact a server. An endpoint
// without a registered login has an empty one.
void SetLoginOf(const std::vector<std::string>& endpoints, const EndpointLogin& login);
EndpointLogin LoginOf(const std::string& endpoint);

// Adds the auth token, if any, to a call. Each call does this explicitly, because an interceptor
// would take CPU time from what is being measured.
inline void AttachToken(const std::string& token, grpc::ClientContext& context) {
  if (!token.empty()) context.AddMetadata("token", token);
}

// Creates a channel with the current content of the endpoint's TLS files, or with their last valid
// content if they have become invalid.
std::shared_ptr<grpc::Channel> ConnectChannel(const std::string& endpoint,
                                              const grpc::ChannelArguments& arguments = {});

}  // namespace holdfast::bench
