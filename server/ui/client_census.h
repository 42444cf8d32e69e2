// The clients of a whole cluster, in few lines. Each member writes down what its own clients have
// said, briefly enough for one answer to another member; whoever was asked for the overview joins
// these, and makes groups of the mirrors that say the same.
//
// Texts are passed on whole: they are as short, and as valid, as their source has made them.
// Pure. Threads: any.
#pragma once

#include <cstddef>
#include <functional>
#include <string_view>

#include "absl/time/time.h"
#include "absl/types/span.h"
#include "holdfast/client.pb.h"
#include "holdfast/overview.pb.h"
#include "holdfast/raft.pb.h"

namespace holdfast::server {

// Encoded. A client takes some 25 bytes, and 5 for each further mirror, beside what it is the first
// to say.
inline constexpr size_t kCensusBytesMax = size_t{1000} << 10;
inline constexpr int kClientGroupsMax = 500;
inline constexpr int kGroupPeersMax = 5;

using ClientVisitor = std::function<void(const v1::ReportRequest& report, std::string_view peer,
                                         absl::Duration heard_ago)>;
// Shows each client of this member, the last heard first.
using ClientSource = std::function<void(const ClientVisitor&)>;

// What does not fit is left out, those that refuse something last.
raft::v1::ClientCensus TakeCensus(const ClientSource& source, size_t bytes_max = kCensusBytesMax);

// Fills `clients` and `clients_cut`. Of a client that several members have heard, only the newest
// word counts.
void GroupClients(absl::Span<const raft::v1::ClientCensus> censuses,
                  v1::OverviewResponse* overview);

}  // namespace holdfast::server
