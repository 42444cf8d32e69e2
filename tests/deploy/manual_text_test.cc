// Tests that the generated man pages and shell completions escape text that is special to groff or
// to a shell, and leave out hidden options and commands.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include <CLI/CLI.hpp>

#include "deploy/manual/bash_completion.h"
#include "deploy/manual/man_page.h"

namespace holdfast::manual {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

bool ignored = false;  // A target for flags. These tests parse no arguments.

TEST(ManPage, ShowsTextAsItIs) {
  CLI::App app(".hidden 'files' of C:\\temp", "some-program");
  app.add_flag("--dry-run", ignored, "'quoted', ~home and ^C\n.bashrc");
  const std::string page =
      ManPage(app, {.section = 1, .version = "1.2", .files = {}, .see_also = {}});
  EXPECT_THAT(page, HasSubstr(".TH SOME\\-PROGRAM 1 \"\" \"Holdfast 1.2\"\n"));
  EXPECT_THAT(page, HasSubstr(".SH DESCRIPTION\n\\&.hidden \\(aqfiles\\(aq of C:\\etemp\n"));
  EXPECT_THAT(
      page,
      HasSubstr("\\fB\\-\\-dry\\-run\\fR\n\\(aqquoted\\(aq, \\(tihome and \\(haC\n\\&.bashrc\n"));
}

TEST(ManPage, MakesAListOfNamesAndLeavesOtherLinesAlone) {
  CLI::App app("About", "program");
  app.footer(
      "Colours:\n  red    like fire\n  green  like grass\nAnd others.\n\nExample:\n  a b\n\n    c");
  const std::string page = ManPage(app, {});
  EXPECT_THAT(page,
              HasSubstr(".SH COLOURS\n.TP\n\\fBred\\fR\nlike fire\n.TP\n\\fBgreen\\fR\nlike grass\n"
                        ".PP\nAnd others.\n"));
  EXPECT_THAT(page, HasSubstr(".SH EXAMPLE\n.PP\n.nf\n  a b\n\n    c\n.fi\n"));
}

TEST(ManPage, SaysOnceWhatManyCommandsHaveAlike) {
  CLI::App app("About", "program");
  for (const std::string name : {"first", "second"}) {
    CLI::App* command = app.add_subcommand(name, "Does it");
    for (const char letter : std::string("abcdef")) {
      command->add_flag(std::string("--") + letter, ignored, "The same");
    }
    command->add_flag("--own", ignored, "Of " + name);
  }
  const std::string page = ManPage(app, {});
  const size_t second = page.find(".SS \\fBsecond\\fR");
  ASSERT_NE(second, std::string::npos);
  EXPECT_THAT(page.substr(0, second), HasSubstr("\\fB\\-\\-f\\fR\nThe same\n"));
  EXPECT_THAT(page.substr(second), Not(HasSubstr("The same")));
  EXPECT_THAT(page.substr(second),
              HasSubstr("Of second\n.PP\nSame as for \\fBfirst\\fR: \\fB\\-\\-a\\fR, "));
}

TEST(Manual, LeavesOutWhatIsHidden) {
  CLI::App app("About", "program");
  app.add_flag("--secret", ignored, "For tests")->group("");
  app.add_subcommand("internal", "For tests")->group("");
  EXPECT_THAT(ManPage(app, {}), Not(HasSubstr("For tests")));
  const std::string script = BashCompletion(app, {});
  EXPECT_THAT(script, Not(HasSubstr("secret")));
  EXPECT_THAT(script, Not(HasSubstr("internal")));
}

TEST(BashCompletion, QuotesWordsForTheShell) {
  CLI::App app("About", "program");
  std::string value;
  app.add_option("--mode", value, "How");
  EXPECT_THAT(BashCompletion(app, {{"--mode", {"it's", "$(date)"}}}),
              HasSubstr("'--mode=it'\\''s,$(date)'"));
}

}  // namespace
}  // namespace holdfast::manual
