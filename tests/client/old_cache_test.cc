// A start takes over the change log, the claim file and the journal of releases up to 1.0.0
// (docs/internals/old-disk-caches.md). The tests write those formats themselves.
#include <fcntl.h>
#include <sys/file.h>

#include <cerrno>
#include <cstdint>
#include <filesystem>
#include <memory>
#include <string>
#include <vector>

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "client/disk/cache_directory.h"
#include "client/disk/entry_codec.h"
#include "client/disk/generation_file.h"
#include "client/disk/record_log.h"
#include "client/disk/slot_file.h"
#include "client/disk/stored_claim.h"
#include "tests/client/cache_log_fixture.h"

namespace holdfast::test {
namespace {

using internal::ByteEncoder;
using internal::RecordLog;
using testing::ElementsAre;
using testing::IsEmpty;
using testing::Pointee;
using testing::SizeIs;

class OldCacheTest : public CacheLogTest {
 protected:
  // The cache file itself has not changed its format.
  OldCacheTest() {
    Begin();
    fs::remove(PathWith(".log"));
    fs::rename(PathWith(".good"), Path("000000000001.good"));
    file_ = mirror_;
  }

  std::string Path(const char* ending) const {
    return internal::CachePlace{dir_.path(), internal::CacheStem(kPrefix)}.PathOf(ending);
  }
  internal::StoredClaim ClaimAt(uint64_t revision) const {
    return internal::StoreClaim(InfoAt(revision).claim, machine_.surroundings());
  }
  // Returns the data after `from` has changed its first key at `revision`.
  static CachedMirror Changed(CachedMirror from, uint64_t revision, const std::string& value) {
    from.revision = revision - 1;
    from.Put(0, value);
    return from;
  }

  void AppendStep(uint32_t step, const CachedMirror& from, const CachedMirror& to, bool is_good) {
    ByteEncoder out;
    out.U8('S');
    out.U32(internal::ReadGenerationOutline(Path("000000000001.good"))->header_crc);
    out.U32(step);
    out.Digest(from.digest);
    out.Digest(to.digest);
    out.U64(to.revision);
    out.U8(is_good ? 1 : 0);
    Encode(ClaimAt(to.revision), out);
    out.Text("");
    out.U8(1);
    internal::EncodeEntry(to.records.begin()->second, /*attributes=*/false, out);
    CHECK(RecordLog(Path("000000000001.changes")).Append(out.bytes()).ok());
  }
  void AppendToJournal(const CachedMirror& from, const CachedMirror& to, uint64_t rejected = 0) {
    ByteEncoder out;
    out.U8(1);
    out.Digest(from.digest);
    out.Digest(to.digest);
    for (const uint64_t field : {to.store.cluster_id, to.store.incarnation, to.revision})
      out.U64(field);
    out.U8(0);
    out.U64(rejected);
    out.U32(1);
    internal::EncodeEntry(to.records.begin()->second, /*attributes=*/false, out);
    out.U32(0);
    out.U32(rejected == 0 ? 0 : 1);
    if (rejected != 0) out.Text("/config/withdrawn");
    CHECK(RecordLog(Path("journal")).Append(out.bytes()).ok());
  }
  void WriteClaimFile(uint64_t revision) {
    ByteEncoder out;
    out.U8(1);
    out.U64(1);
    out.Digest(file_.digest);
    Encode(ClaimAt(revision), out);
    const auto fd = internal::OpenFile(Path("claim"), O_RDWR | O_CREAT | O_TRUNC);
    CHECK(internal::WriteSlot(fd->get(), "", 1024, 1, out.bytes()).ok());
  }
  // Starts as if no process of this release had run before.
  absl::StatusOr<Loaded> FirstStart() const {
    for (const std::string& name : FilesWith(dir_.path(), ".v3."))
      fs::remove(dir_.path() + "/" + name);
    return Open()->Load(nullptr);
  }

