#include "server/mirror/acceptances.h"

#include <algorithm>
#include <utility>

namespace holdfast::server {
namespace {

bool Concerns(const v1::Acceptance& acceptance, const v1::PrefixReport& mirror) {
  return acceptance.last_revision() > mirror.revision() &&
         (acceptance.prefix().starts_with(mirror.prefix()) ||
          mirror.prefix().starts_with(acceptance.prefix()));
}

}  // namespace

absl::StatusOr<Acceptances::Marks> Acceptances::Recent() {
  const std::lock_guard lock(mutex_);
  const absl::Duration now = member_.runtime->Now();
  if (now - read_at_ < kReadEvery || member_.machine->applied_state().revision == revision_)
    return marks_;
  const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
  const std::unique_ptr<storage::MvccStore::View> view = store->NewView();
  auto marks = ReadAcceptances(*view);
  if (!marks.ok()) return marks.status();
  marks_ = std::make_shared<std::vector<AcceptanceMark>>(*std::move(marks));
  revision_ = view->applied().revision;
  read_at_ = now;
  return marks_;
}

absl::Status Acceptances::Fill(const Caller& caller, const v1::ReportRequest& report,
                               v1::ReportResponse* response) {
  std::vector<const v1::PrefixReport*> refusing;
  for (const v1::PrefixReport& mirror : report.prefixes()) {
    if (mirror.refused_revision() != 0 &&
        member_.admission->RightsOf(caller, *member_.machine).ToReadPrefix(mirror.prefix()).ok()) {
      refusing.push_back(&mirror);
    }
  }
  // A member whose data may be corrupt does not hand out acceptances.
  if (refusing.empty() || !member_.admission->CheckTrust().ok()) return absl::OkStatus();
  const absl::StatusOr<Marks> marks = Recent();
  if (!marks.ok()) return marks.status();
  const uint64_t incarnation = member_.machine->incarnation();
  for (const AcceptanceMark& mark : **marks) {
    const auto concerned = [&mark](const auto* mirror) {
      return Concerns(mark.acceptance, *mirror);
    };
    if (mark.acceptance.incarnation() == incarnation &&
        std::any_of(refusing.begin(), refusing.end(), concerned)) {
      *response->add_accepted() = mark.acceptance;
    }
  }
  return absl::OkStatus();
}

}  // namespace holdfast::server
