// Tests how holdfastctl quotes the commands that it prints. changes_test.py passes such lines to a
// real shell.
#include "ctl/common/shell_line.h"

#include <gtest/gtest.h>

namespace holdfast::ctl {
namespace {

TEST(ShellWord, IsQuotedOnlyAsMuchAsNeedBe) {
  EXPECT_EQ(ShellWord("/config/a-1.json"), "/config/a-1.json");
  EXPECT_EQ(ShellWord(""), "''");
  EXPECT_EQ(ShellWord("~"), "'~'");
  EXPECT_EQ(ShellWord("größe $(x) *\\"), "'größe $(x) *\\'");
  EXPECT_EQ(ShellWord("it's"), R"('it'\''s')");
}

TEST(ShellWord, HidesNothing) {
  EXPECT_EQ(ShellWord("a\n'\\\xff"), R"($'a\x0a\'\\\xff')");
  EXPECT_EQ(ShellWord("\u200fb"), R"($'\xe2\x80\x8fb')");
}

TEST(ShellLine, APrefixIsNeverTakenForAnOption) {
  EXPECT_EQ(ShellLine("rollback", "/a/", "--to 5"), "rollback /a/ --to 5");
  EXPECT_EQ(ShellLine("rollback", "", "--to 5"), "rollback '' --to 5");
  EXPECT_EQ(ShellLine("rollback", "--yes", "--to 5"), "rollback --to 5 -- --yes");
  EXPECT_EQ(ShellLine("undo 5", "++", ""), "undo 5 -- ++");
}

}  // namespace
}  // namespace holdfast::ctl
