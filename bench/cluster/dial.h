// Connections to an endpoint: "host:port" in plain text, "https://host:port" with TLS.
//
// Whoever brings an endpoint into the process (the command line, a LocalCluster) says once which
// files go with it, so that loads and suites hand on nothing but its name. Threads: all.
#pragma once

#include <grpcpp/channel.h>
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

// With the files as they are now, else the last good ones.
std::shared_ptr<grpc::Channel> Dial(const std::string& endpoint,
                                    const grpc::ChannelArguments& arguments = {});

}  // namespace holdfast::bench
