// Summarizes the mirror clients of a whole cluster for the overview in the web UI. A mirror is a
// client's local copy of the keys under a prefix. Each member encodes the latest reports of its own
// clients as a census that fits into one response to another member. The member that serves the
// overview merges the censuses, and groups the mirrors that report the same state.
//
// Strings are copied unchanged, so their source must limit their length and validate them. These
// functions keep no state, and are thread-safe.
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

// The limit on an encoded census. A client takes about 25 bytes, plus 5 for each further mirror,
// plus any state that no earlier client has reported.
inline constexpr size_t kCensusBytesMax = size_t{1000} << 10;
// The most groups in an overview, and the most client addresses that one group lists.
inline constexpr int kClientGroupsMax = 500;
inline constexpr int kGroupPeersMax = 5;

// Receives a client's latest report, its network address (`peer`), and the time since that report.
using ClientVisitor = std::function<void(const v1::ReportRequest& report, std::string_view peer,
                                         absl::Duration report_age)>;
// Calls the visitor for each client of this member, starting with the most recent report.
using ClientSource = std::function<void(const ClientVisitor&)>;

// Unlike Abseil's hash, this gives the same result in every process.
uint64_t Fnv1a(std::string_view text);

// Encodes the clients of `source`, and omits those that do not fit. Clients that have rejected an
// update are the last to be omitted. It calls `source` twice.
raft::v1::ClientCensus TakeCensus(const ClientSource& source, size_t bytes_max = kCensusBytesMax);

// Fills `clients` and `clients_cut` in `overview`. If a client has reported to several members,
// only its newest report is used. `clients_cut` is set if any client or group was omitted.
void GroupClients(absl::Span<const raft::v1::ClientCensus> censuses,
                  v1::OverviewResponse* overview);

}  // namespace holdfast::server
