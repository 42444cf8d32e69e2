// Checks that no source file of the product bases a wait or a deadline on the wall clock.
// base/steady.h has the alternatives. Like include_rules_test.cc, this test scans every
// source file.
#include <gtest/gtest.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <map>
#include <string>
#include <string_view>

#include "tests/source_path.h"

namespace holdfast {
namespace {

// Substrings that reveal a wait on the wall clock: Abseil's timed waits, wall-clock deadlines, and
// the C library's timed waits.
constexpr std::string_view kWallWaits[] = {"aitWithTimeout",  // Matches both Wait and Await.
                                           "aitWithDeadline",          "LockWhenWithTimeout",
                                           "LockWhenWithDeadline",     "NotificationWithTimeout",
                                           "NotificationWithDeadline", "system_clock",
                                           "GPR_CLOCK_REALTIME",       "pthread_cond_timedwait",
                                           "pthread_mutex_timedlock",  "sem_timedwait"};

// Calls that read the wall clock. They are allowed only to get a date, for people or for another
// machine, and only in the files that kDates lists.
constexpr std::string_view kWallTimes[] = {"absl::Now()", "gettimeofday(", "time(nullptr)",
                                           "CLOCK_REALTIME"};
const std::map<std::string, std::string> kDates = {
    {"base/runtime.h", "the wall clock of members and agents"},
    {"base/steady_absl.cc", "turns Abseil's wall-clock deadlines into durations"},
    {"base/wall_reading.cc", "estimates an age across a reboot (Freshness 7)"},
    {"client/accounts/account_checker.cc", "whether an API key or a session has expired"},
    {"ctl/auth/auth_recover.cc", "the date of a recovery request"},
    {"ctl/backup/backup_job.cc", "the date of a backup, and the age of earlier ones"},
    {"ctl/certs/certs_command.cc", "the dates between which a certificate is valid"},
    {"ctl/cluster/cluster_restore.cc", "the name of the data that a restore moves aside"},
    {"ctl/command_line/changes_options.cc", "the time that '10m ago' means"},
    {"ctl/keys/attribute_options.cc", "whether a time of expiry is in the future"},
    {"ctl/migrate/migrate.cc", "whether a key that the target lacks has expired"},
    {"client/config/tls_files.cc", "how long a certificate is valid"},
    {"client/examples/config_service.cc", "prints the time"},
    {"client/disk/override_file.cc", "the age of a file, whose times are the wall clock's"},
    {"wire/tls/tls_context.h", "whether a new certificate is valid"},
    {"wire/http/http_message.cc", "the Date of an answer"},
};

std::string_view Code(std::string_view line) { return line.substr(0, line.find("//")); }

template <class Words>
bool HasOneOf(std::string_view code, const Words& words) {
  return std::ranges::any_of(
      words, [code](std::string_view word) { return code.find(word) != std::string_view::npos; });
}

// A deadline of absl::InfinitePast() is allowed, because it has passed whatever the clock shows.
bool WaitsByTheWallClock(std::string_view code) {
  return HasOneOf(code, kWallWaits) && code.find("absl::InfinitePast()") == std::string_view::npos;
}

TEST(SteadyWaits, NoSourceWaitsByTheWallClock) {
  namespace fs = std::filesystem;
  size_t files = 0;
  std::map<std::string, int> dates;
  for (const char* folder : {"agent", "base", "client", "ctl", "protocol", "replication", "server",
                             "storage", "wire", "workers_kv"}) {
    for (const fs::directory_entry& file : fs::recursive_directory_iterator(SourcePath(folder))) {
      const std::string extension = file.path().extension();
      if (!file.is_regular_file() || (extension != ".h" && extension != ".cc")) continue;
      ++files;
      const std::string name = fs::relative(file.path(), SourcePath(""));
      std::ifstream in(file.path());
      std::string line;
      for (int number = 1; std::getline(in, line); ++number) {
        const std::string_view code = Code(line);
        EXPECT_FALSE(WaitsByTheWallClock(code))
            << name << ":" << number << ": waits by the wall clock; see base/steady.h\n"
            << line;
        if (!HasOneOf(code, kWallTimes)) continue;
        ++dates[name];
        EXPECT_TRUE(kDates.contains(name))
            << name << ":" << number << ": asks for the date. To wait or to give up, take "
            << "base::SteadyNow(); for a date, add the file and what for to this test\n"
            << line;
      }
    }
  }
  EXPECT_GT(files, 100u);
  for (const auto& [name, reason] : kDates) EXPECT_TRUE(dates.contains(name)) << name;
}

TEST(SteadyWaits, RulesMatchOnlyViolations) {
  for (const char* wrong :
       {"ready_.WaitWithTimeout(&mutex_, timeout);", "mutex_.ReaderLockWhenWithDeadline(c, t)",
        "done.WaitForNotificationWithTimeout(kMax)", "mutex_.AwaitWithTimeout(c, t)",
        "context.set_deadline(std::chrono::system_clock::now() + kTimeout);"}) {
    EXPECT_TRUE(WaitsByTheWallClock(wrong)) << wrong;
  }
  for (const char* right : {"ready_.WaitFor(&mutex_, timeout);", "wake_.wait_for(lock, kTick)",
                            "ready_.Wait(&mutex_);", "context.set_deadline(GrpcDeadline(t));"}) {
    EXPECT_FALSE(WaitsByTheWallClock(right)) << right;
  }
  EXPECT_FALSE(HasOneOf(Code("x;  // absl::Now() is wall time"), kWallTimes));
}

}  // namespace
}  // namespace holdfast
