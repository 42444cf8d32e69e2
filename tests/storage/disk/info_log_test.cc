// Tests RocksDB's info log on a full disk (docs/internals/decisions/019-rocksdb-bugs.md).
#include <gtest/gtest.h>
#include <sys/resource.h>

#include <csignal>
#include <filesystem>
#include <fstream>
#include <memory>
#include <string>

#include "storage/mvcc/mvcc_env.h"
#include "tests/scratch_dir.h"

namespace holdfast::storage::mvcc {
namespace {

TEST(InfoLog, ContinuesAfterAFailedWrite) {
  const std::string directory = NewScratchDir();
  const std::unique_ptr<rocksdb::Env> env = NewStoreEnv(/*segments=*/nullptr);
  std::shared_ptr<rocksdb::Logger> logger;
  ASSERT_TRUE(env->NewLogger(directory + "/LOG", &logger).ok());
  const auto log = [&logger](const char* text) {
    rocksdb::Error(logger, "%s", text);
    logger->Flush();
  };
  rlimit limit = {};
  ASSERT_EQ(getrlimit(RLIMIT_FSIZE, &limit), 0);
  const rlimit no_bytes = {0, limit.rlim_max};
  const auto handler = std::signal(SIGXFSZ, SIG_IGN);
  ASSERT_EQ(setrlimit(RLIMIT_FSIZE, &no_bytes), 0);
  log("lost");
  ASSERT_EQ(setrlimit(RLIMIT_FSIZE, &limit), 0);
  std::signal(SIGXFSZ, handler);
  log("kept");
  std::string line;
  std::getline(std::ifstream(directory + "/LOG"), line);
  EXPECT_TRUE(line.ends_with("kept")) << line;
  logger.reset();
}

}  // namespace
}  // namespace holdfast::storage::mvcc
