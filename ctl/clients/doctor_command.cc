#include "ctl/clients/doctor_command.h"

#include <algorithm>
#include <future>
#include <thread>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "base/strings.h"
#include "base/user_text.h"
#include "ctl/remote/admin.h"
#include "ctl/remote/remote.h"
#include "holdfast/overview.grpc.pb.h"

namespace holdfast::ctl {
namespace {

constexpr ExitCode kHasProblems = kNotFound;
// A mirror learns within a second that its first report is wanted.
constexpr int kWaitsForReports = 6;
constexpr std::chrono::milliseconds kWaitForReports{500};

using Diagnosed = absl::StatusOr<v1::OverviewResponse>;

absl::Status NoDiagnosisError() {
  return absl::PermissionDeniedError("doctor needs a user, and at a member of 1.0.0 the role root");
}

Diagnosed DiagnoseAt(const std::string& text, const Common& common) {
  const auto endpoint = EndpointOf(text, common.tls);
  if (!endpoint.ok()) return endpoint.status();
  v1::OverviewRequest request;
  request.set_diagnose(true);
  request.set_allow_limited(true);
  for (int waits = 0;; ++waits) {
    v1::OverviewResponse overview;
    const absl::Status status =
        AskEndpoint(common, *endpoint, common.timeout, [&](const auto& channel, auto* context) {
          return v1::Overview::NewStub(channel)->Get(context, request, &overview);
        });
    if (absl::IsUnimplemented(status) && !base::Message(status).starts_with("holdfast: "))
      return absl::UnimplementedError("it is etcd, and doctor needs a member of Holdfast");
    if (!status.ok()) return status;
    if (overview.clients_denied()) return NoDiagnosisError();
    if (overview.diagnosis().unreported() == 0 || waits == kWaitsForReports) return overview;
    std::this_thread::sleep_for(kWaitForReports);
  }
}

// In a partition, the member that reaches the most others knows the most.
int64_t MembersReached(const Diagnosed& overview) {
  return overview.ok() ? std::ranges::count_if(overview->members(), &v1::MemberOverview::has_state)
                       : -1;
}

void AddOwnProblem(const v1::Diagnosis::Problem& problem, v1::Diagnosis& diagnosis) {
  *diagnosis.add_problems() = problem;
  *diagnosis.add_summary() = problem;
}

// Adds what only the caller can see: an endpoint that is of no use to it, although the members
// have not reported that one as down or paused. A member that only withholds its diagnosis works.
void CheckEndpoint(const std::string& endpoint, const Diagnosed& response,
                   v1::OverviewResponse& best) {
  if (response.ok()
          ? response->header().cluster_id() == best.header().cluster_id()
          : absl::IsUnimplemented(response.status()) || IsPausedMember(response.status()) ||
                response.status() == NoDiagnosisError() ||
                MembersReached(best) < best.members_size())
    return;
  v1::Diagnosis::Problem problem;
  problem.set_kind("endpoint");
  problem.set_subject(base::EscapeForMessage(endpoint));
  problem.set_text(fmt::format("{} cannot be used from here ({})", problem.subject(),
                               response.ok()
                                   ? "it belongs to another cluster"
                                   : base::EscapeForMessage(base::Message(response.status()))));
  problem.set_advice("Check its port and certificate, or correct your endpoints from this list");
  problem.set_command("holdfastctl member list");
  AddOwnProblem(problem, *best.mutable_diagnosis());
}

// A member that turns its clients away says why, and nothing more.
void CheckPause(const std::string& endpoint, const Diagnosed& response, v1::Diagnosis& diagnosis) {
  if (!IsPausedMember(response.status())) return;
  v1::Diagnosis::Problem problem;
  problem.set_kind("low-space");
  problem.set_subject(base::EscapeForMessage(endpoint));
  problem.set_text(
      fmt::format("the member at {} has paused for lack of disk space, and serves no "
                  "clients until it has caught up",
                  problem.subject()));
  problem.set_advice("Grow its disk, or remove other files from it");
  AddOwnProblem(problem, diagnosis);
}

v1::Diagnosis DiagnosisWithoutMembers() {
  v1::Diagnosis diagnosis;
  v1::Diagnosis::Problem& problem = *diagnosis.add_problems();
  problem.set_kind("unreachable");
  problem.set_text("no member responds");
  problem.set_advice(
      "Check your endpoints and the network, and start the members that have stopped");
  diagnosis.add_gaps("all members and clients");
  return diagnosis;
}

std::string DiagnosisJson(const v1::Diagnosis& diagnosis, bool is_limited = false) {
  using nlohmann::json;
  json all = {{"problems", json::array()},
              {"outlook", json::array()},
              {"new_machines", json::array()},
              {"gaps", json::array()}};
  for (const auto& one : diagnosis.problems()) {
    all["problems"].push_back({{"kind", one.kind()},
                               {"subject", one.subject()},
                               {"text", one.text()},
                               {"advice", one.advice()},
                               {"command", one.command()}});
  }
  for (const auto& one : diagnosis.outlook()) {
    all["outlook"].push_back({{"service", one.service()},
                              {"prefix", one.prefix()},
                              {"count", one.count()},
                              {"survives", one.survives()},
                              {"ended_by", one.ended_by()},
                              {"text", one.text()}});
    if (one.survives() == "limited") all["outlook"].back()["seconds"] = one.seconds();
  }
  for (const auto& one : diagnosis.new_machines()) {
    all["new_machines"].push_back(
        {{"service", one.service()}, {"starts", one.starts()}, {"text", one.text()}});
  }
  for (const std::string& gap : diagnosis.gaps()) all["gaps"].push_back(gap);
  if (is_limited) all["limited"] = true;
  return all.dump(-1, ' ', false, json::error_handler_t::replace) + "\n";
}

std::string DiagnosisText(const v1::Diagnosis& diagnosis, bool is_limited) {
  std::string text = is_limited ? "This report is limited to what your permissions cover.\n" : "";
  if (diagnosis.problems().empty())
    text += is_limited ? "That part has no problems.\n" : "No problems found.\n";
  for (const auto& one : diagnosis.summary()) {
    text += fmt::format("{}: {}. {}{}\n", one.kind(), one.text(), one.advice(),
                        one.command().empty() ? "." : ": " + one.command());
  }
  text += "\nIf all members failed now:\n";
  for (const auto& one : diagnosis.outlook()) text += fmt::format("  {}.\n", one.text());
  for (const auto& one : diagnosis.new_machines()) text += fmt::format("  {}.\n", one.text());
  text += "  Writes, and clients without a mirror, would fail at once.\n";
  for (const std::string& gap : diagnosis.gaps()) text += fmt::format("Not examined: {}.\n", gap);
  return text;
}

ExitCode PrintDiagnosis(v1::Diagnosis diagnosis, bool is_limited, const Common& common, Io io) {
  constexpr std::string_view kProgram = "holdfastctl";
  for (auto& one : *(common.json ? diagnosis.mutable_problems() : diagnosis.mutable_summary())) {
    if (one.command().starts_with(kProgram))
      one.mutable_command()->replace(0, kProgram.size(), common.program);
  }
  io.out << (common.json ? DiagnosisJson : DiagnosisText)(diagnosis, is_limited);
  return diagnosis.problems().empty() ? kOk : kHasProblems;
}

}  // namespace

ExitCode RunDoctor(const Common& common, Io io) {
  const size_t count = common.endpoints.size();
  if (count == 0) return Complain(absl::InvalidArgumentError("--endpoints is empty"), io.err);
  std::vector<std::future<Diagnosed>> asked(count);
  std::vector<Diagnosed> responses(count);
  for (size_t i = 0; i < count; ++i)
    asked[i] = std::async(std::launch::async, DiagnoseAt, common.endpoints[i], common);
  for (size_t i = 0; i < count; ++i) responses[i] = asked[i].get();
  Diagnosed best = *std::ranges::max_element(responses, {}, MembersReached);
  if (v1::Diagnosis pauses; !best.ok()) {
    for (size_t i = 0; i < count; ++i) CheckPause(common.endpoints[i], responses[i], pauses);
    pauses.add_gaps("the other members and all clients, because no other endpoint has responded");
    if (!pauses.problems().empty()) return PrintDiagnosis(pauses, /*is_limited=*/false, common, io);
  }
  ExitCode failure = kUnavailable;
  for (size_t i = 0; i < count; ++i) {
    if (best.ok()) {
      CheckEndpoint(common.endpoints[i], responses[i], *best);
    } else if (const ExitCode code =
                   Complain(About(common.endpoints[i], responses[i].status()), io.err);
               code == kRefused || code == kUsage) {
      failure = code;
    }
  }
  if (!best.ok()) {
    if (failure != kUnavailable) return failure;
    io.err << "holdfastctl: no member responds: check your endpoints, start the members that have "
              "stopped, and see docs/run/recover.md\n";
    if (common.json) io.out << DiagnosisJson(DiagnosisWithoutMembers());
    return failure;
  }
  return PrintDiagnosis(best->diagnosis(), best->limited(), common, io);
}

}  // namespace holdfast::ctl
