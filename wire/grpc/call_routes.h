// Finds the method that a call names, for calls from the network and local ones (Wire W1).
// Threads: all.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "wire/grpc/call_counts.h"

namespace holdfast::server {

class RpcService;
struct RpcMethod;

// Both outlive the call.
struct CallRoute {
  const RpcMethod* method = nullptr;  // null: there is no such method
  CallCounts* counts = nullptr;
};

class CallRoutes {
 public:
  // Where the calls of a path are counted. With a null function or result, they are not counted.
  using CountsOf = std::function<CallCounts*(std::string_view path)>;

  // `other_methods` takes the calls that no service names, and may be null.
  CallRoutes(const std::vector<RpcService*>& services, const CountsOf& counts_of,
             const RpcMethod* other_methods = nullptr);

  const CallRoute& Find(std::string_view path) const;

 private:
  CallCounts unread_counts_;
  const CallRoute other_route_;
  absl::flat_hash_map<std::string, CallRoute> routes_;
};

}  // namespace holdfast::server
