// Tests the rules for the order and the count of the auth records in a backup.
#include <string>

#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include "holdfast/backup.pb.h"
#include "protocol/backup_rules.h"

namespace holdfast::protocol {
namespace {

bool IsValidBackupAuth(const std::string& items, uint32_t format = kBackupFormatWithAuth,
                       int extra_declared = 0) {
  backup::v1::Auth all;
  EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString("items: [" + items + "]", &all));
  BackupRules rules;
  absl::Status status = rules.OnHeader({format, 7, 0});
  // Each item gets its own frame, because the order must hold across frames.
  for (const auto& item : all.items()) {
    backup::v1::Auth one;
    *one.add_items() = item;
    status.Update(rules.OnAuth(one));
  }
  const int declared = all.items_size() + extra_declared;
  status.Update(rules.OnEnd({.auth_items = static_cast<uint64_t>(declared)}));
  return status.ok();
}

TEST(BackupAuth, StateThenRolesWithTheirPermissionsThenUsers) {
  EXPECT_TRUE(IsValidBackupAuth(R"({state{}}, {role{name:'a'}}, {permission{key:'k'}},
      {permission{key:'k' range_end:'l'}}, {role{name:'b'}}, {permission{key:'j'}},
      {user{name:'a'}}, {user{name:'b'}})"));
  EXPECT_FALSE(IsValidBackupAuth("{user{name:'a'}}"));
  for (const std::string rest :
       {"{state{}}", "{}", "{user{}}", "{role{}}", "{permission{key:'k'}}",
        "{user{name:'a'}}, {user{name:'a'}}", "{role{name:'b'}}, {role{name:'a'}}",
        "{user{name:'a'}}, {role{name:'b'}}", "{user{name:'a'}}, {permission{key:'k'}}",
        "{role{name:'a'}}, {permission{}}",
        "{role{name:'a'}}, {permission{key:'k'}}, {permission{key:'k'}}"}) {
    EXPECT_FALSE(IsValidBackupAuth("{state{}}, " + rest)) << rest;
  }
}

TEST(BackupAuth, TheFormatAndTheFinalCountMustMatchTheRecords) {
  EXPECT_TRUE(IsValidBackupAuth("", kBackupFormat));
  EXPECT_FALSE(IsValidBackupAuth(""));
  EXPECT_FALSE(IsValidBackupAuth("{state{}}", kBackupFormat));
  EXPECT_FALSE(IsValidBackupAuth("{state{}}", kBackupFormatWithAuth, 1));
  EXPECT_FALSE(BackupRules().OnHeader({kBackupFormat, 7, 7}).ok());
  EXPECT_TRUE(BackupRules().OnHeader({kBackupFormatWithAuth, 7, 7}).ok());
}

}  // namespace
}  // namespace holdfast::protocol
