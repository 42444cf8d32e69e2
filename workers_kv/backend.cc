#include "workers_kv/backend.h"

#include <grpcpp/channel.h>
#include <grpcpp/client_context.h>
#include <grpcpp/generic/generic_stub.h>

#include "wire/etcd/etcd_errors.h"
#include "wire/grpc/deadline.h"
#include "wire/grpc/grpc_status.h"

namespace holdfast::workers_kv {
namespace {

struct ChannelCall {
  server::InnerChannel::Ticket ticket;
  grpc::ClientContext context;
  grpc::ByteBuffer request;
  BackendReply reply;
};

}  // namespace

std::string_view BackendReply::Trailer(std::string_view name) const {
  for (const auto& [key, value] : trailers) {
    if (key == name) return value;
  }
  return {};
}

Backend ChannelBackend(std::shared_ptr<server::InnerChannel> channel) {
  return
      [channel = std::move(channel)](BackendCall wanted, std::function<void(BackendReply)> done) {
        const auto call = std::make_shared<ChannelCall>();
        call->request.Swap(&wanted.request);
        for (const auto& [key, value] : wanted.metadata) call->context.AddMetadata(key, value);
        call->context.set_deadline(server::GrpcDeadline(wanted.timeout));
        const server::InnerChannel::Entry entry = channel->Enter();
        if (!entry) return done({.status = server::ErrStopped()});
        call->ticket = entry.ticket();
        auto finish = [call, done = std::move(done)](const grpc::Status& status) {
          call->reply.status = server::FromGrpc(status);
          for (const auto& [key, value] : call->context.GetServerTrailingMetadata()) {
            call->reply.trailers.emplace_back(std::string(key.data(), key.size()),
                                              std::string(value.data(), value.size()));
          }
          done(std::move(call->reply));
        };
        grpc::GenericStub(entry.channel())
            .UnaryCall(&call->context, std::string(wanted.method), {}, &call->request,
                       &call->reply.response, std::move(finish));
      };
}

}  // namespace holdfast::workers_kv
