// Compares the merge of a full backup and its increments with a model of the store.
#include "ctl/backup/backup_merge.h"

#include <cstdint>
#include <filesystem>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "base/check.h"
#include "base/rng.h"
#include "tests/scratch_dir.h"
#include "tests/seed.h"

namespace holdfast::ctl {
namespace {

// Writes a full backup and three increments of random changes. Each file has one lease and, if its
// format allows, one user, both named after its revision.
class RandomBackups {
 public:
  using Records = std::map<std::string, std::string>;
  static constexpr int64_t kRevisionsPerFile = 40;

  explicit RandomBackups(uint64_t seed, uint32_t format = protocol::IncrementFormat(true))
      : rng_(seed), format_(format) {
    for (int file = 0; file < 4; ++file) WriteFile(file == 0 ? 0 : revision_);
  }

  int64_t first() const { return 1 + kRevisionsPerFile; }
  int64_t last() const { return revision_; }
  const std::vector<std::string>& paths() const { return paths_; }
  const Records& RecordsAt(int64_t revision) const { return history_.at(revision); }

  VerifiedChain ChainTo(int64_t revision) const {
    const int64_t files = (revision - 2) / kRevisionsPerFile + 1;
    auto chain =
        VerifyChain({.paths = {paths_.begin(), paths_.begin() + files}, .revision = revision}, "");
    CHECK_OK(chain.status());
    return *std::move(chain);
  }

