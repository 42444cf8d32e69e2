// Tests the verdicts of the suites that measure the client port. A shell script stands
// in for the Go load generator, so that no test needs Go.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <string>

#include "absl/strings/str_split.h"
#include "bench/cluster/certificates.h"
#include "bench/harness/session.h"
#include "bench/suites/client_port.h"

namespace holdfast::bench {
namespace {

using testing::ContainsRegex;
using testing::HasSubstr;

const std::atomic<bool> kNeverInterrupted{false};

ParseResult Parse(const std::string& line) { return ParseCommandLine(absl::StrSplit(line, ' ')); }

Options OptionsOf(const std::string& line) {
  const ParseResult parsed = Parse(line);
  EXPECT_TRUE(parsed.run) << parsed.text;
  return parsed.options;
}

TEST(SuiteGoalsTest, MediansAreComparedWithGoalsUnlessARunFailed) {
  const auto run_with_rate = [](double rate) {
    return Turn{"1", {{"t", {{"rate", "/s", rate}}}}, {}, {}};
  };
  std::vector<SideTurns> sides = {
      {Side::kHoldfast, {run_with_rate(10), run_with_rate(90), run_with_rate(20)}},
      {Side::kEtcd, {run_with_rate(10), run_with_rate(10), run_with_rate(10)}}};
  Options options;
  options.goals = true;
  const auto report_for_goal = [&](double bound, bool at_least, bool times_etcd) {
    const BenchReport report =
        ReportOf(options, {}, "", sides, {{"t", "rate", bound, at_least, times_etcd}});
    EXPECT_TRUE(report.passed);
    return report.text;
  };
  EXPECT_THAT(report_for_goal(2, true, true), HasSubstr("2 x etcd's  >= 2  met"));
  EXPECT_THAT(report_for_goal(2.1, true, true), HasSubstr("MISSED"));
  EXPECT_THAT(report_for_goal(20, false, false), HasSubstr("20 /s  <= 20  met"));
  EXPECT_THAT(report_for_goal(19, false, false), HasSubstr("MISSED"));
  options.goals = false;
  EXPECT_THAT(report_for_goal(2.1, true, true), ContainsRegex("rate +/s +20 .* 2.00"));
  EXPECT_THAT(report_for_goal(2.1, true, true), testing::Not(ContainsRegex("goal|MISSED|>=")));
  sides[1].turns[0].tables.clear();
  options.json = true;
  EXPECT_THAT(report_for_goal(2, true, true), HasSubstr(R"("verdict": "not measured")"));
}

// Runs the bench with a fake load generator. It reports 1000 calls in 2 s, unless one of `cases`
// changes that. These are branches of a shell `case` on its arguments.
BenchReport RunWithFakeLoad(const std::string& line, const std::string& cases) {
  const std::string script = testing::TempDir() + "played-load-" + std::to_string(getpid());
  test::ReplaceContent(script, "#!/bin/sh\ncalls=1000\ncase \"$*\" in " + cases + R"( esac
      printf 'a log line\nready\ndone\n{"calls":%s,"seconds":2}\n' $calls)");
  chmod(script.c_str(), S_IRWXU);
  const auto report = ClientPortBench(
      OptionsOf(line + " --goals --local 1 --key-space 10 --go-load " + script), kNeverInterrupted);
  unlink(script.c_str());
  return report.value();
}

TEST(ClientPortBenchTest, TlsIsComparedWithPlainTextInEitherOrder) {
  const BenchReport report = RunWithFakeLoad(
      "tls --runs 2", "*--cert=*https://*put) calls=900;; *--cert=*https://*get) calls=700;;");
  EXPECT_TRUE(report.passed) << report.text;
  EXPECT_THAT(report.text, ContainsRegex("plain: puts +0.9 x +>= 0.8 +met"));
  EXPECT_THAT(report.text, ContainsRegex("plain: gets +0.7 x +>= 0.8 +MISSED"));
}

TEST(ClientPortBenchTest, ALoadThatExitsFailsItsRunWithTheReason) {
  const BenchReport report = RunWithFakeLoad(
      "go-client --runs 1", "*--connections=100\\ --clients=1000*put) echo no space; exit;;");
  EXPECT_FALSE(report.passed);
  EXPECT_THAT(report.text, HasSubstr("the Go load generator exited: no space"));
}

TEST(ClientPortBenchTest, IdleConnectionsCountOnlyIfAllHaveStayed) {
  const std::string line = "idle --runs 1 --quiet-for 1ms";
  EXPECT_THAT(RunWithFakeLoad(line, "*=15000*idle) echo ready; exec tail -f /dev/null;;").text,
              ContainsRegex("puts_beside_to_without +1 x +>= 0.95 +met"));
  const BenchReport lost = RunWithFakeLoad(line, "*idle) printf 'ready\\nlost one\\n'; exit;;");
  EXPECT_THAT(lost.text, ContainsRegex("WRONG.*lost one"));
  EXPECT_THAT(lost.text, ContainsRegex("rss_each +- +<= 8 +not measured"));
}

}  // namespace
}  // namespace holdfast::bench
