// Tests that no flush of the store writes only a part of a commit. The WAL is off, so each column
// family's own files are all that remains of it after a crash, and all that a checkpoint contains.
#include <atomic>
#include <filesystem>
#include <functional>
#include <memory>
#include <string>
#include <thread>
#include <utility>

#include <gtest/gtest.h>

#include "base/check.h"
#include "storage/mvcc/mvcc_database.h"
#include "storage/mvcc/mvcc_writer.h"
#include "tests/storage/mvcc/copy_directory.h"
#include "tests/storage/mvcc/gated_tables.h"
#include "tests/storage/mvcc/mvcc_test_util.h"

namespace holdfast::storage {
namespace {

class TornCommit : public testing::Test {
 protected:
  TornCommit() {
    MvccStore::Options options = StoreOptions(dir_.store());
    options.memtables = std::make_shared<GatedTables>(&gate_);
    auto database = mvcc::Database::Open(options, &applied_);
    CHECK(database.ok());
    database_ = *std::move(database);
    folds_ = std::make_unique<mvcc::FoldPipeline>(*database_, applied_, options.layer_bytes);
    writer_ = std::make_unique<mvcc::RocksWriter>(*database_, *folds_);
    Commit(1);
    CHECK_OK(database_->Flush());
  }

  void Commit(uint64_t index) {
    MustPut(*writer_, "key", std::to_string(index));
    writer_->PutMeta("meta", std::to_string(index));
    MustCommit(*writer_, index);
    CHECK_OK(folds_->FoldUpTo(index));
  }

  // Runs `act` while half of commit 2 is written. Once `act` is blocked or has finished, this sets
  // `stop_` and lets the other half be written.
  void RunDuringHalfACommit(const std::function<void()>& act) {
    gate_.StopTheNextWrite();
    std::thread commit([&] { Commit(2); });
    gate_.AwaitWrite();
    std::thread actor = StartUntilItWaits(act);
    stop_ = true;
    gate_.Open();
    commit.join();
    actor.join();
  }

  // Expects that the store in `dir` has all of one commit, and nothing of a later one.
  static void ExpectWhole(const std::string& dir) {
    const auto store = MvccStore::Open(StoreOptions(dir));
    ASSERT_TRUE(store.ok()) << store.status();
    const auto view = (*store)->NewView();
    const std::string index = std::to_string(view->applied().index.value);
    const auto key = view->Get("key");
    const auto meta = view->GetMeta("meta");
    ASSERT_TRUE(key.ok() && key->has_value() && meta.ok() && meta->has_value());
    EXPECT_EQ((*key)->value, index);
    EXPECT_EQ(**meta, index);
    EXPECT_EQ(MustRange(*view, Everything()).count, 1);
  }

  StoreDir dir_;
  Gate gate_;
  std::atomic<bool> stop_ = false;
  AppliedState applied_;
  std::unique_ptr<mvcc::Database> database_;
  std::unique_ptr<mvcc::FoldPipeline> folds_;
  std::unique_ptr<mvcc::RocksWriter> writer_;
};

TEST_F(TornCommit, IsNeverInACheckpoint) {
  const std::string copy = dir_ / "copy";
  RunDuringHalfACommit([&] {
    AppliedState held;
    EXPECT_TRUE(database_->Checkpoint(copy, &held).ok());
  });
  ExpectWhole(copy);
}

TEST_F(TornCommit, IsNotLeftByACrashAfterADefragmentation) {
  RunDuringHalfACommit([&] { EXPECT_TRUE(database_->RewriteFiles(&stop_).ok()); });
  // A copy of the files as they are at this moment is what a killed process would leave.
  CopyDirectoryInUse(dir_.store(), dir_ / "killed");
  ExpectWhole(dir_ / "killed");
}

}  // namespace
}  // namespace holdfast::storage
