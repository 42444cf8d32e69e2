// Tests that a scan that cannot read a block of a table returns an error, and never a shorter
// result.
#include <fmt/format.h>
#include <gtest/gtest.h>
#include <rocksdb/db.h>
#include <rocksdb/metadata.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "storage/damage.h"
#include "storage/mvcc/mvcc_codec.h"
#include "storage/mvcc/mvcc_database.h"
#include "storage/mvcc/mvcc_store.h"
#include "tests/storage/mvcc/mvcc_test_util.h"

namespace holdfast::storage {
namespace {

constexpr int kTablesPerLevel = 3;
constexpr int kKeysPerTable = 12;
constexpr size_t kLongValueBytes = 3000;
// This is smaller than any data block, so that each block gets a flipped bit.
constexpr uint64_t kFlipEveryBytes = 2500;

// Leaves several tables in one level of both column families, because only then does RocksDB step
// from one file to the next. `paths` receives them.
void FillLevels(const std::string& dir, std::vector<std::filesystem::path>* paths,
                int64_t compact_revision = 0) {
  {
    MvccStore::Options options = StoreOptions(dir);
    options.segments.block_bytes = 1;  // Each event has an entry in the history's index.
    const auto store = MustOpen(options);
    const auto writer = store->NewWriter();
    for (int table = 0; table < kTablesPerLevel; ++table) {
      for (int key = 0; key < kKeysPerTable; ++key) {
        MustPut(*writer, fmt::format("k{}/{:02}", table, key), std::string(kLongValueBytes, 'v'));
      }
      MustCommit(*writer, table + 1);
      ASSERT_TRUE(store->Flush().ok());
    }
  }
  {
    AppliedState applied;
    const auto database = mvcc::Database::Open(StoreOptions(dir), &applied);
    ASSERT_TRUE(database.ok()) << database.status();
    rocksdb::DB* const db = (*database)->db();
    rocksdb::CompactionOptions uncompressed;
    uncompressed.compression = rocksdb::kNoCompression;
    for (rocksdb::ColumnFamilyHandle* family : {(*database)->current(), (*database)->history()}) {
      rocksdb::ColumnFamilyMetaData tables;
      db->GetColumnFamilyMetaData(family, &tables);
      const auto& newest_first = tables.levels.front().files;
      ASSERT_EQ(newest_first.size(), kTablesPerLevel);
      const int last_level = db->NumberLevels(family) - 1;
      for (auto file = newest_first.rbegin(); file != newest_first.rend(); ++file) {
        ASSERT_TRUE(db->CompactFiles(uncompressed, family, {file->name}, last_level).ok());
      }
      db->GetColumnFamilyMetaData(family, &tables);
      ASSERT_EQ(tables.levels.back().files.size(), kTablesPerLevel);
      for (const auto& file : tables.levels.back().files) paths->emplace_back(dir + file.name);
    }
  }
  if (compact_revision == 0) return;
  const auto store = MustOpen(dir);
  const auto writer = store->NewWriter();
  ASSERT_TRUE(writer->Compact(compact_revision).ok());
  MustCommit(*writer, kTablesPerLevel + 1);
  ASSERT_TRUE(store->Flush().ok());
}

void FlipBitAt(const std::filesystem::path& path, uint64_t offset) {
  std::fstream file(path, std::ios::in | std::ios::out | std::ios::binary);
  const auto at = static_cast<std::streamoff>(offset);
  const int byte = file.seekg(at).get();
  ASSERT_TRUE(file.seekp(at).put(static_cast<char>(byte ^ 1)).flush());
}

struct CountingScan {
  std::string name;
  std::function<absl::Status(MvccStore& store, int64_t* count)> run;
  int errors = 0;
};

std::vector<CountingScan> EveryKindOfScan() {
  const auto counter = [](int64_t* count) {
    return [count](const auto&...) { return ++*count > 0; };
  };
  const auto any_key = [](std::string_view) { return true; };
  return {
      {"range",
       [](MvccStore& store, int64_t* count) {
         RangeResult result;
         absl::Status status = store.NewView()->Range(Everything(), &result);
         *count = std::ssize(result.kvs);
         return status;
       }},
      {"records", [=](MvccStore& store,
                      int64_t* count) { return store.NewView()->ScanRecords("", counter(count)); }},
      {"changed keys",
       [=](MvccStore& store, int64_t* count) {
         return store.NewView()->ScanChanged(KeySpan::Of("k", "l"), 0, counter(count));
       }},
      {"history",
       [=](MvccStore& store, int64_t* count) {
         return store.NewView()->ScanHistory(1, any_key, counter(count));
       }},
      {"history backwards",
       [=](MvccStore& store, int64_t* count) {
         return store.NewView()->ScanHistoryBack(INT64_MAX, any_key, counter(count));
       }},
      {"delete",
       [](MvccStore& store, int64_t* count) {
         const auto writer = store.NewWriter();  // It is never committed.
         writer->BeginRevision();
         const absl::StatusOr<int64_t> deleted = writer->DeleteRange("k", "l", nullptr);
         *count = deleted.value_or(0);
         return deleted.status();
       }},
  };
}

TEST(MvccReadErrors, AScanOverAnUnreadableBlockIsCompleteOrFails) {
  const StoreDir dir;
  std::vector<std::filesystem::path> tables;
  ASSERT_NO_FATAL_FAILURE(FillLevels(dir.store(), &tables));
  ASSERT_EQ(tables.size(), 2 * kTablesPerLevel);
  std::vector<CountingScan> scans = EveryKindOfScan();
  for (const std::filesystem::path& table : tables) {
    // A table of the history's index has a single block.
    const uint64_t end = std::min(kKeysPerTable * kLongValueBytes, file_size(table));
    for (uint64_t at = 0; at < end; at += kFlipEveryBytes) {
      SCOPED_TRACE(fmt::format("{}, byte {}", table.filename().string(), at));
      FlipBitAt(table, at);
      const auto store = MvccStore::Open(StoreOptions(dir.store()));
      ASSERT_TRUE(store.ok() || DamageOf(store.status()).has_value()) << store.status();
      for (CountingScan& scan : scans) {
        int64_t count = 0;
        const absl::Status status = store.ok() ? scan.run(**store, &count) : store.status();
        if (status.ok()) {
          EXPECT_EQ(count, kTablesPerLevel * kKeysPerTable) << scan.name;
        } else {
          EXPECT_TRUE(DamageOf(status).has_value()) << scan.name << ": " << status;
          scan.errors += store.ok() ? 1 : 0;
        }
      }
      FlipBitAt(table, at);
    }
  }
  // The open itself fails for the last table of the index.
  for (const CountingScan& scan : scans) EXPECT_GE(scan.errors, kTablesPerLevel - 1) << scan.name;
}

// Iterators ignore range deletes, so each scan has to stop at the compact revision by itself.
TEST(MvccReadErrors, NoScanShowsCompactedHistoryThatIsStillInATable) {
  constexpr int64_t kCompact = 20;
  const StoreDir dir;
  std::vector<std::filesystem::path> tables;
  ASSERT_NO_FATAL_FAILURE(FillLevels(dir.store(), &tables, kCompact));
  const auto store = MustOpen(dir.store());
  const auto view = store->NewView();
  const auto any_key = [](std::string_view) { return true; };
  int64_t lowest = INT64_MAX;
  const auto track_lowest = [&lowest](const EventView& event) {
    lowest = std::min(lowest, event.revision);
    return true;
  };
  ASSERT_TRUE(view->ScanHistoryBack(INT64_MAX, any_key, track_lowest).ok());
  EXPECT_EQ(lowest, kCompact + 1);
  ASSERT_TRUE(view->ScanHistory(kCompact, any_key, track_lowest).ok());
  EXPECT_EQ(lowest, kCompact);
  EXPECT_TRUE(absl::IsOutOfRange(view->ScanHistory(kCompact - 1, any_key, track_lowest)));
}

TEST(MvccReadErrors, ADeletedValueThatWasDroppedIsCompactedAndNeverMissing) {
  const StoreDir dir;
  MvccStore::Options options = SegmentedOptions(dir.store());
  options.room_for_deleted = [] { return kLongValueBytes * 3 / 2; };
  auto store = MustOpen(options);
  auto writer = store->NewWriter();
  for (const char* key : {"a", "b"}) MustPut(*writer, key, std::string(kLongValueBytes, 'v'));
  MustCommit(*writer, 1);
  // A start begins a new segment, which needs its own copies of the deleted values.
  const auto restart = [&] {
    ASSERT_TRUE(store->Flush().ok());
    writer.reset();
    store.reset();
    store = MustOpen(options);
    writer = store->NewWriter();
  };
  restart();
  MustDelete(*writer, "a");  // Revision 4. This value fits the limit for deleted values.
  MustDelete(*writer, "b");
  MustCommit(*writer, 2);
  restart();
  EXPECT_EQ(store->last_dropping_revision(), 5);

  const auto read_at_3 = [&store](const char* key) {
    RangeResult result;
    absl::Status status =
        store->NewView()->Range({.key = key, .range_end = "", .revision = 3}, &result);
    EXPECT_EQ(result.kvs.size(), status.ok() ? 1 : 0);
    return status;
  };
  const auto visit = [](const EventView&) { return true; };
  const auto scan = [&](int64_t from, bool previous) {
    return store->NewView()->ScanHistory(
        from, [=](std::string_view) { return previous; }, visit);
  };
  EXPECT_TRUE(read_at_3("a").ok());
  EXPECT_EQ(read_at_3("b").message(), absl::string_view(kCompactedText.data()));
  EXPECT_TRUE(absl::IsOutOfRange(store->NewView()->ScanKeyHistory("b", 0, visit)));
  EXPECT_TRUE(absl::IsOutOfRange(scan(2, /*previous=*/true)));
  EXPECT_TRUE(scan(2, /*previous=*/false).ok());
  ASSERT_TRUE(writer->Compact(5).ok());
  MustCommit(*writer, 3);
  EXPECT_TRUE(scan(5, /*previous=*/true).ok());
}

TEST(MvccEnv, RocksDbCannotDeleteTheLiveManifest) {
  const StoreDir dir;
  AppliedState applied;
  const auto database = mvcc::Database::Open(StoreOptions(dir.store()), &applied);
  ASSERT_TRUE(database.ok()) << database.status();
  std::string live;
  ASSERT_TRUE(std::ifstream(dir.store() + "/CURRENT") >> live);
  const std::string obsolete = dir.store() + "/MANIFEST-999999";
  std::filesystem::copy_file(dir.store() + "/" + live, obsolete);
  rocksdb::Env* const env = (*database)->db()->GetEnv();
  EXPECT_FALSE(env->DeleteFile(dir.store() + "/" + live).ok());
  EXPECT_TRUE(std::filesystem::exists(dir.store() + "/" + live));
  EXPECT_TRUE(env->DeleteFile(obsolete).ok());
}

}  // namespace
}  // namespace holdfast::storage
