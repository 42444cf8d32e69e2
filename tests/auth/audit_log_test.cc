#include "server/auth/audit_log.h"

#include <gmock/gmock.h>
#include <sys/resource.h>

#include <csignal>
#include <filesystem>
#include <fstream>

#include "tests/scratch_dir.h"
#include "tests/server/kv/kv_test_util.h"

namespace holdfast::server::testing {
namespace {

class AuditLogTest : public ::testing::Test {
 protected:
  using Priority = AuditLog::Priority;

  // Returns the lines of the log file, each without the text before the event's name.
  std::vector<std::string> Lines(const std::string& suffix = "") const {
    std::vector<std::string> lines;
    std::ifstream in(path_ + suffix);
    for (std::string line; std::getline(in, line);) {
      const size_t event = line.find(R"("event":)");
      lines.push_back(event == std::string::npos ? line : line.substr(event + 8));
    }
    return lines;
  }
  void FlushWithFileSizeLimit(rlim_t bytes) {
    rlimit usual = {};
    getrlimit(RLIMIT_FSIZE, &usual);
    const rlimit small = {bytes, usual.rlim_max};
    const auto handler = std::signal(SIGXFSZ, SIG_IGN);
    setrlimit(RLIMIT_FSIZE, &small);
    log_->Flush();
    setrlimit(RLIMIT_FSIZE, &usual);
    std::signal(SIGXFSZ, handler);
  }

  ScratchDir dir_;
  const std::string path_ = dir_ / "audit";
  std::unique_ptr<AuditLog> log_ = AuditLog::Open(base::Runtime::System(), path_, "a").value();
};

TEST_F(AuditLogTest, UserInputIsEscapedAndTruncated) {
  log_->Add(Priority::kLogin, "e",
            {{"user", "Zoë\"}\n\xff"}, {"none", ""}, {"key", std::string(999, 'k')}});
  log_->Flush();
  EXPECT_EQ(Lines(), std::vector{R"("e","user":"Zoë\"}\\x0a\\xff","key":")" +
                                 std::string(128, 'k') + "...\"}"});
}

TEST_F(AuditLogTest, AFullDiskLeavesNoHalfLineAndLosesNone) {
  for (const char* event : {"one", "two"}) log_->Add(Priority::kLogin, event, {});
  FlushWithFileSizeLimit(90);
  EXPECT_TRUE(log_->failing());
  EXPECT_THAT(Lines(), ::testing::ElementsAre("\"one\"}"));
  log_->Flush();
  EXPECT_FALSE(log_->failing());
  EXPECT_THAT(Lines(), ::testing::ElementsAre("\"one\"}", "\"two\"}"));
}

TEST_F(AuditLogTest, AFloodIsCountedAndDisplacesNoAdminEvent) {
  const AuditFields fields = {{"key", std::string(128, '\0')}};
  for (size_t i = 0; i < AuditLog::kQueueBytesMax / 640; ++i)
    log_->Add(Priority::kLogin, "flood", fields);
  log_->Add(Priority::kAdministration, "administration", fields);
  log_->Flush();
  const std::vector<std::string> lines = Lines();
  EXPECT_EQ(lines.size() - 2 + log_->lost(), AuditLog::kQueueBytesMax / 640);
  EXPECT_TRUE(lines.end()[-2].starts_with("\"administration\""));
  EXPECT_EQ(lines.back(), R"("lost","lines":")" + std::to_string(log_->lost()) + "\"}");
}

TEST_F(AuditLogTest, UnauthenticatedDenialsDoNotUseUpTheLimitForUsers) {
  for (int i = 0; i < 10 * AuditLog::kDenialsPerPeriod; ++i)
    log_->Add(Priority::kUnauthenticatedDenial, "flood", {});
  log_->Add(Priority::kUserDenial, "user", {});
  log_->Flush();
  EXPECT_GT(log_->lost(), 0u);
  EXPECT_THAT(Lines(), ::testing::Contains("\"user\"}"));
}

TEST_F(AuditLogTest, ReopensARotatedFileAndStartsOnANewLine) {
  std::filesystem::rename(path_, path_ + ".1");
  std::ofstream(path_) << "{torn";
  log_->Add(Priority::kLogin, "next", {});
  log_->Flush();
  EXPECT_THAT(Lines(".1"), ::testing::IsEmpty());
  EXPECT_THAT(Lines(), ::testing::ElementsAre("{torn", "\"next\"}"));
}

}  // namespace
}  // namespace holdfast::server::testing
