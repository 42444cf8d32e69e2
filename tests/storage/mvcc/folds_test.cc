// Tests write buffers and folds, which write a buffer into RocksDB. The tests cover which threads
// wait, what RocksDB receives, and what readers see during a fold.
#include <algorithm>
#include <atomic>
#include <filesystem>
#include <map>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "base/check.h"
#include "base/rng.h"
#include "storage/mvcc/mvcc_folds.h"
#include "storage/mvcc/mvcc_view.h"
#include "storage/mvcc/mvcc_writer.h"
#include "tests/eventually.h"
#include "tests/storage/mvcc/copy_directory.h"
#include "tests/storage/mvcc/gated_tables.h"
#include "tests/storage/mvcc/mvcc_test_util.h"

namespace holdfast::storage::mvcc {
namespace {

std::string KeyOf(const WriteBufferTable::Node* node) {
  return node == nullptr ? "none" : std::string(node->key());
}

TEST(WriteBufferTable, FindsAndOrdersAsAMapDoes) {
  base::Rng rng(TestSeed());
  WriteBufferTable table;
  std::map<std::string, std::string> map;
  // Mixes random keys with runs of adjacent keys, such as write sessions and the history produce.
  for (uint64_t number = 0, commit = 1; commit <= 5000; ++commit) {
    number = rng.OneIn(3) ? rng.Below(3000) : number + 1;
    const std::string key = number == 0 ? "" : fmt::format("{:04}", number);
    map[key] = std::to_string(commit);
    table.Push(HashedKey(key), commit, Version::Kind::kValue, {map[key]});
    const std::string asked = fmt::format("{:04}", rng.Below(3100));
    const auto from = map.lower_bound(asked);
    ASSERT_EQ(KeyOf(table.Find(HashedKey(asked))), map.contains(asked) ? asked : "none");
    ASSERT_EQ(KeyOf(table.FirstFrom(asked)), from == map.end() ? "none" : from->first);
    ASSERT_EQ(KeyOf(table.LastBefore(asked)), from == map.begin() ? "none" : prev(from)->first);
  }
  std::map<std::string, std::string> walked;
  for (const auto* node = table.FirstFrom(""); node != nullptr; node = node->Next()) {
    walked.emplace_hint(walked.end(), node->key(), node->At(kEveryCommit)->bytes());
  }
  EXPECT_EQ(walked, map);
}

TEST(WriteBufferTable, OnlyAnUncommittedVersionIsOverwritten) {
  WriteBufferTable table;
  const HashedKey key("k");
  table.Set(key, 1, Version::Kind::kValue, "a");
  const size_t bytes = table.bytes();
  table.Set(key, 1, Version::Kind::kValue, "b");
  EXPECT_EQ(table.bytes(), bytes);
  table.Set(key, 2, Version::Kind::kValue, "c");
  EXPECT_EQ(table.Find(key)->At(0), nullptr);
  EXPECT_EQ(table.Find(key)->At(1)->bytes(), "b");
  EXPECT_EQ(table.Find(key)->At(2)->bytes(), "c");
}

TEST(WriteBufferTable, AReaderFindsAllThatIsCommittedWhileTheTableGrows) {
  constexpr uint64_t kKeys = 100'000;
  const auto key_of = [](uint64_t commit) { return std::to_string(commit * 7919 % kKeys); };
  WriteBufferTable table;
  std::atomic<uint64_t> committed = 0;
  std::thread reader([&] {
    base::Rng rng(1);
    while (committed < kKeys && !HasFailure()) {
      if (committed == 0) continue;
      const std::string key = key_of(1 + rng.Below(committed));
      EXPECT_EQ(KeyOf(table.Find(HashedKey(key))), key);
      EXPECT_EQ(KeyOf(table.FirstFrom(key)), key);
    }
  });
  for (uint64_t commit = 1; commit <= kKeys; ++commit) {
    table.Push(HashedKey(key_of(commit)), commit, Version::Kind::kValue, {"v"});
    committed = commit;
  }
  reader.join();
}

class Folding : public testing::Test {
 protected:
  static constexpr size_t kBufferBytes = size_t{64} << 10;

  Folding() {
    MvccStore::Options options = StoreOptions(dir_.store());
    options.memtables = std::make_shared<GatedTables>(&gate_);
    AppliedState applied;
    database_ = Database::Open(options, &applied).value();
    folds_ = std::make_unique<FoldPipeline>(*database_, applied, kBufferBytes);
    writer_ = std::make_unique<RocksWriter>(*database_, *folds_);
  }

