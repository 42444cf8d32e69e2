// Runs holdfastctl from a shell, and tests the arguments that it accepts, its output, its exit code
// and the requests that reach the server.
#include <string>

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/client/ctl_shell.h"
#include "tests/client/fake_server.h"

namespace holdfast {
namespace {

using test::Answer;
using testing::AllOf;
using testing::HasSubstr;
using testing::Not;

class CtlProgramTest : public testing::Test {
 protected:
  test::FakeServer server_;
  const test::CtlShell shell_{server_.endpoint()};
};

TEST_F(CtlProgramTest, AResultThatCannotBeWrittenIsAnError) {
  Answer answer = Answer::Ok();
  answer.kvs = {{"k", "v"}};
  server_.Always(answer);
  for (const std::string command : {"get k", "get k -w json", "put k v", "del k", "--help",
                                    "--version", "get --help", "cache show . -w json"}) {
    test::CtlShell::Result end = shell_.Run("ctl " + command + " >full </dev/null");
    EXPECT_EQ(end.exit_code, 5) << command;
    EXPECT_EQ(end.err,
              "holdfastctl: cannot write the result to standard output: No space left on device\n")
        << command;
    end = shell_.Run("ctl " + command + " >&- </dev/null");
    EXPECT_EQ(end.exit_code, 5) << command;
    EXPECT_THAT(end.err, HasSubstr("standard output: it is closed")) << command;
  }
  // A closed pipe needs no message, because the reader knows that it has exited.
  const auto gone =
      shell_.Run("trap '' PIPE; mkfifo p; { : <p; } & exec 3>p; wait $!; ctl get k >&3");
  EXPECT_EQ(gone.exit_code, 5);
  EXPECT_EQ(gone.err, "");
  for (const std::string program : {"holdfast-bench", "holdfast-demo"}) {
    const auto end = shell_.Run(bench::BinaryBesideOwn(program) + " --help >full");
    EXPECT_EQ(end.exit_code, 1) << program;
    EXPECT_THAT(end.err, HasSubstr("No space left on device")) << program;
  }
}

TEST_F(CtlProgramTest, AnUnsetVariableWipesNoValue) {
  for (const std::string line :
       {"ctl put k $UNSET </dev/null", "ctl put k <&-", "ctl put k - <.", "ctl txn </dev/null",
        "ctl watch \"$UNSET\"", "ctl member remove \"$UNSET\"", "ctl snapshot save \"$UNSET\""}) {
    EXPECT_EQ(shell_.Run(line).exit_code, 2) << line;
  }
  EXPECT_EQ(server_.calls(), 0);
  shell_.Write("empty", "");
  shell_.Write("value", "v\n");
  const std::pair<std::string, std::string> stored[] = {{"ctl put k - <empty", ""},
                                                        {"ctl put k '' <value", ""},
                                                        {"ctl put k <value", "v\n"},
                                                        {"ctl put k - <value", "v\n"},
                                                        {"ctl put k x <value", "x"}};
  for (const auto& [line, value] : stored) {
    EXPECT_EQ(shell_.Run(line).out, "OK\n") << line;
    EXPECT_EQ(server_.seen().back().put.value(), value) << line;
  }
}

TEST_F(CtlProgramTest, ARawValueSurvivesARoundTrip) {
  const std::string value("\n\0a\r\n\n", 6);
  Answer answer = Answer::Ok();
  answer.kvs = {{"k", value}};
  server_.Always(answer);
  EXPECT_EQ(shell_.Run("ctl get k --raw >file && ctl put k - <file").exit_code, 0);
  EXPECT_EQ(shell_.Read("file"), value);
  EXPECT_EQ(server_.seen().back().put.value(), value);
  for (const std::string option : {"--prefix", "--keys-only", "--count-only", "-w json"}) {
    EXPECT_EQ(shell_.Run("ctl get k --raw " + option).exit_code, 2) << option;
  }
}

TEST_F(CtlProgramTest, AListMayHaveBlanksAndACommaAtItsEnd) {
  const std::string list = server_.endpoint() + " , " + server_.endpoint() + ",";
  EXPECT_EQ(shell_.Run("ctl put k v --endpoints '" + list + "'").out, "OK\n");
  EXPECT_EQ(shell_.Run("HOLDFAST_ENDPOINTS='" + list + "\r'; ctl put k v").out, "OK\n");
  EXPECT_EQ(shell_
                .Run("ctl put k v --endpoints " + server_.endpoint() + " --endpoints " +
                     server_.endpoint())
                .out,
            "OK\n");
}

TEST_F(CtlProgramTest, UsageErrorsSayWhatToWrite) {
  const std::pair<std::string, std::string> cases[] = {
      {"get a --limit -1", "--limit: -1 is out of range: write 0 to 9223372036854775807\n"},
      {"get a --rev 99999999999999999999", "--rev: 99999999999999999999 is out of range"},
      {"get a --rev -1", "--rev: -1 is out of range"},
      {"watch a --rev x", "--rev: 'x' is not a whole number"},
      {"backup d --keep -1", "--keep: -1 is out of range"},
      {"put -key value", "write -- before it: holdfastctl put -- -key\n"},
      {"put key -value", "write -- before it: holdfastctl put -- -value\n"},
      {"get a --prefx", "unknown option '--prefx': did you mean --prefix?\n"},
      {"put --endpoint=x", "did you mean --endpoints?\n"},
      {"gett a", "unknown command 'gett': did you mean 'holdfastctl get'?\n"},
      {"member lsit", "unknown command 'lsit': did you mean 'holdfastctl member list'?\n"},
      {"member xyz", "holdfastctl member has list, add, replace, remove, "},
      {"snapshot", "a command is missing: holdfastctl snapshot has save, status, restore, drill\n"},
      {"get", "KEY is required\nRun `holdfastctl get --help` for usage."},
      {"put a b c", "'c' is one argument too many for holdfastctl put"},
      {"get a --timeout 5", "--timeout: '5' is not a duration above zero, such as 500ms or 5s"},
  };
  for (const auto& [line, text] : cases) {
    const auto end = shell_.Run("ctl " + line + " </dev/null");
    EXPECT_EQ(end.exit_code, 2) << line;
    EXPECT_THAT(end.err, AllOf(testing::StartsWith("holdfastctl: "), HasSubstr(text),
                               Not(HasSubstr("0000000000000000"))))
        << line;
  }
  EXPECT_EQ(server_.calls(), 0);
  EXPECT_EQ(shell_.Run("ctl put -- -key -value").out, "OK\n");
  EXPECT_EQ(server_.seen().back().put.key() + server_.seen().back().put.value(), "-key-value");
}

TEST_F(CtlProgramTest, AnOptionThatIsNoListCannotBeGivenTwice) {
  const std::vector<std::pair<std::string, std::string>> cases = {
      {"--timeout 1s get k --timeout 1s", "--timeout"},
      {"get k -wjson --write-out=simple", "--write-out"},
      {"get k --limit 1 --limit=2", "--limit"},
      {"get k --prefix --prefix=false", "--prefix"},
      {"undo 5 -y --yes", "--yes"},
      {"put k v --why a --why b", "--why"},
      {"put k v --wait-served --wait-served=1s", "--wait-served"},
      {"--password hunter2 get k --user a --password hunter2", "--password"},
      {"canary /a/ --check true --label a=1 --label a=2", "--label: a"},
  };
  for (const auto& [line, option] : cases) {
    const auto end = shell_.Run("ctl " + line + " </dev/null");
    EXPECT_EQ(end.exit_code, 2) << line;
    EXPECT_THAT(end.err, AllOf(HasSubstr(option + " is given twice"), Not(HasSubstr("hunter2"))))
        << line;
  }
  EXPECT_EQ(server_.calls(), 0);
}

}  // namespace
}  // namespace holdfast
