// grpc_server_*: how many calls of each method started, and how each ended.
//
// Every known method has its counters from the start. The calls add to them.
// Threads: all.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "server/metrics/metrics.h"
#include "wire/grpc/call_counts.h"

namespace holdfast::server {

class RpcMetrics {
 public:
  // Of every service that is linked into this program, by descriptor ("etcdserverpb.KV"); unknown
  // names are passed over.
  explicit RpcMetrics(const std::vector<std::string>& services);
  ~RpcMetrics();

  void Register(MetricsRegistry* registry) const;

  struct Method : CallCounts {
    std::string service, method, type;
  };
  // Null: not a method of those services. `path` as on the wire, "/etcdserverpb.KV/Put".
  Method* Find(std::string_view path) const;
  const std::vector<std::unique_ptr<Method>>& methods() const { return methods_; }
  // Calls that ended with OK.
  uint64_t Succeeded(std::string_view path) const;

 private:
  std::vector<std::unique_ptr<Method>> methods_;  // in the order of the descriptors
  absl::flat_hash_map<std::string, Method*> by_path_;
};

}  // namespace holdfast::server
