#include "client/disk/trial_file.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <tuple>
#include <utility>

#include <fmt/format.h>

#include "base/rng.h"
#include "client/disk/byte_codec.h"
#include "client/disk/cache_directory.h"
#include "client/disk/slot_file.h"

namespace holdfast::internal {
namespace {

constexpr uint8_t kTrialFormat = 1;
constexpr size_t kSlotBytes = kTrialBytesMax + kSlotHeadBytes;
// Written beforehand, so that a small trial can be noted on a full disk.
constexpr size_t kReservedBytes = 4096;
constexpr int kCreateTries = 3;

std::string EncodeTrial(const Trial& trial, const StorePosition& seen, absl::Time now,
                        std::optional<absl::Time> found_at = {}) {
  ByteEncoder out;
  out.U8(kTrialFormat);
  out.U32(static_cast<uint32_t>(trial.changes.size()));
  for (const Suspect& suspect : trial.changes) {
    out.Text(suspect.key);
    out.Digest(suspect.content);
  }
  out.U8(trial.set.has_value() ? 1 : 0);
  out.Digest(trial.set.value_or(protocol::RecordDigest{}));
  const TrialGeneration generation = trial.generation.value_or(TrialGeneration{});
  out.U8(trial.generation.has_value() ? 1 : 0);
  out.U64(generation.number);
  out.Digest(generation.digest);
  // At the end, where older libraries ignore them.
  out.U64(static_cast<uint64_t>(trial.rollout.rollout));
  out.U64(trial.rollout.mirror);
  out.U64(static_cast<uint64_t>(absl::ToUnixMillis(now)));
  out.U64(0);  // Only release 1.0.0 uses this field.
  out.U64(seen.incarnation);
  out.U64(seen.revision);
  if (found_at.has_value()) out.U64(static_cast<uint64_t>(absl::ToUnixMillis(*found_at)));
  return out.Take();
}

// nullopt: of a later version.
std::optional<Trial> DecodeTrial(std::string_view bytes, DeadTrial* dead) {
  ByteDecoder in(bytes);
  Trial trial;
  if (in.U8() != kTrialFormat) return std::nullopt;
  for (uint32_t left = in.U32(); left > 0 && in.ok(); --left) {
    Suspect suspect;
    suspect.key = in.Text();
    suspect.content = in.Digest();
    trial.changes.push_back(std::move(suspect));
  }
  const bool has_set = in.U8() != 0;
  const protocol::RecordDigest set = in.Digest();
  if (has_set) trial.set = set;
  const bool has_generation = in.U8() != 0;
  TrialGeneration generation;
  generation.number = in.U64();
  generation.digest = in.Digest();
  if (has_generation) trial.generation = generation;
  if (!in.at_end()) trial.rollout = {.rollout = in.I64(), .mirror = in.U64()};
  if (!in.at_end()) dead->noted_at = absl::FromUnixMillis(in.I64());
  if (!in.at_end()) in.U64();
  if (!in.at_end()) dead->seen = {.incarnation = in.U64(), .revision = in.U64()};
  if (!in.at_end()) dead->found_at = absl::FromUnixMillis(in.I64());
  return in.ok() ? trial : Trial{};
}

// Tells the files of this release from those of 1.0.0.
constexpr std::string_view kTokenEnd = "-v3";

// Nobody holds it: whoever made it is dead. The lock that this takes is shared, so that two readers
// do not take each other for the owner.
bool Dead(int fd) { return flock(fd, LOCK_SH | LOCK_NB) == 0; }

void RemoveDeadBeginnings(const std::string& dir, const CacheFiles& files) {
  for (const std::string& name : files.beginnings) {
    const std::string path = dir + "/" + name;
    const auto fd = OpenFile(path, O_RDONLY | O_NONBLOCK);
    if (fd.ok() && Dead(fd->get())) unlink(path.c_str());
  }
}

absl::Status Reserve(int fd, const std::string& path) {
  const std::string zeros(kReservedBytes, '\0');
  for (const size_t offset : {size_t{0}, kSlotBytes}) {
    const ssize_t n = pwrite(fd, zeros.data(), zeros.size(), static_cast<off_t>(offset));
    if (n != static_cast<ssize_t>(zeros.size())) {
      return DiskError("write", path, n < 0 ? errno : ENOSPC);
    }
  }
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<std::unique_ptr<TrialFile>> TrialFile::Create(const std::string& dir,
                                                             std::string_view stem) {
  absl::Status status;
  for (int i = 0; i < kCreateTries; ++i) {
    const std::string token = fmt::format("{}-{:016x}{}", getpid(), base::RandomSeed(), kTokenEnd);
    // It gets the name under which others look for it only once it is locked.
    const std::string begin = fmt::format("{}/{}.begin-{}", dir, stem, token);
    auto fd = OpenFile(begin, O_RDWR | O_CREAT | O_EXCL | O_NOFOLLOW);
    if (!fd.ok()) return fd.status();
    std::string path = fmt::format("{}/{}.trial-{}", dir, stem, token);
    if (flock(fd->get(), LOCK_EX | LOCK_NB) != 0) {
      status = DiskError("lock", begin, errno);
      continue;  // somebody tidies up, and took it for a dead one's
    }
    if (status = Reserve(fd->get(), begin); !status.ok()) {
      unlink(begin.c_str());
      return status;
    }
    if (rename(begin.c_str(), path.c_str()) == 0) {
      return std::unique_ptr<TrialFile>(new TrialFile(std::move(path), *std::move(fd)));
    }
    status = DiskError("rename", begin, errno);
  }
  return status;
}

TrialFile::~TrialFile() {
  if (OfThisProcess()) unlink(path_.c_str());
}

absl::Status TrialFile::Note(const Trial& trial, const StorePosition& seen, absl::Time now) {
  absl::Status status =
      WriteSlot(fd_.get(), path_, kSlotBytes, sequence_ + 1, EncodeTrial(trial, seen, now));
  if (status.ok()) ++sequence_;
  return status;
}

bool IsEarlierReleaseRunning(const std::string& dir, const CacheFiles& files) {
  return std::ranges::any_of(files.trials, [&dir](const std::string& name) {
    if (name.ends_with(kTokenEnd)) return false;
    const auto fd = OpenFile(dir + "/" + name, O_RDONLY | O_NONBLOCK);
    return fd.ok() && !Dead(fd->get());
  });
}

void NoteFound(const DeadTrial& dead) {
  const auto fd = OpenFile(dead.path, O_RDWR | O_NOFOLLOW | O_NONBLOCK);
  const auto record = fd.ok() ? ReadSlots(fd->get(), kSlotBytes) : std::nullopt;
  if (!record.has_value() || !dead.found_at.has_value()) return;
  const std::string bytes =
      EncodeTrial(dead.trial, dead.seen, dead.noted_at.value_or(*dead.found_at), dead.found_at);
  WriteSlot(fd->get(), dead.path, kSlotBytes, record->sequence + 1, bytes).IgnoreError();
}

void RemoveDeadTrials(const std::vector<std::string>& paths) {
  for (const std::string& path : paths) unlink(path.c_str());
}

std::vector<DeadTrial> ReadDeadTrials(const std::string& dir, std::string_view stem, bool tidy) {
  const auto files = ListCacheFiles(dir, stem);
  if (!files.ok()) return {};
  if (tidy) RemoveDeadBeginnings(dir, *files);
  std::vector<DeadTrial> all;
  for (const std::string& name : files->trials) {
    DeadTrial dead{.path = dir + "/" + name};
    const auto fd = OpenFile(dead.path, O_RDONLY | O_NONBLOCK);
    if (!fd.ok() || !Dead(fd->get())) continue;
    struct stat info = {};
    if (fstat(fd->get(), &info) != 0) continue;
    dead.modified_ns = int64_t{info.st_mtim.tv_sec} * 1'000'000'000 + info.st_mtim.tv_nsec;
    if (const auto record = ReadSlots(fd->get(), kSlotBytes)) {
      auto trial = DecodeTrial(record->bytes, &dead);
      if (!trial.has_value()) continue;
      dead.trial = *std::move(trial);
    }
    if (!dead.trial.empty()) {
      all.push_back(std::move(dead));
    } else if (tidy) {
      unlink(dead.path.c_str());
    }
  }
  std::sort(all.begin(), all.end(), [](const DeadTrial& a, const DeadTrial& b) {
    return std::tie(b.noted_at, b.modified_ns, b.path) <
           std::tie(a.noted_at, a.modified_ns, a.path);
  });
  while (all.size() > kDeadTrialsMax) {
    // The workers of one accident must not push out the accident before it.
    auto spare = std::adjacent_find(
        all.rbegin(), all.rend(), [](const DeadTrial& older, const DeadTrial& newer) {
          return older.noted_at.has_value() && newer.noted_at.has_value() &&
                 *newer.noted_at - *older.noted_at < kRepeatAfter;
        });
    if (spare == all.rend()) spare = all.rbegin();
    if (tidy) unlink(spare->path.c_str());
    all.erase(std::next(spare).base());
  }
  return all;
}

}  // namespace holdfast::internal
