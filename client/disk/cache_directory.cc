#include "client/disk/cache_directory.h"

#include <dirent.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <memory>
#include <optional>
#include <ranges>
#include <tuple>

#include <fmt/format.h>

#include "client/process/disk_file.h"
#include "protocol/record_digest.h"

namespace holdfast::internal {
namespace {

constexpr size_t kReadableBytes = 40;
constexpr std::string_view kLayout = "v3.";
constexpr std::string_view kFloorKind = "v3.floor";
constexpr std::string_view kLogEnding = ".log";
// Numbers beyond are nobody's: there must be room for the next one.
constexpr uint64_t kNumberMax = uint64_t{1} << 62;

bool Readable(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '-';
}

std::optional<GenerationName> ParseGeneration(std::string_view stem, std::string_view rest) {
  GenerationName name{.stem = std::string(stem), .has_old_format = !rest.starts_with(kLayout)};
  const std::string_view digits = rest.substr(name.has_old_format ? 0 : kLayout.size());
  const auto [end, error] =
      std::from_chars(digits.data(), digits.data() + digits.size(), name.number);
  if (error != std::errc() || name.number == 0 || name.number > kNumberMax) return std::nullopt;
  name.good = rest.ends_with(".good");
  // Only the one way to write it: two names of one number would be two generations.
  if (FileNameOf(name) != fmt::format("{}.{}", stem, rest)) return std::nullopt;
  return name;
}

void RemoveFile(const std::string& path, absl::Status* status) {
  if (unlink(path.c_str()) != 0 && errno != ENOENT)
    status->Update(DiskError("remove", path, errno));
}

// The oldest goes first, so that an interruption does not make it the newest.
absl::Status RemoveCacheFiles(const std::string& dir, const CacheFiles& files, bool old_format) {
  absl::Status status;
  for (GenerationName name : std::views::reverse(files.generations)) {
    if (name.has_old_format != old_format) continue;
    // Another process may end its probation meanwhile.
    for (const bool good : {false, true}) {
      name.good = good;
      RemoveFile(dir + "/" + FileNameOf(name), &status);
    }
  }
  return status;
}

}  // namespace

std::string CacheStem(std::string_view prefix) {
  std::string readable;
  for (const char c : prefix) {
    if (readable.size() == kReadableBytes) break;
    if (Readable(c)) {
      readable.push_back(c);
    } else if (!readable.empty() && readable.back() != '_') {
      readable.push_back('_');
    }
  }
  while (!readable.empty() && readable.back() == '_') readable.pop_back();
  if (readable.empty()) readable = "all";
  return fmt::format("{}-{:016x}", readable, protocol::DigestOfContent(prefix, "").high);
}

std::string FileNameOf(const GenerationName& name) {
  return fmt::format("{}.{}{:012}.{}", name.stem, name.has_old_format ? "" : kLayout, name.number,
                     name.good ? "good" : "unproven");
}

std::string CachePlace::PathOfLog(uint64_t number) const {
  return fmt::format("{}/{}.{}{:012}{}", dir, stem, kLayout, number, kLogEnding);
}

std::string CachePlace::NewPathOfPart() const {
  return UniqueName(fmt::format("{}/{}.{}part", dir, stem, kLayout));
}

std::string CachePlace::FloorNameStart() const { return fmt::format("{}.{}", stem, kFloorKind); }

absl::StatusOr<CacheFiles> ListCacheFiles(const std::string& dir, std::string_view stem) {
  const std::unique_ptr<DIR, int (*)(DIR*)> listing(opendir(dir.c_str()), closedir);
  if (listing == nullptr) return DiskError("read directory", dir, errno);
  CacheFiles files;
  for (;;) {
    errno = 0;
    const dirent* item = readdir(listing.get());
    if (item == nullptr && errno != 0) return DiskError("read directory", dir, errno);
    if (item == nullptr) break;
    const std::string_view name = item->d_name;
    const size_t dot = name.find('.');
    if (dot == 0 || dot == std::string_view::npos) continue;
    if (!stem.empty() && name.substr(0, dot) != stem) continue;
    const std::string_view rest = name.substr(dot + 1);
    if (rest.starts_with("trial-")) {
      files.trials.emplace_back(name);
    } else if (rest.starts_with("begin-")) {
      files.beginnings.emplace_back(name);
    } else if (rest.starts_with("live-")) {
      files.live_values.emplace_back(name);
    } else if (rest.starts_with(kFloorKind)) {
      files.floors.emplace_back(name);
    } else if (rest.starts_with(kLayout) && rest.contains("part-")) {
      files.parts.emplace_back(name);
    } else if (rest.starts_with("part") || rest.starts_with("journal") || rest == "claim" ||
               rest == "decision" || rest.ends_with(".changes")) {
      files.old_others.emplace_back(name);
    } else if (rest.starts_with(kLayout) && rest.ends_with(kLogEnding)) {
      const std::string_view start = rest.substr(0, rest.size() - kLogEnding.size());
      if (const auto file = ParseGeneration(name.substr(0, dot), fmt::format("{}.good", start)))
        files.logs.push_back(file->number);
    } else if (auto generation = ParseGeneration(name.substr(0, dot), rest)) {
      files.generations.push_back(*std::move(generation));
    }
  }
  std::sort(files.generations.begin(), files.generations.end(), [](const auto& a, const auto& b) {
    return std::tie(a.stem, a.has_old_format, b.number, b.good) <
           std::tie(b.stem, b.has_old_format, a.number, a.good);
  });
  std::ranges::sort(files.logs);
  return files;
}

// A file that is left must keep its changes.
absl::Status RemoveOldFiles(const std::string& dir, const CacheFiles& files) {
  absl::Status status = RemoveCacheFiles(dir, files, /*old_format=*/true);
  for (const std::string& name : files.old_others) {
    if (status.ok()) RemoveFile(fmt::format("{}/{}", dir, name), &status);
  }
  return status;
}

absl::Status RemoveGenerations(const std::string& dir, std::string_view stem,
                               uint64_t first_kept_log) {
  const auto files = ListCacheFiles(dir, stem);
  if (!files.ok()) return files.status();
  absl::Status status = RemoveOldFiles(dir, *files);
  for (const auto* const names : {&files->parts, &files->live_values}) {
    for (const std::string& name : *names) RemoveFile(fmt::format("{}/{}", dir, name), &status);
  }
  status.Update(RemoveCacheFiles(dir, *files, /*old_format=*/false));
  const CachePlace place = {dir, std::string(stem)};
  for (const uint64_t number : files->logs) {
    if (status.ok() && number < first_kept_log) RemoveFile(place.PathOfLog(number), &status);
  }
  status.Update(SyncDirectory(dir));
  return status;
}

}  // namespace holdfast::internal
