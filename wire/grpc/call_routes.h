// Maps the path of a gRPC call to its method and its metrics, for calls from the network and from
// inside the process (W1 in docs/internals/wire.md). It is thread-safe.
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

// Both pointers outlive the call.
struct CallRoute {
  const RpcMethod* method = nullptr;  // Null if there is no such method.
  CallCounts* counts = nullptr;       // Never null in a route from CallRoutes::Find.
};

class CallRoutes {
 public:
  // Returns the counters for the calls of a path. If the function or its result is null, the calls
  // are not counted.
  using CountsOf = std::function<CallCounts*(std::string_view path)>;

  // `other_methods` handles calls to methods that no service has. It may be null. It and the
  // services must outlive this object. `counts_of` is called only here, once for each method.
  // The counters that it returns must outlive this object too.
  CallRoutes(const std::vector<RpcService*>& services, const CountsOf& counts_of,
             const RpcMethod* other_methods = nullptr);

  // `path` is /package.Service/Method. For an unknown path, the method of the route is
  // `other_methods`, and its calls are not counted.
  const CallRoute& Find(std::string_view path) const;

 private:
  CallCounts unread_counts_;
  const CallRoute other_route_;
  absl::flat_hash_map<std::string, CallRoute> routes_;
};

}  // namespace holdfast::server
