// Finds the problems that `holdfastctl doctor` and the web UI show (docs/run/doctor.md). Each
// member examines itself and its clients in a checkup. The member that was asked merges the
// checkups, which needs no quorum.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "absl/time/time.h"
#include "holdfast/overview.pb.h"
#include "server/metrics/metrics.h"
#include "server/request/client_table.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

// The most problems of one kind, and the most lines of the outlook, that are listed.
inline constexpr int kProblemsOfOneKindMax = 50;
inline constexpr int kOutlookLinesMax = 500;
// Two weeks cover a holiday.
inline constexpr absl::Duration kCertificateWarning = absl::Hours(14 * 24);

struct Finding {
  std::string_view kind, subject, text, advice, command;
};
using Problems = google::protobuf::RepeatedPtrField<v1::Diagnosis::Problem>;
void AddProblem(const Finding& finding, Problems* problems);
// Rounds down, as in "45s", "3h59m" or "12 days".
std::string RoughDuration(absl::Duration duration);
std::string ExpiryText(absl::Duration left);

// It takes the member's state from its metrics, so that the alerts see the same. It blocks.
v1::Checkup TakeCheckup(const MemberContext& member, const MetricsRegistry& metrics,
                        ClientTable& clients);
// The part of it that lists the clients with mirrors.
void AddClientsToCheckup(ClientTable& clients, absl::Duration now, v1::Checkup* checkup);

// These two are pure. `outage` is for how long the cluster has been without a quorum.
// `successors` has the id of the joining member for each member that is being replaced.
v1::Diagnosis Diagnose(const v1::OverviewResponse& overview,
                       const std::vector<v1::Checkup>& checkups,
                       const std::map<uint64_t, uint64_t>& successors = {});
void DiagnoseClients(const std::vector<v1::Checkup>& checkups, absl::Duration outage,
                     v1::Diagnosis* diagnosis);

}  // namespace holdfast::server