 private:
  void AddRevision(backup::v1::Revisions::Revision* out) {
    out->set_revision(++revision_);
    for (uint64_t left = 1 + rng_.Below(3); left > 0; --left) {
      mvccpb::Event& event = *out->add_events();
      mvccpb::KeyValue& kv = *event.mutable_kv();
      kv.set_key(std::string(1, static_cast<char>(rng_.Below(4) * 80)) +
                 std::string(rng_.Below(12), 'k'));
      kv.set_mod_revision(revision_);
      if (rng_.Below(4) == 0) {
        event.set_type(mvccpb::Event::DELETE);
        records_.erase(kv.key());
        continue;
      }
      kv.set_create_revision(1);
      kv.set_version(revision_);
      kv.set_value(std::string(rng_.Below(rng_.Below(8) == 0 ? 100'000 : 20), 'v'));
      records_[kv.key()] = kv.SerializeAsString();
    }
    history_[revision_] = records_;
  }

  void WriteFile(int64_t after) {
    std::vector<backup::v1::Frame> frames;
    for (int64_t i = 0; i < kRevisionsPerFile; ++i) {
      auto& revision = *frames.emplace_back().mutable_revisions()->add_revisions();
      AddRevision(&revision);
      if (!protocol::BackupSpansFrames(format_) || revision.events_size() == 1) continue;
      backup::v1::Frame rest = frames.back();
      revision.mutable_events()->DeleteSubrange(1, revision.events_size() - 1);
      rest.mutable_revisions()->mutable_revisions(0)->mutable_events()->DeleteSubrange(0, 1);
      frames.push_back(std::move(rest));
    }
    if (after == 0) {
      frames.assign(1, {});
      for (const auto& [key, bytes] : records_)
        CHECK(frames[0].mutable_records()->add_kvs()->ParseFromString(bytes));
    }
    if (protocol::BackupHasAuth(format_)) {
      backup::v1::Auth& auth = *frames.emplace_back().mutable_auth();
      auth.add_items()->mutable_state()->set_revision(static_cast<uint64_t>(revision_));
      auth.add_items()->mutable_user()->set_name(fmt::to_string(revision_));
    }
    backup::v1::Header header;
    header.set_format(format_);
    header.set_after_revision(after);
    header.set_revision(revision_);
    const auto file = DurableFile::Create(paths_.emplace_back(dir_ / fmt::to_string(revision_)));
    CHECK_OK(file.status());
    BackupWriter writer(file->get(), header);
    for (const backup::v1::Frame& frame : frames) CHECK_OK(writer.Write(frame));
    CHECK_OK(writer.WriteLeases({{revision_, 60}}));
    CHECK_OK(writer.Finish());
    CHECK_OK((*file)->Commit());
  }

  ScratchDir dir_;
  base::Rng rng_;
  const uint32_t format_;
  int64_t revision_ = 1;
  Records records_;
  std::map<int64_t, Records> history_;
  std::vector<std::string> paths_;
};

std::string MergedBytes(const VerifiedChain& chain, size_t index_bytes_max) {
  std::string bytes;
  const auto append = [&bytes](std::string_view more) {
    bytes.append(more);
    return absl::OkStatus();
  };
  const auto summary = MergeBackups(chain, append, index_bytes_max);
  CHECK_OK(summary.status());
  Sha256 hash;
  hash.Add(bytes);
  EXPECT_EQ(summary->sha256, hash.Finish());
  EXPECT_EQ(summary->bytes, bytes.size());
  return bytes;
}

TEST(BackupMerge, GivesTheStateOfEveryRevision) {
  const RandomBackups backups(TestSeed());
  for (int64_t revision = backups.first(); revision <= backups.last(); ++revision) {
    const VerifiedChain chain = backups.ChainTo(revision);
    const std::string bytes = MergedBytes(chain, kMergeIndexBytesMax);
    RandomBackups::Records records;
    std::vector<int64_t> leases;
    const auto info = ReadBackup(base::SourceOf(bytes), [&](const backup::v1::Frame& frame) {
      for (const auto& kv : frame.records().kvs()) records[kv.key()] = kv.SerializeAsString();
      for (const auto& lease : frame.leases().leases()) leases.push_back(lease.id());
      return absl::OkStatus();
    });
    ASSERT_TRUE(info.ok()) << info.status();
    EXPECT_EQ(info->header.revision(), revision);
    EXPECT_TRUE(records == backups.RecordsAt(revision)) << revision;
    EXPECT_EQ(info->auth, chain.sources.back().info.auth);
    // Between two files, the leases of both may have existed.
    const int64_t end = chain.sources.back().info.header.revision();
    std::vector<int64_t> expected = {end};
    if (revision < end) expected.insert(expected.begin(), end - RandomBackups::kRevisionsPerFile);
    EXPECT_EQ(leases, expected);
  }
}

TEST(BackupMerge, ReadsEveryFormat) {
  for (uint32_t format = protocol::kBackupFormat; format <= protocol::kBackupFormatMax; ++format) {
    const RandomBackups backups(TestSeed(), format);
    const std::string bytes = MergedBytes(backups.ChainTo(backups.last()), kMergeIndexBytesMax);
    RandomBackups::Records records;
    const auto info = ReadBackup(base::SourceOf(bytes), [&](const backup::v1::Frame& frame) {
      for (const auto& kv : frame.records().kvs()) records[kv.key()] = kv.SerializeAsString();
      return absl::OkStatus();
    });
    ASSERT_TRUE(info.ok()) << format << ": " << info.status();
    EXPECT_TRUE(records == backups.RecordsAt(backups.last())) << format;
    EXPECT_EQ(info->auth.has_value(), protocol::BackupHasAuth(format)) << format;
  }
}

TEST(BackupMerge, GivesTheSameBytesWithAnyMemory) {
  for (const uint64_t seed : TestSeeds(3)) {
    const RandomBackups backups(seed);
    const VerifiedChain chain = backups.ChainTo(backups.last() - 1);
    for (const size_t bytes_max : {size_t{1}, size_t{500}, size_t{3000}})
      EXPECT_TRUE(MergedBytes(chain, bytes_max) == MergedBytes(chain, kMergeIndexBytesMax)) << seed;
  }
}

TEST(BackupMerge, FailsIfAFileIsReplacedAfterItsVerification) {
  for (const size_t file : {size_t{0}, size_t{2}}) {
    const RandomBackups backups(TestSeed());
    const RandomBackups others(TestSeed() + 1);
    const VerifiedChain chain = backups.ChainTo(backups.last());
    std::filesystem::rename(others.paths()[file], backups.paths()[file]);
    const auto merged = MergeBackups(chain, [](std::string_view) { return absl::OkStatus(); });
    EXPECT_TRUE(absl::IsDataLoss(merged.status())) << merged.status();
  }
}

}  // namespace
}  // namespace holdfast::ctl
