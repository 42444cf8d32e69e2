#include "wire/grpc/call_routes.h"

#include "base/strings.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

CallRoutes::CallRoutes(const std::vector<RpcService*>& services, const CountsOf& counts_of,
                       const RpcMethod* other_methods)
    : other_route_{other_methods, &unread_counts_} {
  for (const RpcService* service : services) {
    for (const RpcMethod& method : service->methods()) {
      CallCounts* const counts = counts_of ? counts_of(method.path) : nullptr;
      routes_[method.path] = {&method, counts != nullptr ? counts : &unread_counts_};
    }
  }
}

const CallRoute& CallRoutes::Find(std::string_view path) const {
  const auto it = routes_.find(base::ToAbsl(path));
  return it != routes_.end() ? it->second : other_route_;
}

}  // namespace holdfast::server
