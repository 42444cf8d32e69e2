// Scans the source files of the server and the agent, to check that they get time, randomness,
// threads and waits only from base::Runtime (docs/internals/decisions/031-one-runtime.md).
#include <gtest/gtest.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "tests/source_path.h"

namespace holdfast {
namespace {

// A rule is a list of substrings. A line of code that contains one of them breaks the rule.
using Rule = std::vector<std::string>;
const Rule kStartsAThread = {"std::thread(", "std::thread ", "std::thread>",
                             "std::thread&", "std::thread{", "std::thread,",
                             "std::jthread", "std::async",   "pthread_create"};
const Rule kReadsAClock = {"SteadyNow()",  "lock::now(",    "absl::Now", "GetCurrentTimeNanos",
                           "RealClock",    "clock_gettime", "gpr_now",   "gettimeofday",
                           "time(nullptr)"};
const Rule kWaits = {"sleep_for",          "sleep_until",   "SleepFor",           "sleep(",
                     "condition_variable", "absl::CondVar", "absl::Notification", "absl::Condition",
                     "BlockingCounter",    "std::future",   "std::promise",       "std::latch",
                     "std::barrier",       "semaphore",     "grpc::Alarm"};
const Rule kDrawsRandomly = {"base::Random", "random_device", "getrandom", "BitGen", " rand("};
const Rule kTakesTheRealRuntime = {"Runtime::System(", "SystemRuntime"};

bool Breaks(const Rule& rule, const std::string& line) {
  const std::string code = line.substr(0, line.find("//"));
  return std::ranges::any_of(
      rule, [&code](const std::string& text) { return code.find(text) != std::string::npos; });
}

// Fails for each line of code in `folders` that breaks `rule`, unless its file is in `exempt`,
// which maps file names to reasons. Also fails for each exemption that is not needed.
void ExpectNone(const std::vector<std::string>& folders, const Rule& rule,
                const std::map<std::string, std::string>& exempt = {}) {
  namespace fs = std::filesystem;
  std::set<std::string> needed;
  size_t files = 0;
  for (const std::string& folder : folders) {
    for (const fs::directory_entry& file : fs::recursive_directory_iterator(SourcePath(folder))) {
      if (file.path().extension() != ".h" && file.path().extension() != ".cc") continue;
      ++files;
      const std::string name = fs::relative(file.path(), SourcePath(""));
      std::ifstream in(file.path());
      std::string line;
      for (int number = 1; std::getline(in, line); ++number) {
        if (!Breaks(rule, line)) continue;
        needed.insert(name);
        EXPECT_TRUE(exempt.contains(name)) << name << ":" << number << ": use the runtime\n"
                                           << line;
      }
    }
  }
  EXPECT_GT(files, 100U);
  for (const auto& [name, reason] : exempt) EXPECT_TRUE(needed.contains(name)) << name;
}

const std::vector<std::string> kFoldersOnTheRuntime = {"agent", "server", "workers_kv"};

TEST(RuntimeRules, OnlyTheRuntimeTheEventLoopsAndRaftsStagesStartThreads) {
  ExpectNone(
      {"agent", "base", "protocol", "replication", "server", "storage", "wire", "workers_kv"},
      kStartsAThread,
      {{"base/runtime.cc", "the runtime"},
       {"wire/net/event_loop.h", "an event loop"},
       {"wire/net/event_loop.cc", "an event loop"},
       {"replication/raft_node.cc", "the Raft thread"},
       {"replication/raft_node_impl.h", "the Raft thread"},
       {"replication/workers.h", "the stages of the Raft driver"},
       {"replication/workers.cc", "the stages of the Raft driver"}});
}

TEST(RuntimeRules, NoCodeReadsAClockDirectly) { ExpectNone(kFoldersOnTheRuntime, kReadsAClock); }

TEST(RuntimeRules, NoCodeSleepsOrWaitsDirectly) { ExpectNone(kFoldersOnTheRuntime, kWaits); }

TEST(RuntimeRules, NoCodeDrawsRandomNumbersDirectly) {
  ExpectNone(kFoldersOnTheRuntime, kDrawsRandomly);
}

TEST(RuntimeRules, OnlyAProgramsMainFileChoosesTheRealRuntime) {
  ExpectNone(kFoldersOnTheRuntime, kTakesTheRealRuntime,
             {{"agent/main.cc", "the agent's root"}, {"server/main.cc", "the member's root"}});
}

TEST(RuntimeRules, RulesMatchOnlyViolations) {
  EXPECT_TRUE(Breaks(kStartsAThread, "std::thread thread_;"));
  EXPECT_FALSE(Breaks(kStartsAThread, "std::thread::hardware_concurrency()"));
  EXPECT_TRUE(Breaks(kReadsAClock, "std::chrono::steady_clock::now()"));
  EXPECT_TRUE(Breaks(kReadsAClock, "base::SteadyNow() + kTimeout"));
  EXPECT_FALSE(Breaks(kReadsAClock, "SteadyNow(options_.runtime)"));
  EXPECT_TRUE(Breaks(kWaits, "std::this_thread::sleep_for(kPoll)"));
  EXPECT_FALSE(Breaks(kWaits, "runtime_->Sleep(kPoll)"));
  EXPECT_TRUE(Breaks(kDrawsRandomly, "base::RandomSeed()"));
  EXPECT_FALSE(Breaks(kDrawsRandomly, "runtime->RandomNonZero()"));
}

}  // namespace
}  // namespace holdfast
