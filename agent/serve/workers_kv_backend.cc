#include "agent/serve/workers_kv_backend.h"

#include <optional>
#include <string>
#include <utility>

#include "agent/serve/reads.h"
#include "agent/store/member_call.h"
#include "wire/grpc/grpc_status.h"

namespace holdfast::agent {
namespace {

workers_kv::BackendReply ToBackendReply(Reply reply) {
  return {server::FromGrpc(reply.status), reply.body, std::move(reply.trailers)};
}

}  // namespace

workers_kv::Backend WorkersKvBackend(const AgentContext& agent, const ListenerConfig& listener,
                                     std::shared_ptr<server::LocalChannel> channel) {
  return
      [&agent, open = !listener.by_token, inner = workers_kv::ChannelBackend(std::move(channel))](
          workers_kv::BackendCall call, std::function<void(workers_kv::BackendReply)> done) {
        // Read the mirror directly if possible, because an in-process call would take most of the
        // time of a get.
        if (open && call.method == workers_kv::kRangeMethod) {
          std::optional<Reply> reply = TryGetFromMirror(agent, call.request);
          if (reply.has_value()) return done(ToBackendReply(*std::move(reply)));
        }
        if (call.method != workers_kv::kTimeMethod) {
          call.options.metadata.emplace_back(kWorkersKvKey, "true");
          return inner(std::move(call), std::move(done));
        }
        // The agent asks for the cluster's time with its own identity, because a reader may have no
        // credentials.
        MemberCall::Start(&agent.members,
                          {.path = std::string(call.method),
                           .identity = Identity::kAgent,
                           .deadline = agent.runtime.Now() + call.options.timeout},
                          call.request, [done = std::move(done)](const Reply& reply) {
                            done(ToBackendReply(reply));
                          });
      };
}

}  // namespace holdfast::agent
