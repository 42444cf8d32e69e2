// Connections to an endpoint: "host:port" in plain text, "https://host:port" with TLS.
//
// Whoever brings an endpoint into the process (the command line, a LocalCluster) says once which
// files and which login go with it, so that loads and suites hand on nothing but its name.
// Threads: all.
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

// InvalidArgument says what is wrong with the files. Without effect on a plain endpoint.
absl::Status SetTlsOf(const std::string& endpoint, const TlsOptions& tls);
// Nothing is given for a plain endpoint, or where nothing was set: the system's CAs hold then.
TlsOptions TlsOf(const std::string& endpoint);
// The same as flags of etcdctl, each behind `prefix`: --cacert=FILE, --cert=FILE, --key=FILE.
std::vector<std::string> TlsFlagsOf(const std::string& endpoint, const std::string& prefix = "--");

// Who this process is to servers that have auth turned on.
struct EndpointLogin {
  Credentials credentials = {};  // for the client library, which logs in by itself
  std::string token = {};        // for all other calls; empty: none
};
void SetLoginOf(const std::vector<std::string>& endpoints, const EndpointLogin& login);
EndpointLogin LoginOf(const std::string& endpoint);

// By hand in each call: an interceptor would take processor time from what is measured.
inline void ShowToken(const std::string& token, grpc::ClientContext& context) {
  if (!token.empty()) context.AddMetadata("token", token);
}

// With the files as they are now, else the last good ones.
std::shared_ptr<grpc::Channel> Dial(const std::string& endpoint,
                                    const grpc::ChannelArguments& arguments = {});

}  // namespace holdfast::bench
