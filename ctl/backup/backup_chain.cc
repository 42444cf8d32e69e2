#include "ctl/backup/backup_chain.h"

#include <algorithm>
#include <functional>
#include <utility>

#include <fmt/format.h>

#include "ctl/backup/backup_directory.h"
#include "protocol/account_changes.h"
#include "protocol/staging_prefixes.h"

namespace holdfast::ctl {
namespace {

using FrameVisitor = std::function<absl::Status(const backup::v1::Frame&)>;

// Adds what `frame` says about accounts, leases and users. The revision of `chain` is 0 for the
// newest.
void NoteFrame(const backup::v1::Frame& frame, VerifiedChain* chain) {
  const auto inspect = [chain](const mvccpb::KeyValue& kv) {
    chain->has_accounts = chain->has_accounts || protocol::IsAccountRecord(kv.key(), kv.value());
    // The record of a deletion has only a key.
    if (kv.version() == 0 || (chain->revision != 0 && kv.mod_revision() > chain->revision)) return;
    chain->had_attributes |= kv.holdfast_expires() != 0 || !kv.holdfast_metadata().empty();
    if (kv.key().starts_with(protocol::kRuleKeys))
      chain->rule_records.emplace(kv.key(), kv.value());
  };
  std::ranges::for_each(frame.records().kvs(), inspect);
  for (const auto& revision : frame.revisions().revisions()) {
    for (const mvccpb::Event& event : revision.events()) inspect(event.kv());
  }
  // A file that ends after the revision no longer lists the leases that have ended in between.
  if (frame.has_header() && (chain->revision == 0 || frame.header().revision() <= chain->revision))
    chain->ttl_by_lease.clear();
  for (const auto& lease : frame.leases().leases())
    chain->ttl_by_lease[lease.id()] = lease.granted_ttl_s();
  if (frame.auth().items().empty()) return;
  if (frame.auth().items(0).has_state()) chain->auth.clear();
  chain->auth.push_back(frame);
}

absl::StatusOr<BackupSource> CopyStream(const std::string& path, const std::string& dir,
                                        const FrameVisitor& visit) {
  const auto from = OpenSource(path);
  if (!from.ok()) return from.status();
  auto copy = DurableFile::Create(dir + "/new");
  if (!copy.ok()) return copy.status();
  absl::Status disk;
  auto info = ReadBackup(
      [&](char* out, size_t n) -> absl::StatusOr<size_t> {
        const absl::StatusOr<size_t> got = (*from)(out, n);
        if (got.ok()) disk = (*copy)->Write({out, *got});
        return disk.ok() ? got : disk;
      },
      visit);
  if (!disk.ok()) return disk;
  if (!info.ok()) return About(path == "-" ? "standard input" : path, info.status());
  return BackupSource{path, *std::move(info), *std::move(copy)};
}

absl::StatusOr<BackupSource> ReadSource(const std::string& path, const std::string& dir,
                                        const FrameVisitor& visit) {
  if (IsStream(path)) return CopyStream(path, dir, visit);
  auto info = ReadBackup(path, visit);
  if (!info.ok()) return info.status();
  return BackupSource{path, *std::move(info)};
}

}  // namespace

absl::StatusOr<VerifiedChain> VerifyChain(const RestoreChain& chain, const std::string& dir) {
  VerifiedChain verified;
  verified.revision = chain.revision;
  std::vector<BackupSource>& sources = verified.sources;
  for (const std::string& path : chain.paths) {
    auto source = ReadSource(path, dir, [&verified](const backup::v1::Frame& frame) {
      NoteFrame(frame, &verified);
      return absl::OkStatus();
    });
    if (!source.ok()) return source.status();
    if (!sources.empty()) {
      const absl::Status follows = CheckFollows(source->info, sources.back().info.header);
      if (!follows.ok()) return About(path, follows);
    }
    sources.push_back(*std::move(source));
  }
  if (sources.front().info.header.after_revision() != 0) {
    return absl::FailedPreconditionError(
        fmt::format("{} is an incremental backup: give its directory instead, which also contains "
                    "the full backup",
                    chain.paths.front()));
  }
  const int64_t first = sources.front().info.header.revision();
  const int64_t last = sources.back().info.header.revision();
  if (verified.revision == 0) verified.revision = last;
  if (verified.revision < first || verified.revision > last) {
    return absl::FailedPreconditionError(fmt::format(
        "the backup contains revisions {} to {}, but not {}", first, last, chain.revision));
  }
  return verified;
}

}  // namespace holdfast::ctl
