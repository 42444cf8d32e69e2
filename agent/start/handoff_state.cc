#include "agent/start/handoff_state.h"

#include <string>
#include <string_view>

namespace holdfast::agent {
namespace {

// A change that protobuf fields cannot express needs a new version number.
constexpr std::string_view kHandoffFormat = "agent-estate 1";

}  // namespace

absl::Status WriteHandoffState(const v1::AgentEstate& state, const base::FrameWriter::Sink& sink) {
  base::FrameWriter frames(sink);
  absl::Status status = frames.Write(kHandoffFormat);
  const std::string bytes = state.SerializeAsString();
  for (size_t at = 0; status.ok() && at < bytes.size(); at += base::kFrameBytesMax) {
    status = frames.Write(std::string_view(bytes).substr(at, base::kFrameBytesMax));
  }
  return status.ok() ? frames.Write("") : status;
}

absl::StatusOr<v1::AgentEstate> ReadHandoffState(base::FrameReader* frames) {
  std::string bytes;
  for (bool first = true;; first = false) {
    std::string frame;
    const absl::StatusOr<bool> more = frames->Next(&frame);
    if (!more.ok()) return more.status();
    if (!*more) return absl::DataLossError("it is truncated");
    if (first && frame != kHandoffFormat) return absl::DataLossError("it has an unknown format");
    if (frame.empty()) break;
    if (!first) bytes += frame;
  }
  v1::AgentEstate state;
  if (!state.ParseFromString(bytes)) return absl::DataLossError("it cannot be parsed");
  return state;
}

}  // namespace holdfast::agent
