#include "server/members/first_revision.h"

#include <fstream>
#include <string_view>

#include <fmt/format.h>

#include "server/apply/pseudo_members.h"
#include "server/config/data_dir.h"

namespace holdfast::server {
namespace {

constexpr std::string_view kFirstRevisionFile = "first_revision";

// Returns the record once the store has reached its revision.
std::optional<FirstRevisionRecord> RecordInEffect(const KvStateMachine& machine) {
  const std::optional<FirstRevisionRecord> record = FirstRevisionRecord::Read(machine);
  if (record.has_value() && machine.applied_state().revision < record->raised) return std::nullopt;
  return record;
}

}  // namespace

absl::Status AnnounceFirstRevision(const std::string& data_dir, int64_t revision) {
  return DataDir::WriteFile(data_dir, kFirstRevisionFile, fmt::format("{}\n", revision));
}

std::optional<command::v1::Command> FirstRevisionCommand(const std::string& data_dir,
                                                         int64_t raised) {
  std::ifstream in(fmt::format("{}/{}", data_dir, kFirstRevisionFile));
  int64_t announced = 0;
  if (!(in >> announced) || announced < 1) return std::nullopt;
  return FirstRevisionRecord{announced, raised}.ToCommand();
}

bool IsFirstRevisionRaised(const KvStateMachine& machine) {
  return RecordInEffect(machine).has_value();
}

int64_t ResolveFirstRevision(const KvStateMachine* machine, int64_t revision) {
  if (revision <= 0) return revision;
  const std::optional<FirstRevisionRecord> record = RecordInEffect(*machine);
  return record.has_value() && record->announced == revision ? record->raised : revision;
}

}  // namespace holdfast::server
