// The etcd that a member and the agent speak like.
#pragma once

#include <string>
#include <string_view>

namespace holdfast::server {

// The level of the etcd API that is answered; clients decide by it which features to use.
inline constexpr std::string_view kEtcdApiVersion = "3.5.17";
inline constexpr std::string_view kEtcdClusterVersion = "3.5";

// The body of /version.
inline std::string VersionJson() {
  return R"({"etcdserver":")" + std::string(kEtcdApiVersion) + R"(","etcdcluster":")" +
         std::string(kEtcdClusterVersion) + R"(.0"})";
}

}  // namespace holdfast::server