  absl::Status Commit() { return writer_->Commit(Index(++index_), Term(1)); }
  absl::Status FillABuffer(char letter) {
    MustPut(*writer_, "key", std::string(kBufferBytes, letter));
    return Commit();
  }
  void FoldAll() { CHECK_OK(folds_->FoldUpTo(folds_->progress().newest.number)); }
  uint64_t EntriesIn(ColumnFamily family) const {
    uint64_t entries = 0;
    CHECK(database_->db()->GetIntProperty(
        database_->handle(family), rocksdb::DB::Properties::kNumEntriesActiveMemTable, &entries));
    return entries;
  }
  static std::string ValueIn(const MvccStore::View& view, std::string_view key, int64_t at = 0) {
    const RangeResult result =
        MustRange(view, {.key = std::string(key), .range_end = {}, .revision = at});
    return result.kvs.empty() ? "none" : result.kvs[0].value.substr(0, 10);
  }
  std::string Newest(std::string_view key) const { return ValueIn(RocksView(folds_->Pin()), key); }

  StoreDir dir_;
  Gate gate_;
  std::unique_ptr<Database> database_;
  std::unique_ptr<FoldPipeline> folds_;
  std::unique_ptr<RocksWriter> writer_;
  uint64_t index_ = 0;
};

TEST_F(Folding, RocksDbGetsEachKeyOnceAndNoShortLivedRecords) {
  for (int i = 0; i < 50; ++i) {
    MustPut(*writer_, "key", std::to_string(i));
    writer_->PutNewMeta(fmt::format("answer{}", i), "yes");
    if (i > 0) writer_->DeleteMeta(fmt::format("answer{}", i - 1));
    ASSERT_TRUE(Commit().ok());
  }
  EXPECT_EQ(EntriesIn(ColumnFamily::kCurrent), 0);
  FoldAll();
  EXPECT_EQ(EntriesIn(ColumnFamily::kCurrent), 1);
  EXPECT_EQ(EntriesIn(ColumnFamily::kMeta), 4)
      << "the last answer, the applied state, the end of the history and the format";
  // A second fold of the same buffer writes only what is new. It must delete the record that
  // RocksDB got in the first fold.
  writer_->DeleteMeta("answer49");
  ASSERT_TRUE(Commit().ok());
  FoldAll();
  EXPECT_EQ(EntriesIn(ColumnFamily::kCurrent), 1);
  EXPECT_EQ(EntriesIn(ColumnFamily::kMeta), 7)
      << "also the deletion, the applied state and the end of the history";
}

TEST_F(Folding, AFoldedMetaRecordIsDeletedEvenIfRecreatedInBetween) {
  EXPECT_EQ(writer_->GetMeta("m").value(), std::nullopt);
  writer_->PutNewMeta("m", "1");
  ASSERT_TRUE(FillABuffer('a').ok());
  FoldAll();
  ASSERT_TRUE(Commit().ok());  // The writer stops using the folded buffer.
  EXPECT_EQ(writer_->GetMeta("m").value(), "1");
  writer_->DeleteMeta("m");
  writer_->PutNewMeta("m", "2");
  writer_->DeleteMeta("m");
  ASSERT_TRUE(FillABuffer('b').ok());
  FoldAll();
  EXPECT_EQ(RocksView(folds_->Pin()).GetMeta("m").value(), std::nullopt);
}

TEST_F(Folding, ABufferThatIsSealedDuringAFoldIsFoldedCompletely) {
  MustPut(*writer_, "key", "one");
  ASSERT_TRUE(Commit().ok());
  gate_.StopTheNextWrite();
  std::thread flush([&] { CHECK_OK(folds_->FoldUpTo(1)); });
  gate_.AwaitWrite();
  EXPECT_TRUE(FillABuffer('a').ok());
  gate_.Open();
  flush.join();
  FoldAll();
  EXPECT_EQ(folds_->buffers()->size(), 1);
  EXPECT_EQ(Newest("key"), "aaaaaaaaaa");
}

TEST_F(Folding, AWriterThatReleasesItsMemoryLetsGoOfItsBufferAndWritesOn) {
  MustPut(*writer_, "key", "before");
  ASSERT_TRUE(Commit().ok());
  const std::weak_ptr<WriteBuffer> buffer = folds_->buffers()->front();
  const AppliedState applied = folds_->progress().newest.applied;
  ASSERT_TRUE(writer_->ReleaseMemory().ok());
  EXPECT_TRUE(buffer.expired());
  EXPECT_EQ(folds_->progress().newest.applied, applied);
  EXPECT_EQ(Newest("key"), "before");
  MustPut(*writer_, "key", "after");
  ASSERT_TRUE(Commit().ok());
  EXPECT_EQ(Newest("key"), "after");
}

TEST_F(Folding, AFoldSkipsUncommittedWrites) {
  MustPut(*writer_, "key", "one");
  ASSERT_TRUE(Commit().ok());
  MustPut(*writer_, "key", "two");
  writer_->PutMeta("meta", "two");
  FoldAll();
  EXPECT_EQ(Newest("key"), "one");
  ASSERT_TRUE(database_->Flush().ok());
  CopyDirectoryInUse(dir_.store(), dir_ / "killed");
  const auto killed = MustOpen(dir_ / "killed");
  EXPECT_EQ(ValueIn(*killed->NewView(), "key"), "one");
  EXPECT_EQ(killed->NewView()->GetMeta("meta").value(), std::nullopt);
}

TEST_F(Folding, ADestroyedWriterDiscardsUncommittedWrites) {
  MustPut(*writer_, "key", "one");
  ASSERT_TRUE(Commit().ok());
  MustPut(*writer_, "key", "two");
  MustPut(*writer_, "new", "two");
  writer_ = nullptr;
  writer_ = std::make_unique<RocksWriter>(*database_, *folds_);
  MustPut(*writer_, "other", "three");
  ASSERT_TRUE(Commit().ok());
  EXPECT_EQ(Brief(MustRange(RocksView(folds_->Pin()), Everything())),
            (std::vector<std::string>{"key=one@2", "other=three@3"}));
}

TEST_F(Folding, CommitsAndReadsContinueUntilTooManyBuffersAwaitAFold) {
  gate_.StopTheNextWrite();
  ASSERT_TRUE(FillABuffer('a').ok());
  gate_.AwaitWrite();
  ASSERT_TRUE(FillABuffer('b').ok());
  MustPut(*writer_, "small", "fits");
  ASSERT_TRUE(Commit().ok());
  const RocksView view(folds_->Pin());
  EXPECT_EQ(ValueIn(view, "key", 2), "aaaaaaaaaa");
  EXPECT_EQ(Newest("key"), "bbbbbbbbbb");
  EXPECT_EQ(Newest("small"), "fits");

  std::thread third = StartUntilItWaits([&] {
    EXPECT_TRUE(FillABuffer('c').ok());
    EXPECT_GE(folds_->progress().folded.number, 1) << "it has not waited";
  });
  EXPECT_EQ(folds_->buffers()->size(), FoldPipeline::kSealedMax + 1);
  gate_.Open();
  third.join();
  EXPECT_TRUE(Eventually([&] { return folds_->buffers()->size() == 1; }));
  EXPECT_EQ(Newest("key"), "cccccccccc");
  EXPECT_EQ(ValueIn(view, "key"), "bbbbbbbbbb");
}

// A read of an old revision must not make the record cache believe that RocksDB still has the
// previous record.
TEST_F(Folding, AnOldReadThroughABufferDoesNotFillTheCache) {
  MustPut(*writer_, "key", "old");
  ASSERT_TRUE(Commit().ok());
  MustPut(*writer_, "filler", std::string(kBufferBytes, ' '));
  ASSERT_TRUE(Commit().ok());
  FoldAll();
  MustPut(*writer_, "key", std::string(RecordCache::kRecordBytesMax, 'n'));
  const RocksView before_its_fold = [&] {
    gate_.StopTheNextWrite();
    CHECK_OK(Commit());
    gate_.AwaitWrite();
    return RocksView(folds_->Pin());
  }();
  gate_.Open();
  FoldAll();
  EXPECT_EQ(ValueIn(before_its_fold, "key", 2), "old");
  EXPECT_EQ(Newest("key"), "nnnnnnnnnn");
}

TEST_F(Folding, AFailureStopsFoldsAndCommitsButNotReads) {
  MustPut(*writer_, "key", "one");
  ASSERT_TRUE(Commit().ok());
  const absl::Status full = database_->Fail(absl::ResourceExhaustedError("the disk is full"));
  EXPECT_EQ(folds_->FoldUpTo(1), full);
  EXPECT_EQ(FillABuffer('a'), full);
  EXPECT_EQ(Newest("key"), "one");
}

}  // namespace
}  // namespace holdfast::storage::mvcc
