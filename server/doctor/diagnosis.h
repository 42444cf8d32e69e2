// Finds the problems that `holdfastctl doctor` and the web UI show (docs/run/doctor.md). Each
// member examines itself and its clients in a checkup. The member that was asked merges the
// checkups, which needs no quorum.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/time/time.h"
#include "holdfast/overview.pb.h"
#include "server/doctor/platform.h"
#include "server/metrics/metrics.h"
#include "server/request/client_table.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

// The most problems of one kind, and the most lines of the outlook, that are listed.
inline constexpr int kProblemsOfOneKindMax = 50;
inline constexpr int kOutlookLinesMax = 500;
// Two weeks cover a holiday.
inline constexpr absl::Duration kCertificateWarning = absl::Hours(14 * 24);

// `advice` begins with the safe action. `command` may be empty, and must lose no data or access.
struct Finding {
  std::string_view kind, subject, text, advice, command;
  v1::Diagnosis::Problem::Cause cause = v1::Diagnosis::Problem::NONE;
  // As in Diagnosis.Problem. Without it, only root sees a problem that is part of a checkup.
  std::optional<std::string_view> prefix = std::nullopt;
};
using Problems = google::protobuf::RepeatedPtrField<v1::Diagnosis::Problem>;
void AddProblem(const Finding& finding, Problems* problems);
// For a problem of the member in `subject`, whose `text` is to follow "member NAME ". Members with
// the same kind of problem and the same advice share a line.
void AddMemberProblem(const Finding& finding, Problems* problems);
// Rounds down, as in "45s", "3h59m" or "12 days".
std::string RoughDuration(absl::Duration duration);
std::string ExpiryText(absl::Duration left);

// How a member is run.
struct MemberSetup {
  Platform platform = kSystemd;
  bool has_joined = false;  // As in Checkup.
  // Whether its settings have force-new-cluster. It may block.
  std::function<bool()> forces_new_cluster = [] { return false; };
  std::function<bool()> omits_check_ins = [] { return false; };  // As in Checkup.
};

// It takes the member's state from its metrics, so that the alerts see the same. It blocks.
v1::Checkup TakeCheckup(const MemberContext& member, const MetricsRegistry& metrics,
                        ClientTable& clients, const MemberSetup& setup = {});
// The part of it that lists the clients with mirrors.
void AddClientsToCheckup(ClientTable& clients, absl::Duration now, v1::Checkup* checkup);

struct DiagnosisOptions {
  // The id of the joining member for each member that is being replaced.
  std::map<uint64_t, uint64_t> successors = {};
  Platform platform = kSystemd;
  // Returns sentences about the cause of a problem, without the last period. It may be null.
  std::function<std::string(const v1::Diagnosis::Problem&)> find_cause = nullptr;
  // The checkups have only what one user may see (server/request/visibility.h).
  bool is_limited = false;
};

// The rest is pure, apart from `find_cause`.
v1::Diagnosis Diagnose(const v1::OverviewResponse& overview,
                       const std::vector<v1::Checkup>& checkups,
                       const DiagnosisOptions& options = {});
// `outage` is for how long the cluster has been without a quorum. The endpoints of clients are
// compared with the members of `overview`.
void DiagnoseClients(const std::vector<v1::Checkup>& checkups, absl::Duration outage,
                     v1::Diagnosis* diagnosis, const v1::OverviewResponse& overview = {});

}  // namespace holdfast::server
