#include "ctl/maintenance/maintenance_commands.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "base/strings.h"
#include "ctl/common/json_fields.h"
#include "ctl/common/progress.h"
#include "ctl/remote/admin.h"
#include "ctl/remote/remote.h"
#include "etcd/rpc.grpc.pb.h"
#include "protocol/etcd_texts.h"

namespace holdfast::ctl {
namespace {

using etcdserverpb::AlarmMember;
using etcdserverpb::AlarmRequest;
using etcdserverpb::AlarmResponse;

// Prints an error from SendOnce, where Aborted means an unknown outcome, and returns the exit code.
ExitCode ReportMaintenanceError(const absl::Status& status, Io io) {
  if (!absl::IsAborted(status)) return Complain(status, io.err);
  io.err << "holdfastctl: " << base::Message(status)
         << ": the outcome is unknown, and the command may safely be repeated\n";
  return kMaybeCommitted;
}

void PrintAlarms(const Common& common, const std::vector<AlarmMember>& alarms, bool cleared,
                 Io io) {
  nlohmann::json list = nlohmann::json::array();
  for (const AlarmMember& alarm : alarms) {
    const std::string& name = etcdserverpb::AlarmType_Name(alarm.alarm());
    nlohmann::json item = {{"alarm", name}};
    SetId(item, "member_id", alarm.memberid());
    list.push_back(item);
    if (!common.json)
      io.out << fmt::format("{}{} of member {:x}\n", cleared ? "cleared " : "", name,
                            alarm.memberid());
  }
  if (common.json) io.out << list.dump() << "\n";
}

ExitCode RunAlarms(const Common& common, bool disarm, Io io) {
  const auto remote =
      Remote::Open(common.endpoints, common.timeout, common.tls, common.credentials);
  if (!remote.ok()) return Complain(remote.status(), io.err);
  constexpr auto kAlarmCall = &etcdserverpb::Maintenance::Stub::Alarm;
  AlarmResponse listed;
  absl::Status status = (*remote)->Call(kAlarmCall, AlarmRequest(), &listed);
  if (!status.ok()) return Complain(status, io.err);
  std::vector<AlarmMember> shown;
  for (const AlarmMember& alarm : listed.alarms()) {
    AlarmRequest request;
    request.set_action(AlarmRequest::DEACTIVATE);
    request.set_memberid(alarm.memberid());
    request.set_alarm(alarm.alarm());
    AlarmResponse cleared;
    if (disarm) status = (*remote)->Call(kAlarmCall, request, &cleared);
    if (!status.ok()) break;
    shown.push_back(alarm);
  }
  PrintAlarms(common, shown, disarm, io);
  if (status.ok()) return kOk;
  return ReportMaintenanceError(
      absl::IsUnavailable(status) ? absl::AbortedError(status.message()) : status, io);
}

// The member is asked, because a pause that begins during a call just closes the connection.
bool HasPaused(Common common, const std::string& endpoint) {
  common.endpoints = {endpoint};
  return IsPausedMember(AskStatus(common).front().status.status());
}

}  // namespace

ExitCode ListAlarms(const Common& common, Io io) { return RunAlarms(common, /*disarm=*/false, io); }

ExitCode DisarmAlarms(const Common& common, Io io) {
  return RunAlarms(common, /*disarm=*/true, io);
}

ExitCode CompactHistory(const Common& common, const MaintenanceArgs& args, Io io) {
  if (args.all == (args.revision != 0)) {
    return Complain(absl::InvalidArgumentError("compact needs either a REVISION or --all"), io.err);
  }
  etcdserverpb::CompactionRequest request;
  request.set_revision(args.revision);
  request.set_physical(true);
  if (args.all) {
    const auto remote =
        Remote::Open(common.endpoints, common.timeout, common.tls, common.credentials);
    const absl::StatusOr<StoreState> now = remote.ok() ? (*remote)->State() : remote.status();
    if (!now.ok()) return Complain(now.status(), io.err);
    request.set_revision(now->revision);
  }
  const auto compact = [&](const auto& channel, grpc::ClientContext* context) {
    const ProgressLine progress("compacting");
    etcdserverpb::CompactionResponse response;
    return etcdserverpb::KV::NewStub(channel)->Compact(context, request, &response);
  };
  const absl::Status status = SendOnce(common, common.endpoints, compact, args.call_timeout);
  // The history is already compacted that far, perhaps by a member that was short of space.
  const bool done_before = base::Message(status).ends_with(protocol::etcd::kCompacted);
  if (!status.ok() && !done_before) return ReportMaintenanceError(status, io);
  io.out << (common.json ? nlohmann::json({{"revision", request.revision()}}).dump()
                         : fmt::format("compacted revision {}", request.revision()))
         << "\n";
  return kOk;
}

ExitCode DefragmentMembers(const Common& common, const MaintenanceArgs& args, Io io) {
  const auto defragment = [](const auto& channel, grpc::ClientContext* context) {
    const ProgressLine progress("defragmenting");
    etcdserverpb::DefragmentResponse response;
    return etcdserverpb::Maintenance::NewStub(channel)->Defragment(context, {}, &response);
  };
  ExitCode worst = kOk;
  nlohmann::json list = nlohmann::json::array();
  for (const std::string& endpoint : common.endpoints) {
    const absl::Status status = SendOnce(common, {endpoint}, defragment, args.call_timeout);
    list.push_back({{"endpoint", endpoint}, {"done", status.ok()}});
    if ((absl::IsUnavailable(status) || absl::IsAborted(status)) && HasPaused(common, endpoint)) {
      io.err << "holdfastctl: skipped " << endpoint
             << ": it has paused for lack of disk space, and frees what it can by itself\n";
    } else if (!status.ok()) {
      worst = std::max(worst, ReportMaintenanceError(About(endpoint, status), io));
    } else if (!common.json) {
      io.out << "defragmented " << endpoint << "\n" << std::flush;
    }
  }
  if (common.json) {
    io.out << list.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) << "\n";
  }
  return worst;
}

}  // namespace holdfast::ctl
