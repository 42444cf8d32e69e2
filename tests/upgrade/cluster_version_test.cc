// Tests how a data directory records the cluster version (Auth G2), which its files call `level`.
#include "server/apply/cluster_version.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <optional>
#include <string>

#include "server/config/data_dir.h"
#include "server/start/repair.h"
#include "tests/server/peers/peer_snapshot_test_util.h"
#include "tests/server/peers/test_port.h"
#include "tests/server/start/config_fakes.h"

namespace holdfast::server {
namespace {

using test::kCluster;
using ::testing::HasSubstr;
using ::testing::Not;

MATCHER_P(IsRefusal, words, "") {
  return absl::IsFailedPrecondition(arg) && test::Says(arg, words);
}

class Directory : public ::testing::Test {
 protected:
  std::unique_ptr<DataDir> Open() const {
    return DataDir::Open(base::Runtime::System(), path_, owner_).value();
  }
  DataDir::Owner Owner() const { return DataDir::ReadOwner(path_).value().value(); }
  std::string Text() const {
    std::string text;
    std::getline(std::ifstream(file_), text, '\0');
    return text;
  }

  const test::Checkpoint folder_{test::Files()};
  const std::string path_ = folder_.dir(), file_ = path_ + "/member.json";
  DataDir::Owner owner_ = {
      .cluster_id = kCluster, .member_id = kSelf, .name = "a", .bootstrap = "first"};
};

TEST_F(Directory, HasTheOldFormatOnlyUntilTheVersionIsRaised) {
  const uint64_t disk = Open()->disk_id();
  ASSERT_EQ(Open()->RaiseLevel(0), absl::OkStatus());
  EXPECT_THAT(Text(), HasSubstr("\"format\": 2"));
  EXPECT_THAT(Text(), Not(HasSubstr("level")));
  ASSERT_EQ(Open()->RaiseLevel(1), absl::OkStatus());
  ASSERT_EQ(Open()->RaiseLevel(0), absl::OkStatus());
  EXPECT_THAT(Text(), HasSubstr("\"format\": 3"));
  EXPECT_EQ(Open()->level(), 1u);
  EXPECT_EQ(Open()->disk_id(), disk);
  owner_.level = 1;
  EXPECT_EQ(Owner(), owner_);
}

TEST_F(Directory, AVersionThatCannotBeWrittenDoesNotTakeEffect) {
  const auto dir = Open();
  std::filesystem::create_directory(file_ + ".new");
  EXPECT_FALSE(dir->RaiseLevel(1).ok());
  EXPECT_EQ(dir->level(), 0u);
  EXPECT_EQ(Owner(), owner_);
}

TEST_F(Directory, ADamagedVersionIsNotReadAsZero) {
  const auto read = [this](std::string_view rest) {
    std::ofstream(file_) << R"({"format": 3, "cluster_id": "1", "member_id": "1", "disk_id": "1", )"
                         << rest << "}";
    return DataDir::ReadOwner(path_).status().code();
  };
  EXPECT_EQ(read(R"("level": 1, "joined_at": 0)"), absl::StatusCode::kOk);
  EXPECT_EQ(read(R"("level": 1)"), absl::StatusCode::kDataLoss);
  for (const std::string level : {"null", "0", "-1", "4294967296", "\"1\""}) {
    EXPECT_EQ(read(R"("joined_at": 0, "level": )" + level), absl::StatusCode::kDataLoss) << level;
  }
}

TEST_F(Directory, ALaterVersionIsRejected) {
  ASSERT_EQ(Open()->RaiseLevel(kNewestClusterVersion + 1), absl::OkStatus());
  EXPECT_THAT(IdentityOf(Config(), Owner()).status(), IsRefusal("start the release that wrote it"));
}

TEST_F(Directory, AnInterruptedRebuildKeepsItsVersionAndJoinIndex) {
  std::ofstream(path_ + "/repair.json") << R"({"format": 2, "cluster_id": "7", "old_id": "3",
      "new_id": "1e", "accepted": true, "aside": "damaged-1", "level": 1, "joined_at": 77})";
  Config config;
  config.data_dir = path_;
  ASSERT_EQ(RepairMember(TestPort().messenger(), config, Identity(), std::nullopt),
            absl::OkStatus());
  EXPECT_EQ(Owner().level, 1u);
  EXPECT_EQ(Owner().joined_at, Index(77));
}

}  // namespace
}  // namespace holdfast::server
