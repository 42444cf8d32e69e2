#include "server/doctor/store_usage.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "holdfast/command.pb.h"
#include "tests/scratch_dir.h"

namespace holdfast::server {
namespace {

class StoreUsage : public ::testing::Test {
 protected:
  // Writes keys of 1 KiB with their values, each in a revision of its own.
  void Write(const std::string& prefix, int keys, const std::string& user = "",
             absl::Duration ago = absl::Seconds(30)) {
    command::v1::Note note;
    note.set_user(user);
    note.set_at_ms(absl::ToUnixMillis(now_ - ago));
    const auto writer = store_->NewWriter();
    for (int i = 0; i < keys; ++i) {
      const int64_t before = writer->revision();
      const std::string key = fmt::format("{}{}", prefix, i);
      writer->BeginRevision();
      ASSERT_TRUE(writer->Put(key, std::string(1024 - key.size(), 'v'), 0, nullptr).ok());
      writer->EndRevision();
      note.set_from(fmt::format("10.0.0.5:{}", 5000 + i));
      writer->NoteRevisions(before, note.SerializeAsString());
    }
    ASSERT_TRUE(writer->Commit(Index(++index_), Term(1)).ok());
  }
  std::string Prefixes(const UsageLimits& limits = {}) {
    return DescribeLargestPrefixes(*store_->NewView(), limits);
  }
  std::string Writers(std::string_view prefix = "", const UsageLimits& limits = {}) {
    return DescribeBusiestWriters(*store_->NewView(), prefix, now_, limits);
  }

  const absl::Time now_ = absl::FromUnixSeconds(1'800'000'000);
  const ScratchDir dir_;
  const std::unique_ptr<storage::MvccStore> store_ =
      storage::MvccStore::Open({.dir = dir_ / "db"}).value();
  uint64_t index_ = 0;
};

TEST_F(StoreUsage, AnEmptyStoreHasNothingToName) { EXPECT_EQ(Prefixes() + Writers(), ""); }

TEST_F(StoreUsage, APrefixIsAsDeepAsItsDataStandsOut) {
  Write("/registry/events/", 50);
  Write("/registry/pods/", 5);
  for (int job = 0; job < 20; ++job) Write(fmt::format("/jobs/{}/", job), 1);
  Write("flat", 10);
  EXPECT_EQ(Prefixes(),
            "The largest prefixes: /registry/events/ (50 KiB), /jobs/ (20 KiB), keys without a "
            "prefix (10 KiB)");
}

TEST_F(StoreUsage, AScanThatIsCutShortStillFindsTheLargestAtTheEnd) {
  Write("/a/", 30);
  Write("/b/", 5);
  Write("/z/", 500);
  EXPECT_EQ(Prefixes({.bytes = 100 << 10, .bytes_per_record = 0, .bytes_per_turn = 10 << 10}),
            "The largest prefixes (the scan was cut short): /z/ (at least 65 KiB), /a/ (at least "
            "30 KiB), /b/ (at least 5 KiB)");
  EXPECT_EQ(Prefixes({.bytes_per_turn = 10 << 10}),
            "The largest prefixes: /z/ (500 KiB), /a/ (30 KiB), /b/ (5 KiB)");
  EXPECT_THAT(Prefixes({.names = 2}), ::testing::HasSubstr("cut short"));
}

TEST_F(StoreUsage, WritersAreCountedByUserAndHostInTheRecentHistory) {
  Write("/old/", 100, "retired", absl::Hours(1));
  Write("/jobs/", 20, "batch");
  Write("/c/", 2, "batch");
  Write("/c/", 3);
  EXPECT_EQ(Writers(),
            "The busiest writers of the last 15m: batch at 10.0.0.5 (22 KiB, most of all to "
            "/jobs/), a client at 10.0.0.5 (3 KiB, to /c/)");
  EXPECT_EQ(Writers("/jobs/"),
            "The busiest writers of the last 15m: batch at 10.0.0.5 (20 KiB, to /jobs/)");
  EXPECT_EQ(Writers("", {.bytes = 2 << 10, .bytes_per_record = 0}),
            "The busiest writers of the last 30s (the scan was cut short): a client at 10.0.0.5 (2 "
            "KiB, to /c/)");
}

TEST_F(StoreUsage, NamesStayText) {
  Write("/\x1b[2J\xff/", 1, "a\nb");
  EXPECT_THAT(Writers(), ::testing::HasSubstr(R"(a\x0ab at 10.0.0.5 (1 KiB, to /\x1b[2J\xff/))"));
}

}  // namespace
}  // namespace holdfast::server
