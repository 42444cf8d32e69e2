// A member and an agent take time, randomness, threads and waits only from their runtime
// (docs/internals/decisions/031-one-runtime.md). This reads their source files.
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <map>
#include <regex>
#include <set>
#include <string>
#include <vector>

#include "tests/source_path.h"

namespace holdfast {
namespace {

constexpr const char* kStartsAThread = R"(std::(j?thread\b(?!::)|async\b)|pthread_create)";
constexpr const char* kReadsAClock =
    R"(SteadyNow\(\)|[cC]lock::now\(|absl::Now|GetCurrentTimeNanos|RealClock|clock_gettime|gpr_now)"
    R"(|gettimeofday|\btime\((nullptr|NULL|0)\))";
constexpr const char* kWaits =
    R"(sleep_for|sleep_until|SleepFor|\b(u|nano)?sleep\(|condition_variable|absl::CondVar)"
    R"(|absl::Notification|absl::Condition|BlockingCounter|std::(future|promise|latch|barrier))"
    R"(|semaphore|grpc::Alarm)";
constexpr const char* kDrawsRandomly = R"(base::Random|random_device|getrandom|BitGen|\brand\()";
constexpr const char* kTakesTheRealRuntime = R"(Runtime::System\(|SystemRuntime)";

// Fails for each line of code in `folders` that matches `rule`, unless its file is in `exempt`, and
// for each exemption that is not needed.
void ExpectNone(const std::vector<std::string>& folders, const char* rule,
                const std::map<std::string, std::string>& exempt = {}) {
  namespace fs = std::filesystem;
  const std::regex forbidden(rule);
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
        if (!std::regex_search(line.substr(0, line.find("//")), forbidden)) continue;
        needed.insert(name);
        EXPECT_TRUE(exempt.contains(name)) << name << ":" << number << ": use the runtime\n"
                                           << line;
      }
    }
  }
  EXPECT_GT(files, 100U);
  for (const auto& [name, reason] : exempt) EXPECT_TRUE(needed.contains(name)) << name;
}

const std::vector<std::string> kOnTheRuntime = {"agent", "server", "workers_kv"};

TEST(RuntimeRules, OnlyTheRuntimeTheEventLoopsAndRaftsStagesStartThreads) {
  ExpectNone(
      {"agent", "base", "protocol", "replication", "server", "storage", "wire", "workers_kv"},
      kStartsAThread,
      {{"base/runtime.cc", "the runtime"},
       {"wire/event_loop.h", "an event loop"},
       {"wire/event_loop.cc", "an event loop"},
       {"replication/raft_node.cc", "the Raft thread"},
       {"replication/workers.h", "the stages of the Raft driver"},
       {"replication/workers.cc", "the stages of the Raft driver"}});
}

TEST(RuntimeRules, NobodyReadsAClock) { ExpectNone(kOnTheRuntime, kReadsAClock); }

TEST(RuntimeRules, NobodySleepsOrWaitsPastTheRuntime) { ExpectNone(kOnTheRuntime, kWaits); }

TEST(RuntimeRules, NobodyDrawsRandomNumbers) { ExpectNone(kOnTheRuntime, kDrawsRandomly); }

TEST(RuntimeRules, OnlyAProgramsMainFileChoosesTheRealRuntime) {
  ExpectNone(kOnTheRuntime, kTakesTheRealRuntime,
             {{"agent/main.cc", "the agent's root"}, {"server/main.cc", "the member's root"}});
}

TEST(RuntimeRules, TheRulesThemselves) {
  const auto breaks = [](const char* rule, const char* code) {
    return std::regex_search(code, std::regex(rule));
  };
  EXPECT_TRUE(breaks(kStartsAThread, "std::thread thread_;"));
  EXPECT_FALSE(breaks(kStartsAThread, "std::thread::hardware_concurrency()"));
  EXPECT_TRUE(breaks(kReadsAClock, "std::chrono::steady_clock::now()"));
  EXPECT_TRUE(breaks(kReadsAClock, "base::SteadyNow() + kTimeout"));
  EXPECT_FALSE(breaks(kReadsAClock, "SteadyNow(options_.runtime)"));
  EXPECT_TRUE(breaks(kWaits, "std::this_thread::sleep_for(kPoll)"));
  EXPECT_FALSE(breaks(kWaits, "runtime_->Sleep(kPoll)"));
  EXPECT_TRUE(breaks(kDrawsRandomly, "base::RandomSeed()"));
  EXPECT_FALSE(breaks(kDrawsRandomly, "runtime->RandomNonZero()"));
}

}  // namespace
}  // namespace holdfast
