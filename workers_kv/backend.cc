#include "workers_kv/backend.h"

#include <utility>

#include "wire/etcd/etcd_errors.h"
#include "wire/grpc/grpc_status.h"

namespace holdfast::workers_kv {

std::string_view BackendReply::Trailer(std::string_view name) const {
  for (const auto& [key, value] : trailers) {
    if (key == name) return value;
  }
  return {};
}

Backend ChannelBackend(std::shared_ptr<server::LocalChannel> channel) {
  return [channel = std::move(channel)](BackendCall call,
                                        const std::function<void(BackendReply)>& done) {
    const auto on_end = [done](server::LocalReply reply) {
      done({server::FromGrpc(reply.status), reply.response, std::move(reply.trailers)});
    };
    if (channel->Call(call.method, std::move(call.options), call.request, on_end) == nullptr) {
      done({.status = server::ErrStopped()});
    }
  };
}

}  // namespace holdfast::workers_kv
