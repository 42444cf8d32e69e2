#include "server/members/first_revision.h"

#include <fstream>
#include <string_view>

#include <fmt/format.h>

#include "server/config/data_dir.h"

namespace holdfast::server {
namespace {

constexpr std::string_view kFirstRevisionFile = "first_revision";
// The record's name is the announced revision in decimal, and its disk id is the raised one.
constexpr uint64_t kFirstRevisionRecordId = 0x6669'7273'7472'6576;  // "firstrev"

// Returns the record once the store has reached its revision.
std::optional<MemberAttributes> RecordInEffect(const KvStateMachine& machine) {
  std::optional<MemberAttributes> record = machine.member(kFirstRevisionRecordId);
  if (record.has_value() &&
      machine.applied_state().revision < static_cast<int64_t>(record->disk_id))
    return std::nullopt;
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
  command::v1::Command command;
  command::v1::MemberAttributes& record = *command.mutable_member_attributes();
  record.set_id(kFirstRevisionRecordId);
  record.set_name(std::to_string(announced));
  record.set_disk_id(static_cast<uint64_t>(raised));
  return command;
}

bool IsFirstRevisionRaised(const KvStateMachine& machine) {
  return RecordInEffect(machine).has_value();
}

int64_t ResolveFirstRevision(const KvStateMachine* machine, int64_t revision) {
  if (revision <= 0) return revision;
  const std::optional<MemberAttributes> record = RecordInEffect(*machine);
  if (!record.has_value() || record->name != std::to_string(revision)) return revision;
  return static_cast<int64_t>(record->disk_id);
}

}  // namespace holdfast::server
