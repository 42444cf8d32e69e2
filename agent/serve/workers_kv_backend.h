// How a listener's Workers KV handler reaches the keys.
#pragma once

#include <memory>

#include "agent/config/config.h"
#include "agent/serve/parts.h"
#include "workers_kv/backend.h"

namespace holdfast::agent {

// `channel` leads to the listener's own services. `parts` outlives the result.
workers_kv::Backend WorkersKvBackend(const Parts& parts, const ListenerConfig& listener,
                                     std::shared_ptr<server::LocalChannel> channel);

}  // namespace holdfast::agent
