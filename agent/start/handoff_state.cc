#include "agent/start/handoff_state.h"

#include <string>
#include <string_view>

namespace holdfast::agent {
namespace {

// A change that protobuf fields cannot express needs a new version number.
constexpr std::string_view kEstateFormat = "agent-estate 1";

}  // namespace

absl::Status WriteEstate(const v1::AgentEstate& estate, const base::FrameWriter::Sink& sink) {
  base::FrameWriter frames(sink);
  absl::Status status = frames.Write(kEstateFormat);
  const std::string bytes = estate.SerializeAsString();
  for (size_t at = 0; status.ok() && at < bytes.size(); at += base::kFrameBytesMax) {
    status = frames.Write(std::string_view(bytes).substr(at, base::kFrameBytesMax));
  }
  return status.ok() ? frames.Write("") : status;
}

absl::StatusOr<v1::AgentEstate> ReadEstate(base::FrameReader* frames) {
  std::string bytes;
  for (bool first = true;; first = false) {
    std::string frame;
    const absl::StatusOr<bool> more = frames->Next(&frame);
    if (!more.ok()) return more.status();
    if (!*more) return absl::DataLossError("it is truncated");
    if (first && frame != kEstateFormat) return absl::DataLossError("it has an unknown format");
    if (frame.empty()) break;
    if (!first) bytes += frame;
  }
  v1::AgentEstate estate;
  if (!estate.ParseFromString(bytes)) return absl::DataLossError("it cannot be parsed");
  return estate;
}

}  // namespace holdfast::agent
