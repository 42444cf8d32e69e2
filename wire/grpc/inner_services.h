// Serves RpcServices on a server of gRPC's, through its public generic API. The JSON gateway,
// Election and Lock reach the other services this way, over an in-process channel (Wire W1).
#pragma once

#include <grpcpp/generic/async_generic_service.h>
#include <grpcpp/server_builder.h>

#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "wire/grpc/call_counts.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

// It outlives the server, and so do the services.
class InnerServices final : private grpc::CallbackGenericService {
 public:
  // Returns the counts of the method with that path, or null.
  using CountsOf = std::function<CallCounts*(std::string_view path)>;

  // For one server at a time.
  void Register(grpc::ServerBuilder* builder, const std::vector<RpcService*>& services,
                const CountsOf& counts_of = nullptr);

 private:
  struct Route {
    const RpcMethod* method = nullptr;
    CallCounts* counts = nullptr;
  };

  grpc::ServerGenericBidiReactor* CreateReactor(
      grpc::GenericCallbackServerContext* context) override;

  std::map<std::string, Route> routes_;
  CallCounts unread_counts_;
};

}  // namespace holdfast::server
