#include "server/mirror/approvals.h"
#include "server/request/rule_approvals.h"

#include <algorithm>
#include <utility>

namespace holdfast::server {
namespace {

bool Concerns(const v1::Acceptance& approval, const v1::PrefixReport& mirror) {
  return approval.last_revision() > mirror.revision() &&
         (approval.prefix().starts_with(mirror.prefix()) ||
          mirror.prefix().starts_with(approval.prefix()));
}

}  // namespace

absl::StatusOr<Approvals::Markers> Approvals::Recent() {
  const std::lock_guard lock(mutex_);
  const absl::Duration now = member_.runtime->Now();
  if (now - read_at_ < kReadEvery || member_.machine->applied_state().revision == revision_)
    return markers_;
  const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
  const std::unique_ptr<storage::MvccStore::View> view = store->NewView();
  auto markers = ReadApprovals(*view);
  if (!markers.ok()) return markers.status();
  markers_ = std::make_shared<std::vector<ApprovalMarker>>(*std::move(markers));
  revision_ = view->applied().revision;
  read_at_ = now;
  return markers_;
}

absl::Status Approvals::Fill(const Caller& caller, const v1::ReportRequest& report,
                             v1::ReportResponse* response) {
  std::vector<const v1::PrefixReport*> rejecting;
  for (const v1::PrefixReport& mirror : report.prefixes()) {
    if (mirror.refused_revision() != 0 && member_.admission->RightsOf(caller, *member_.machine)
                                              .CheckReadPrefix(mirror.prefix())
                                              .ok()) {
      rejecting.push_back(&mirror);
    }
  }
  // A member whose data may be corrupt does not hand out approvals.
  if (rejecting.empty() || !member_.admission->CheckTrust().ok()) return absl::OkStatus();
  const absl::StatusOr<Markers> markers = Recent();
  if (!markers.ok()) return markers.status();
  for (const v1::PrefixReport* mirror : rejecting) {
    for (v1::Acceptance& one : ApprovalsByRules(*member_.machine, *mirror))
      *response->add_accepted() = std::move(one);
  }
  const uint64_t incarnation = member_.machine->incarnation();
  for (const ApprovalMarker& marker : **markers) {
    const auto concerned = [&marker](const auto* mirror) {
      return Concerns(marker.approval, *mirror);
    };
    if (marker.approval.incarnation() == incarnation &&
        std::any_of(rejecting.begin(), rejecting.end(), concerned)) {
      *response->add_accepted() = marker.approval;
    }
  }
  return absl::OkStatus();
}

}  // namespace holdfast::server
