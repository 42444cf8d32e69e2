// Connects a listener's handler for Cloudflare's Workers KV HTTP protocols to the agent's etcd API,
// through which it reads and writes keys.
#pragma once

#include <memory>

#include "agent/config/config.h"
#include "agent/serve/agent_context.h"
#include "workers_kv/backend.h"

namespace holdfast::agent {

// `channel` makes in-process calls to the listener's own services. `agent` must outlive the result.
// Unless `listener` checks the tokens of readers, a get may skip the channel and read the agent's
// local replica directly.
workers_kv::Backend WorkersKvBackend(const AgentContext& agent, const ListenerConfig& listener,
                                     std::shared_ptr<server::LocalChannel> channel);

}  // namespace holdfast::agent
