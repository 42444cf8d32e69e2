// Chooses the endpoint that a command tries first, so that it neither waits for an unreachable
// member nor talks to a distant one while a near one is up.
#pragma once

#include <cstddef>
#include <memory>
#include <vector>

#include <grpcpp/channel.h>

namespace holdfast::ctl {

// Connects all channels, and blocks for at most a quarter of a second. Returns the index of the
// first one in the given order, unless another connects much sooner. Returns 0 if none connects in
// time.
size_t FirstToConnect(const std::vector<std::shared_ptr<grpc::Channel>>& channels);

}  // namespace holdfast::ctl