  CachedMirror file_;
};

TEST_F(OldCacheTest, TheJournalLeadsToTheNewestDataOfAnyProcess) {
  const CachedMirror slow = Changed(file_, 202, "slow");
  const CachedMirror fast = Changed(file_, 203, "fast");
  AppendToJournal(file_, fast);
  AppendToJournal(file_, slow);
  const CachedMirror newest = Changed(fast, 206, "newest");
  AppendToJournal(fast, newest);
  AppendToJournal(slow, Changed(slow, 204, "older"));
  AppendToJournal(newest, newest, /*rejected=*/207);
  machine_.Advance(absl::Minutes(1));
  const Loaded loaded = FirstStart().value();
  EXPECT_EQ(DigestOf(loaded), newest.digest);
  EXPECT_FALSE(loaded.has_old_format);
  EXPECT_THAT(loaded.withdrawals.withdrawn, Pointee(ElementsAre("/config/withdrawn")));
  EXPECT_EQ(loaded.info.claim.proof, Proof::kProven);
  EXPECT_GE(AgeOf(loaded.info.claim), absl::Minutes(1));
}

// Another process was disconnected while the key changed and changed back, and has since renewed
// the claim of the cache file.
TEST_F(OldCacheTest, AnAgeIsNeverGivenToOlderRecordsOfTheJournal) {
  const auto start = [this](uint64_t claimed_revision) {
    WriteClaimFile(claimed_revision);
    const Loaded loaded = FirstStart().value();
    return std::pair(FirstValue(loaded), loaded.info.claim.proof);
  };
  const CachedMirror undone = Changed(file_, 203, "undone");
  AppendToJournal(file_, undone);
  EXPECT_EQ(start(202), std::pair(std::string("undone"), Proof::kProven));
  EXPECT_EQ(start(204), std::pair(std::string("vvvvvvvv"), Proof::kProven));
  // The withdrawal must stay, but the records that it names are older than the claim.
  AppendToJournal(undone, undone, /*rejected=*/205);
  EXPECT_EQ(start(204), std::pair(std::string("undone"), Proof::kUnknown));
  AppendToJournal(undone, Changed(undone, 206, "later"));
  EXPECT_EQ(start(204), std::pair(std::string("later"), Proof::kProven));
}

TEST_F(OldCacheTest, AJournalMayHaveATornEndButNoDamage) {
  const CachedMirror one = Changed(file_, 201, "one");
  AppendToJournal(file_, one);
  const size_t first = fs::file_size(Path("journal"));
  AppendToJournal(one, Changed(one, 202, "two"));
  std::string whole = ReadFile(Path("journal"));
  // The last bytes of a record are zeros anyway.
  for (size_t cut = first; cut < whole.size() - 40; cut += 7) {
    for (const char garbage : {'\0', '\1', '\xff'}) {
      WriteFile(Path("journal"), whole.substr(0, cut) + std::string(cut % 2 * first, garbage));
      ASSERT_EQ(FirstValue(FirstStart().value()), "one") << cut;
    }
  }
  whole[3] = '\5';
  WriteFile(Path("journal"), whole);
  EXPECT_FALSE(FirstStart().ok());
  fs::remove(Path("journal"));
  fs::create_symlink("outdated", Path("journal"));
  EXPECT_FALSE(FirstStart().ok());
}

TEST_F(OldCacheTest, ItsGoodStepIsTheFallbackUntilNewerDataIsGood) {
  const CachedMirror good = Changed(file_, 201, "good");
  AppendStep(1, file_, good, /*is_good=*/true);
  AppendStep(2, good, Changed(good, 202, "unproven"), /*is_good=*/false);
  const std::unique_ptr<LastGood> files = Open();
  ASSERT_EQ(FirstValue(files->Load(nullptr).value()), "unproven");
  ASSERT_EQ(files->NoteClaim(InfoAt(202)), absl::OkStatus());
  const auto only_good = [](const Loaded& data) {
    return data.good ? absl::OkStatus() : absl::AbortedError("unproven");
  };
  EXPECT_EQ(FirstValue(Open()->Load(only_good).value()), "good");
  ASSERT_EQ(files->MarkGood(202), absl::OkStatus());
  machine_.Advance(absl::Seconds(1));
  ASSERT_EQ(files->NoteClaim(InfoAt(202)), absl::OkStatus());
  EXPECT_THAT(FilesWith(dir_.path(), ".changes"), IsEmpty());
  EXPECT_THAT(Generations(), SizeIs(1));
}

TEST_F(OldCacheTest, ADecisionFileIsIgnoredAndRemoved) {
  const std::unique_ptr<LastGood> files = Open();
  ASSERT_TRUE(files->Load(nullptr).ok());
  ASSERT_EQ(Commit(*files, "first"), absl::OkStatus());
  ASSERT_TRUE(internal::OpenFile(Path("decision"), O_RDWR | O_CREAT).ok());
  EXPECT_EQ(FirstValue(Cached()), "first");
  machine_.Advance(absl::Seconds(1));
  ASSERT_EQ(Commit(*files, "second"), absl::OkStatus());
  EXPECT_FALSE(fs::exists(Path("decision")));
}

TEST_F(OldCacheTest, AFullDiskLeavesItUsable) {
  mirror_ = Changed(file_, 201, "revoked");
  mirror_.may_revoke = true;
  AppendToJournal(file_, mirror_);
  for (const std::string failing : {"append", "create"}) {
    LastGood::Options full = options();
    full.before_step = [&](auto step) { return step == failing || step == "create" ? ENOSPC : 0; };
    const std::unique_ptr<LastGood> files = Open(full);
    EXPECT_EQ(FirstValue(files->Load(nullptr).value()), "revoked");
    mirror_.Put(999, "");  // Only the revision changes.
    EXPECT_EQ(Log(*files, mirror_), absl::OkStatus());
    EXPECT_EQ(FirstValue(Open(full)->Load(nullptr).value()), "revoked");
    EXPECT_TRUE(absl::IsResourceExhausted(Save(*files, mirror_)));
    EXPECT_EQ(FirstValue(Open(full)->Load(nullptr).value()), "revoked");
  }
}

TEST_F(OldCacheTest, WorkersThatStartTogetherMakeOneCopy) {
  AppendToJournal(file_, Changed(file_, 201, "revoked"));
  LastGood::Options first = options();
  first.before_step = [this](std::string_view step) {
    EXPECT_EQ(FirstValue(Cached()), "revoked") << step;
    return 0;
  };
  ASSERT_TRUE(Open(first)->Load(nullptr).ok());
  EXPECT_THAT(FilesWith(dir_.path(), ".v3."), SizeIs(2)) << "a cache file and its log";
}

TEST_F(OldCacheTest, ARunningProcessOfTheEarlierReleaseKeepsItsFiles) {
  internal::Fd running = internal::OpenFile(Path("trial-1-2"), O_RDWR | O_CREAT).value();
  ASSERT_EQ(flock(running.get(), LOCK_EX), 0);
  mirror_.may_revoke = true;
  const std::unique_ptr<LastGood> files = Open();
  ASSERT_TRUE(files->Load(nullptr).ok());
  ASSERT_EQ(Commit(*files, "ours"), absl::OkStatus());
  AppendToJournal(file_, mirror_);
  EXPECT_EQ(FirstValue(Cached()), "ours");
  AppendToJournal(mirror_, Changed(mirror_, 202, "theirs"));
  EXPECT_EQ(FirstValue(Cached()), "theirs") << "a start has the revocations of both";
  running = internal::Fd();
  machine_.Advance(absl::Seconds(1));
  mirror_.Put(0, "theirs");
  ASSERT_EQ(Commit(*files, "alone"), absl::OkStatus());
  EXPECT_FALSE(fs::exists(Path("journal")));
  EXPECT_FALSE(fs::exists(Path("000000000001.good"))) << "it would lack the last revocation";
}

}  // namespace
}  // namespace holdfast::test
