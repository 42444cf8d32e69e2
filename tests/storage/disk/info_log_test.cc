// RocksDB's info log on a full disk (docs/internals/decisions/019-rocksdb-bugs.md).
#include <gtest/gtest.h>

#include <filesystem>
#include <memory>
#include <string>

#include "storage/mvcc/mvcc_env.h"

namespace holdfast::storage::mvcc {
namespace {

TEST(InfoLog, GoesOnAfterAWriteHasFailed) {
  std::string directory = testing::TempDir() + "info-log-XXXXXX";
  ASSERT_NE(mkdtemp(directory.data()), nullptr);
  std::filesystem::create_symlink("/dev/full", directory + "/LOG");
  const std::unique_ptr<rocksdb::Env> env = NewStoreEnv(/*segments=*/nullptr);
  std::shared_ptr<rocksdb::Logger> logger;
  ASSERT_TRUE(env->NewLogger(directory + "/LOG", &logger).ok());
  for (int line = 0; line < 3; ++line) {
    rocksdb::Warn(logger, "line %d", line);
    logger->Flush();
  }
  EXPECT_GT(logger->GetLogFileSize(), 0U);
  logger.reset();
  std::filesystem::remove_all(directory);
}

}  // namespace
}  // namespace holdfast::storage::mvcc
