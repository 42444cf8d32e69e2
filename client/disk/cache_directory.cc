#include "client/disk/cache_directory.h"

#include <dirent.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <memory>
#include <optional>
#include <tuple>

#include <fmt/format.h>

#include "client/disk/disk_file.h"
#include "protocol/record_digest.h"

namespace holdfast::internal {
namespace {

constexpr size_t kReadableBytes = 40;
constexpr std::string_view kChangeLogEnding = ".changes";
// Numbers beyond are nobody's: there must be room for the next one.
constexpr uint64_t kNumberMax = uint64_t{1} << 62;

bool Readable(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '-';
}

std::optional<GenerationName> ParseGeneration(std::string_view stem, std::string_view rest) {
  GenerationName name{.stem = std::string(stem)};
  const auto [end, error] = std::from_chars(rest.data(), rest.data() + rest.size(), name.number);
  if (error != std::errc() || name.number == 0 || name.number > kNumberMax) return std::nullopt;
  name.good = rest.ends_with(".good");
  // Only the one way to write it: two names of one number would be two generations.
  if (FileNameOf(name) != fmt::format("{}.{}", stem, rest)) return std::nullopt;
  return name;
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
  return fmt::format("{}.{:012}.{}", name.stem, name.number, name.good ? "good" : "unproven");
}

std::string ChangeLogPathOf(const std::string& file_path) {
  return file_path.substr(0, file_path.rfind('.')).append(kChangeLogEnding);
}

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
    } else if (rest == "part" || rest.starts_with("part-")) {
      files.parts.emplace_back(name);
    } else if (rest.ends_with(kChangeLogEnding)) {
      const std::string_view number = rest.substr(0, rest.size() - kChangeLogEnding.size());
      if (auto file = ParseGeneration(name.substr(0, dot), fmt::format("{}.good", number)))
        files.change_logs.push_back(*std::move(file));
    } else if (auto generation = ParseGeneration(name.substr(0, dot), rest)) {
      files.generations.push_back(*std::move(generation));
    }
  }
  std::sort(files.generations.begin(), files.generations.end(), [](const auto& a, const auto& b) {
    return std::tie(a.stem, b.number, b.good) < std::tie(b.stem, a.number, a.good);
  });
  return files;
}

absl::Status RemoveGenerations(const std::string& dir, std::string_view stem) {
  const auto files = ListCacheFiles(dir, stem);
  if (!files.ok()) return files.status();
  absl::Status status;
  const auto remove = [&](std::string_view name) {
    const std::string path = fmt::format("{}/{}", dir, name);
    if (unlink(path.c_str()) != 0 && errno != ENOENT)
      status.Update(DiskError("remove", path, errno));
  };
  for (const std::string& name : files->parts) remove(name);
  for (const std::string& name : files->live_values) remove(name);
  for (GenerationName name : files->generations) {
    // Another process may end its probation meanwhile.
    for (const bool good : {false, true}) {
      name.good = good;
      remove(FileNameOf(name));
    }
  }
  // A file that is left must keep its changes.
  for (const GenerationName& name : files->change_logs) {
    if (status.ok()) remove(ChangeLogPathOf(FileNameOf(name)));
  }
  status.Update(SyncDirectory(dir));
  return status;
}

}  // namespace holdfast::internal
