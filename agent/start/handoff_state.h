// Reads and writes the handoff state (the AgentEstate message), which one agent process passes to
// the next: its recent watch events and its cached token permissions. The encoding is a sequence of
// checksummed frames, and is the same on a socket and in a file (docs/internals/agent.md).
#pragma once

#include "absl/status/statusor.h"
#include "base/frames.h"
#include "holdfast/agent.pb.h"

namespace holdfast::agent {

// Passes the encoded `state` to `sink` in pieces, and returns the first error of `sink`.
absl::Status WriteHandoffState(const v1::AgentEstate& state, const base::FrameWriter::Sink& sink);
// Reads one handoff state from `frames`, which wraps the socket or file (base/frames.h), and reads
// nothing after its end. Returns DataLoss if it is truncated, corrupt, or in another format.
absl::StatusOr<v1::AgentEstate> ReadHandoffState(base::FrameReader* frames);

}  // namespace holdfast::agent
