#include "server/members/first_revision.h"

#include <fstream>
#include <string_view>
#include <utility>

#include <fmt/format.h>

#include "base/log.h"
#include "base/strings.h"
#include "server/apply/state_machine.h"
#include "server/config/data_dir.h"

namespace holdfast::server {
namespace {

// Has one line with the announced and the raised revision.
constexpr std::string_view kFirstRevisionFile = "first_revision";

absl::Status SaveFirstRevision(const std::string& data_dir, int64_t announced, int64_t raised) {
  return DataDir::WriteFile(data_dir, kFirstRevisionFile,
                            fmt::format("{} {}\n", announced, raised));
}

}  // namespace

absl::Status FirstRevision::Announce(const std::string& data_dir, int64_t revision) {
  return SaveFirstRevision(data_dir, revision, revision);
}

FirstRevision::FirstRevision(const MemberContext& member, std::string data_dir)
    : data_dir_(std::move(data_dir)) {
  std::ifstream in(fmt::format("{}/{}", data_dir_, kFirstRevisionFile));
  int64_t announced = 0;
  int64_t raised = 0;
  if (!(in >> announced >> raised) || announced < 1 || raised < announced) return;
  announced_ = announced;
  raised_ = raised;
  is_unchanged_ = member.machine->applied_state().revision == raised;
  if (is_unchanged_) member.machine->AddListener(this);
}

void FirstRevision::OnApplied(const storage::AppliedState& state, const ApplyEffects& effects,
                              bool /*events*/) {
  if (!is_unchanged_ || !effects.raises_revision) return;
  raised_ = state.revision;
  // Without the file, the announced revision is only compacted after a restart.
  if (const absl::Status saved = SaveFirstRevision(data_dir_, announced_, state.revision);
      !saved.ok())
    LOG_WARN("{}", base::Message(saved));
}

}  // namespace holdfast::server
