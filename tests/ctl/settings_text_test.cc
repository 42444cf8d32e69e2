#include "ctl/certs/settings_text.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace holdfast::ctl {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;

SettingsText Parsed(const std::string& text) { return SettingsText::Parse(text).value(); }

ModelMember ModelWith(const std::string& name, const std::string& host, const std::string& lines) {
  const PlannedMember member = {.name = name, .hosts = {host}};
  return {member, Parsed(MemberSettings(member, {member}, "token", /*joins=*/false) + lines)};
}

TEST(SettingsTextTest, AnEditKeepsAllOtherLines) {
  SettingsText settings = Parsed("# Mine.\r\n'b' = [\r\n  'x',\r\n]\r\nd=4 # Why.\r\ne = 5");
  const SettingsText other = Parsed("b = \"it's\"\nc = true\nd = 4\nf = 6");
  for (const char* const key : {"b", "c", "d", "f", "e", "a"}) settings.CopyFrom(other, key);
  EXPECT_EQ(settings.text(), "# Mine.\r\nb = \"it's\"\nc = true\nd=4 # Why.\r\nf = 6\n");
}

TEST(SettingsTextTest, AByteOrderMarkIsNoPartOfAKey) {
  SettingsText settings = Parsed("\xEF\xBB\xBFname = 'a'\nsite = 'x'\n");
  EXPECT_EQ(settings.String("name"), "a");
  settings.CopyFrom(Parsed("name = 'b'"), "name");
  EXPECT_EQ(settings.text(), "name = \"b\"\nsite = 'x'\n");
}

TEST(SettingsTextTest, AnErrorNamesItsLine) {
  for (const char* const text : {"a = 1\nb =\n", "a = 1\n[b]\nc = 2", "a = 1\nb.c = 2"})
    EXPECT_THAT(SettingsText::Parse(text).status().ToString(), HasSubstr("line 2: ")) << text;
}

TEST(SettingsTextTest, ANewMemberTakesOnlyWhatFitsEveryMachine) {
  const std::string common = "cache-bytes = '1G' # Ours.\nforce-new-cluster = true\n";
  const InheritedSettings inherited = InheritSettings(
      {.name = "d", .hosts = {"fd00::4"}},
      {ModelWith("a", "10.0.0.1", common + "site = 'north'\n"), ModelWith("b", "10.0.0.2", common)},
      "token");
  EXPECT_THAT(inherited.kept, ElementsAre("cache-bytes"));
  EXPECT_THAT(inherited.dropped, ElementsAre("site"));
  const SettingsText& settings = inherited.settings;
  EXPECT_THAT(settings.text(), HasSubstr("cache-bytes = '1G' # Ours.\n"));
  EXPECT_EQ(settings.String("name"), "d");
  EXPECT_EQ(settings.String("listen-peer-urls"), "https://[::]:2380");
  EXPECT_EQ(settings.String("advertise-client-urls"), "https://[fd00::4]:2379");
  EXPECT_EQ(settings.String("initial-cluster-state"), "existing");
  for (const char* const key : {"site", "root-password-file", "force-new-cluster"})
    EXPECT_THAT(settings.Notation(key), IsEmpty()) << key;
}

TEST(SettingsTextTest, ASuccessorListensOnNoAddressOfTheOldMachine) {
  ModelMember old = ModelWith("c", "10.0.0.3", "site = 'north'\n");
  old.settings.CopyFrom(Parsed("listen-peer-urls = 'https://10.0.0.3:2380'"), "listen-peer-urls");
  const InheritedSettings inherited =
      InheritSettings({.name = "d", .hosts = {"10.0.0.4"}}, {old}, "token");
  EXPECT_THAT(inherited.kept, ElementsAre("site"));
  EXPECT_THAT(inherited.dropped, ElementsAre("listen-peer-urls"));
  EXPECT_EQ(inherited.settings.String("listen-peer-urls"), "https://0.0.0.0:2380");
}

}  // namespace
}  // namespace holdfast::ctl
