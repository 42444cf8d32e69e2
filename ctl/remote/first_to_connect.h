// Chooses the endpoint that a command tries first, so that it neither waits for an unreachable
// member nor talks to a distant one while a near one is up.
#pragma once

#include <cstddef>
#include <memory>
#include <vector>

#include <grpcpp/channel.h>

namespace holdfast::ctl {

// Connects the channels, blocks for at most a quarter of a second, and returns the index of the one
// to use. Earlier channels are preferred: one wins if it connects within twice the time of the
// quickest, plus 25 ms. Returns 0 if none connects in time, or at once if there are fewer than two.
size_t FirstToConnect(const std::vector<std::shared_ptr<grpc::Channel>>& channels);

}  // namespace holdfast::ctl
