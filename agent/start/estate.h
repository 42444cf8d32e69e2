// An AgentEstate as checked frames (docs/internals/agent.md): the same on a socket and in a file.
#pragma once

#include "absl/status/statusor.h"
#include "base/frames.h"
#include "holdfast/agent.pb.h"

namespace holdfast::agent {

absl::Status WriteEstate(const v1::AgentEstate& estate, const base::FrameWriter::Sink& sink);
// Reads no further than its end. DataLoss: cut, damaged, or of another format.
absl::StatusOr<v1::AgentEstate> ReadEstate(base::FrameReader* frames);

}  // namespace holdfast::agent
