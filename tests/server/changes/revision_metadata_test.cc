// Tests the storage of revision metadata, and the lookup of revisions by its timestamps (Changes
// H1).
#include <atomic>
#include <string>

#include <gtest/gtest.h>

#include "server/changes/revision_lookup.h"
#include "storage/mvcc/mvcc_notes.h"
#include "tests/scratch_dir.h"
#include "tests/server/changes/change_world.h"

namespace holdfast::server {
namespace {

std::string MetadataFrom(const storage::MvccStore& store, int64_t revision) {
  const auto metadata = store.NewView()->FindNote(revision).value();
  return metadata.has_value() ? fmt::format("{}:{}", metadata->revision, metadata->bytes) : "none";
}

void WriteWithMetadata(storage::MvccStore::Writer& writer, const std::string& metadata) {
  writer.BeginRevision();
  CHECK_OK(writer.Put("k", "v", 0, nullptr));
  writer.EndRevision();
  if (!metadata.empty()) writer.NoteRevisions(writer.revision() - 1, metadata);
}

TEST(StoredMetadata, EachRevisionOfABatchFindsItsOwnAlsoAfterARestart) {
  const ScratchDir dir;
  {
    const auto store = testing::OpenStore(dir / "db");
    const auto writer = store->NewWriter();
    for (const char* metadata : {"x", "x", "", "x", "y", ""}) WriteWithMetadata(*writer, metadata);
    ASSERT_TRUE(writer->Commit(Index(1), Term(1)).ok());
    WriteWithMetadata(*writer, "y");
    ASSERT_TRUE(writer->Commit(Index(2), Term(1)).ok());
  }
  const auto store = testing::OpenStore(dir / "db");
  std::string all;
  for (int64_t revision = 1; revision <= 9; ++revision) all += MetadataFrom(*store, revision) + " ";
  EXPECT_EQ(all, "2:x 2:x 3:x 5:x 5:x 6:y 8:y 8:y none ");
}

TEST(StoredMetadata, ConsecutiveEqualEntriesAreStoredOnce) {
  storage::mvcc::NoteRuns runs;
  for (int64_t revision = 2; revision < 100; ++revision) runs.Add(revision, revision, "note");
  const std::string bytes(runs.Finish());
  EXPECT_EQ(bytes.size(), 7);
  for (size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_FALSE(storage::mvcc::DecodeNote(bytes.substr(0, size), 2).has_value());
  }
}

TEST(StoredMetadata, CompactionFreesAllButThatOfTheOldestRevision) {
  const ScratchDir dir;
  const auto store = testing::OpenStore(dir / "db");
  const auto writer = store->NewWriter();
  base::Rng rng(1);
  std::string metadata;
  for (uint64_t index = 1; index <= 2000; ++index) {
    for (metadata.clear(); metadata.size() < 500;)
      metadata.push_back(static_cast<char>(rng.Next()));
    WriteWithMetadata(*writer, metadata);
    ASSERT_TRUE(writer->Commit(Index(index), Term(1)).ok());
  }
  ASSERT_TRUE(store->Flush().ok());
  const uint64_t before = store->current_bytes();
  ASSERT_TRUE(writer->Compact(2001).ok());
  ASSERT_TRUE(writer->Commit(Index(2001), Term(1)).ok());
  std::atomic<bool> never = false;
  ASSERT_TRUE(store->Defragment(&never).ok());
  EXPECT_LT(store->current_bytes(), before / 10);
  EXPECT_EQ(MetadataFrom(*store, 1), "2001:" + metadata);
}

class RevisionLookup : public ::testing::Test, protected testing::ChangeWorld {
 protected:
  // Returns the revision at `ms` milliseconds after kBeginMs, or the error message.
  std::string At(int64_t ms) const {
    v1::Moment moment;
    moment.set_unix_ms(kBeginMs + ms);
    const auto found = RevisionOf(*view(), moment, absl::FromUnixMillis(now_ms));
    return found.ok() ? std::to_string(*found) : std::string(found.status().message());
  }
  void PutSome(int count) {
    for (int i = 0; i < count; ++i) Put("k", "v");
  }
};

TEST_F(RevisionLookup, ATimeMapsToTheLastRevisionWrittenByThen) {
  EXPECT_EQ(At(0), "1");
  PutSome(20);
  for (int64_t second = 0; second <= 20; ++second) {
    EXPECT_EQ(At(second * kStepMs), std::to_string(second + 1));
    EXPECT_EQ(At(second * kStepMs + 999), std::to_string(second + 1));
  }
  EXPECT_EQ(At(3'600'000),
            "holdfast: 2001-09-09T02:46:40Z is in the future: this member's clock shows "
            "2001-09-09T01:47:00Z");
}

TEST_F(RevisionLookup, ATimeBeforeTheHistoryIsAnError) {
  PutSome(10);
  ChangeWorld::Run("compaction { revision: 6 }");
  EXPECT_EQ(At(5000), "6");
  EXPECT_EQ(At(4999),
            "holdfast: the history does not reach back to 2001-09-09T01:46:44Z: it begins at "
            "revision 6, written at 2001-09-09T01:46:45Z");
}

TEST_F(RevisionLookup, ATimeNextToRevisionsOfAnOlderReleaseIsAnError) {
  for (const bool old : {true, false, true, false, true}) {
    old_release = old;
    PutSome(3);
  }
  for (int64_t second = 0; second <= 15; ++second) {
    const bool known = second == 4 || second == 5 || second == 10 || second == 11;
    const std::string found = At(second * kStepMs);
    EXPECT_TRUE(known ? found == std::to_string(second + 1)
                      : found.ends_with("specify a revision instead"))
        << second << ": " << found;
  }
  EXPECT_FALSE(History({}).value().revisions(0).has_note());
}

}  // namespace
}  // namespace holdfast::server
