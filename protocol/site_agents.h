// What members, site agents and their clients have to agree on (docs/internals/site-agents.md).
#pragma once

#include <cstddef>
#include <cstdint>

#include "absl/time/time.h"

namespace holdfast::protocol {

// A user who may read this key may act as a site agent. The key itself need not exist.
inline constexpr char kReadersKey[] = "holdfast/readers";
// The request metadata that has an encoded v1::SiteCaller.
inline constexpr char kSiteCallerKey[] = "holdfast-caller-bin";
inline constexpr uint16_t kSiteAgentPort = 2382;
// A member refuses to list the readers if their table would be larger.
inline constexpr size_t kReaderTableBytesMax = size_t{32} << 20;
// A client looks for a member once the data of its site agent is older than this.
inline constexpr absl::Duration kSiteDataAgeMax = absl::Seconds(5);

}  // namespace holdfast::protocol
