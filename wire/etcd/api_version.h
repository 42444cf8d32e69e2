// The etcd version that members and agents (holdfast-agent, the caching proxy) report to clients.
#pragma once

#include <string>
#include <string_view>

namespace holdfast::server {

// The version of the etcd API that is implemented. Clients use it to decide which features to use.
inline constexpr std::string_view kEtcdApiVersion = "3.5.24";
inline constexpr std::string_view kEtcdClusterVersion = "3.5";

// Returns the response body of /version.
inline std::string VersionJson() {
  return R"({"etcdserver":")" + std::string(kEtcdApiVersion) + R"(","etcdcluster":")" +
         std::string(kEtcdClusterVersion) + R"(.0"})";
}

}  // namespace holdfast::server
