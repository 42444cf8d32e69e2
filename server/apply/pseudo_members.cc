// Record                 id                 name            disk_id    client_urls
// StoreRecord            incarnation        "unused" or ""  since_ms   abandoned_urls
// StoreUsedRecord        ~incarnation       "used"
// StoreContestedRecord   ~incarnation ^ 1   source, as text
// FirstRevisionRecord    "firstrev"         announced       raised
#include "server/apply/pseudo_members.h"

#include <utility>

#include "absl/strings/numbers.h"
#include "server/apply/state_machine.h"

namespace holdfast::server {
namespace {

constexpr char kUnusedStoreName[] = "unused";
constexpr uint64_t kFirstRevisionRecordId = 0x6669'7273'7472'6576;  // "firstrev"

uint64_t UsedRecordId(uint64_t incarnation) { return ~incarnation; }
uint64_t ContestedRecordId(uint64_t incarnation) { return ~incarnation ^ 1; }

command::v1::Command PseudoMemberCommand(uint64_t id, const MemberAttributes& attributes) {
  command::v1::Command command;
  command::v1::MemberAttributes& record = *command.mutable_member_attributes();
  record.set_id(id);
  record.set_name(attributes.name);
  record.mutable_client_urls()->Assign(attributes.client_urls.begin(),
                                       attributes.client_urls.end());
  record.set_disk_id(attributes.disk_id);
  return command;
}

StoreRecord ToStoreRecord(uint64_t id, MemberAttributes attributes) {
  return {.incarnation = id,
          .since_ms = attributes.disk_id,
          .begins_unused = attributes.name == kUnusedStoreName,
          .abandoned_urls = std::move(attributes.client_urls)};
}

}  // namespace

StoreRecord StoreRecord::Decode(const command::v1::MemberAttributes& attributes) {
  const auto& urls = attributes.client_urls();
  return ToStoreRecord(attributes.id(),
                       {attributes.name(), {urls.begin(), urls.end()}, attributes.disk_id()});
}

std::optional<StoreRecord> StoreRecord::Read(const KvStateMachine& machine, uint64_t incarnation) {
  std::optional<MemberAttributes> attributes = machine.member(incarnation);
  if (!attributes.has_value()) return std::nullopt;
  return ToStoreRecord(incarnation, *std::move(attributes));
}

command::v1::Command StoreRecord::ToCommand() const {
  return PseudoMemberCommand(incarnation,
                             {begins_unused ? kUnusedStoreName : "", abandoned_urls, since_ms});
}

std::optional<StoreUsedRecord> StoreUsedRecord::Read(const KvStateMachine& machine,
                                                     uint64_t incarnation) {
  if (!machine.member(UsedRecordId(incarnation)).has_value()) return std::nullopt;
  return StoreUsedRecord{incarnation};
}

command::v1::Command StoreUsedRecord::ToCommand() const {
  return PseudoMemberCommand(UsedRecordId(incarnation), {"used", {}});
}

std::optional<StoreContestedRecord> StoreContestedRecord::Read(const KvStateMachine& machine,
                                                               uint64_t incarnation) {
  const std::optional<MemberAttributes> attributes = machine.member(ContestedRecordId(incarnation));
  if (!attributes.has_value()) return std::nullopt;
  return StoreContestedRecord{
      incarnation, protocol::StoreId::Parse(attributes->name).value_or(protocol::StoreId())};
}

command::v1::Command StoreContestedRecord::ToCommand() const {
  return PseudoMemberCommand(ContestedRecordId(incarnation), {source.ToText(), {}});
}

std::optional<FirstRevisionRecord> FirstRevisionRecord::Read(const KvStateMachine& machine) {
  const std::optional<MemberAttributes> attributes = machine.member(kFirstRevisionRecordId);
  int64_t announced = 0;
  if (!attributes.has_value() || !absl::SimpleAtoi(attributes->name, &announced))
    return std::nullopt;
  return FirstRevisionRecord{announced, static_cast<int64_t>(attributes->disk_id)};
}

command::v1::Command FirstRevisionRecord::ToCommand() const {
  return PseudoMemberCommand(kFirstRevisionRecordId,
                             {std::to_string(announced), {}, static_cast<uint64_t>(raised)});
}

}  // namespace holdfast::server
