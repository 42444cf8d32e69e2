// Pins the bytes of the records that are stored as member attributes. Logs and stores of earlier
// releases contain them.
#include "server/apply/pseudo_members.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "absl/strings/escaping.h"
#include "config_fakes.h"

namespace holdfast::server {
namespace {

class PseudoMembers : public ::testing::Test {
 protected:
  // Returns the encoded attributes of `command` in hexadecimal, and gives them to the machine.
  std::string Apply(const command::v1::Command& command) {
    const command::v1::MemberAttributes& record = command.member_attributes();
    const auto& urls = record.client_urls();
    machine_.set_member(record.id(), {record.name(), {urls.begin(), urls.end()}, record.disk_id()});
    return absl::BytesToHexString(record.SerializeAsString());
  }

  FakeMachine machine_;
};

TEST_F(PseudoMembers, AStore) {
  EXPECT_FALSE(StoreRecord::Read(machine_, 7).has_value());
  EXPECT_EQ(Apply(StoreRecord{7, 0x1234, true, {"a", "b"}}.ToCommand()),
            "0807"
            "1206756e75736564"
            "1a0161"
            "1a0162"
            "213412000000000000");
  const StoreRecord record = StoreRecord::Read(machine_, 7).value();
  EXPECT_EQ(record.since_ms, 0x1234u);
  EXPECT_TRUE(record.begins_unused);
  EXPECT_THAT(record.abandoned_urls, ::testing::ElementsAre("a", "b"));
  EXPECT_EQ(StoreRecord::Decode(record.ToCommand().member_attributes()).since_ms, 0x1234u);

  EXPECT_EQ(Apply(StoreRecord{7, 0x1235}.ToCommand()), "0807213512000000000000");
  EXPECT_FALSE(StoreRecord::Read(machine_, 7).value().begins_unused);
}

TEST_F(PseudoMembers, AUsedStore) {
  EXPECT_EQ(Apply(StoreUsedRecord{7}.ToCommand()), "08f8ffffffffffffffff01120475736564");
  EXPECT_TRUE(StoreUsedRecord::Read(machine_, 7).has_value());
  EXPECT_FALSE(StoreContestedRecord::Read(machine_, 7).has_value());
}

TEST_F(PseudoMembers, AContestedStore) {
  const protocol::StoreId source = {0xc1, 5, 0x99};
  EXPECT_EQ(Apply(StoreContestedRecord{7, source}.ToCommand()),
            "08f9ffffffffffffffff011207" + absl::BytesToHexString("c1.5.99"));
  EXPECT_EQ(StoreContestedRecord::Read(machine_, 7).value().source.ToText(), "c1.5.99");
  EXPECT_FALSE(StoreUsedRecord::Read(machine_, 7).has_value());
}

TEST_F(PseudoMembers, AFirstRevision) {
  EXPECT_EQ(Apply(FirstRevisionRecord{42, 0x1000}.ToCommand()),
            "08f6cac9a3b7cedcb466"
            "12023432"
            "210010000000000000");
  const FirstRevisionRecord record = FirstRevisionRecord::Read(machine_).value();
  EXPECT_EQ(record.announced, 42);
  EXPECT_EQ(record.raised, 0x1000);
}

}  // namespace
}  // namespace holdfast::server
