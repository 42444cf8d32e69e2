#include "ctl/backup/backup_directory.h"

#include <algorithm>
#include <charconv>
#include <filesystem>
#include <optional>
#include <string_view>
#include <tuple>
#include <utility>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "base/strings.h"
#include "ctl/backup/backup_file.h"
#include "ctl/backup/backup_users.h"
#include "ctl/common/json_fields.h"
#include "ctl/common/moment.h"
#include "protocol/store_order.h"

namespace holdfast::ctl {
namespace {

namespace fs = std::filesystem;
using nlohmann::ordered_json;
using protocol::Lineage;

constexpr std::string_view kSuffix = ".hfb";

bool TakeNumber(std::string_view* text, int64_t* number) {
  const auto [end, error] = std::from_chars(text->data(), text->data() + text->size(), *number);
  if (error != std::errc() || *number < 0) return false;
  text->remove_prefix(static_cast<size_t>(end - text->data()));
  return true;
}

bool TakeText(std::string_view* text, std::string_view what) {
  if (!text->starts_with(what)) return false;
  text->remove_prefix(what.size());
  return true;
}

std::optional<BackupFile> ParseName(std::string_view name) {
  BackupFile file;
  int64_t generation = 0;
  if (!TakeText(&name, "g") || !TakeNumber(&name, &generation) || generation > INT32_MAX) {
    return std::nullopt;
  }
  file.generation = static_cast<int>(generation);
  if (TakeText(&name, "-inc-")) {
    if (!TakeNumber(&name, &file.after) || file.after == 0 || !TakeText(&name, "-")) {
      return std::nullopt;
    }
  } else if (!TakeText(&name, "-full-")) {
    return std::nullopt;
  }
  if (!TakeNumber(&name, &file.revision)) return std::nullopt;
  if (file.users_alone() && TakeText(&name, "-") &&
      (!TakeNumber(&name, &file.repeat) || file.repeat > INT32_MAX)) {
    return std::nullopt;
  }
  if (name != kSuffix) return std::nullopt;
  return file;
}

bool IsNextIn(const Generation& generation, const BackupFile& file) {
  const BackupFile& last = generation.files.back();
  return generation.number == file.generation && last.revision == file.after &&
         (!last.is_readable() || !file.is_readable() ||
          StoreOf(last.header) == StoreOf(file.header));
}

// Earlier releases let a directory go back to a replaced store, so ids without a time prove
// nothing. Nor does a presumed replacement, after which its source may have continued.
Lineage CompareStores(const BackupFile& file, const BackupFile& other) {
  const Lineage lineage = protocol::Compare(StoreOf(file.header), StoreOf(other.header));
  const bool has_time = file.header.since_ms() != 0 || other.header.since_ms() != 0;
  const bool is_presumed =
      protocol::IsPresumed(StoreOf((lineage == Lineage::kNewer ? file : other).header));
  return lineage == Lineage::kSame || (has_time && !is_presumed) ? lineage : Lineage::kUnrelated;
}

// Returns whether `generation` is the newer one, although its number is not higher. In one store,
// the time alone is not enough for that, because a clock may have been wrong.
bool Overtakes(const Generation& generation, const Generation& other) {
  const BackupFile& last = generation.files.back();
  const BackupFile& other_last = other.files.back();
  return MayBeNewer(last, other_last) &&
         (generation.store() != other.store() || last.revision > other_last.revision);
}

}  // namespace

int64_t Generation::increments() const {
  return std::count_if(files.begin() + 1, files.end(),
                       [](const BackupFile& file) { return !file.users_alone(); });
}

bool MayBeNewer(const BackupFile& file, const BackupFile& other) {
  if (!file.is_readable() || !other.is_readable()) {
    return std::tie(file.generation, file.revision, file.after, file.repeat) >
           std::tie(other.generation, other.revision, other.after, other.repeat);
  }
  const Lineage lineage = CompareStores(file, other);
  if (lineage == Lineage::kNewer || lineage == Lineage::kOlder) return lineage == Lineage::kNewer;
  if (lineage == Lineage::kSame && file.revision != other.revision) {
    const bool is_ahead = file.revision > other.revision;
    // Revisions go back if the disks are reverted, but not within an epoch.
    if (file.header.epoch() != 0 && file.header.epoch() == other.header.epoch()) return is_ahead;
    if (is_ahead && file.generation == other.generation) return true;
  }
  return file.unix_ms() > other.unix_ms();
}

std::string DescribeGap(const backup::v1::Header& last, const backup::v1::Header& next) {
  if (StoreOf(last) != StoreOf(next) || last.revision() + 1 >= next.revision()) return "";
  return fmt::format("revisions {} to {}, written between {} and {}, cannot be restored",
                     last.revision() + 1, next.revision() - 1, TimeText(last.wall_time_unix_ms()),
                     TimeText(next.wall_time_unix_ms()));
}

absl::Status CheckFollows(const BackupInfo& increment, const backup::v1::Header& previous) {
  const uint64_t epoch = increment.end.after_epoch();
  if (increment.header.after_revision() == previous.revision() &&
      StoreOf(increment.header) == StoreOf(previous) &&
      (epoch == 0 || previous.epoch() == 0 || epoch == previous.epoch())) {
    return absl::OkStatus();
  }
  return absl::DataLossError("it continues a different backup than the previous file");
}

absl::StatusOr<BackupInfo> VerifyBackup(const Generation& generation, size_t index) {
  const BackupFile& file = generation.files[index];
  auto info = ReadBackup(file.path);
  if (!info.ok()) return info;
  if (info->header.revision() != file.revision || info->header.after_revision() != file.after) {
    return absl::DataLossError(file.path + ": its name does not match its content");
  }
  if (index == 0 || !generation.files[index - 1].is_readable()) return info;
  const absl::Status follows = CheckFollows(*info, generation.files[index - 1].header);
  if (!follows.ok()) return About(file.path, follows);
  return info;
}

absl::StatusOr<std::optional<AuthSummary>> AuthOf(const Generation& generation) {
  for (auto file = generation.files.rbegin(); file != generation.files.rend(); ++file) {
    auto auth = ReadBackupAuth(file->path);
    if (!auth.ok() || auth->has_value()) return auth;
  }
  return std::nullopt;
}

std::string BackupName(int generation, int64_t after, int64_t revision, int64_t repeat) {
  return after == 0 ? fmt::format("g{:05}-full-{:012}{}", generation, revision, kSuffix)
                    : fmt::format("g{:05}-inc-{:012}-{:012}{}{}", generation, after, revision,
                                  repeat == 0 ? "" : fmt::format("-{}", repeat), kSuffix);
}

absl::StatusOr<std::vector<Generation>> ListBackups(const std::string& dir,
                                                    std::vector<StrayBackup>* strays) {
  std::error_code error;
  std::vector<BackupFile> files;
  for (fs::directory_iterator it(dir, error), end; !error && it != end; it.increment(error)) {
    const std::string name = it->path().filename().string();
    const std::string original = name.substr(0, name.find_first_of(". _(")).append(kSuffix);
    auto file = ParseName(original);
    if (!file) continue;
    file->path = it->path().string();
    if (name == original) {
      if (!IsStream(file->path))
        file->header = ReadBackupHeader(file->path).value_or(backup::v1::Header());
      files.push_back(*std::move(file));
    } else if (strays != nullptr) {
      strays->push_back(
          {*file,
           file->path + ": compressed or renamed; decompress it and restore its original name"});
    }
  }
  if (error) {
    return absl::NotFoundError(
        base::ToAbsl(fmt::format("cannot list {}: {}", dir, error.message())));
  }
  std::sort(files.begin(), files.end(), [](const BackupFile& a, const BackupFile& b) {
    return std::tie(a.generation, a.after, a.revision, a.repeat) <
           std::tie(b.generation, b.after, b.revision, b.repeat);
  });
  std::vector<Generation> all;
  for (BackupFile& file : files) {
    if (file.after == 0) {
      all.push_back({.number = file.generation, .files = {std::move(file)}});
      continue;
    }
    const auto owner = std::find_if(all.rbegin(), all.rend(),
                                    [&](const Generation& one) { return IsNextIn(one, file); });
    if (owner != all.rend()) {
      owner->files.push_back(std::move(file));
    } else if (strays != nullptr) {
      strays->push_back({file, file.path + ": the backup that it continues is missing"});
    }
  }
  // An insertion sort, because clocks and numbers can contradict each other.
  for (size_t sorted = 1; sorted < all.size(); ++sorted) {
    for (size_t i = sorted; i > 0 && Overtakes(all[i - 1], all[i]); --i)
      std::swap(all[i - 1], all[i]);
  }
  return all;
}

ExitCode BackupVerify(const Common& common, const std::string& dir, Io io) {
  std::vector<StrayBackup> left_out;
  const auto all = ListBackups(dir, &left_out);
  if (!all.ok()) return Complain(all.status(), io.err);
  for (const StrayBackup& stray : left_out) io.err << "holdfastctl: " << stray.message << "\n";
  if (all->empty())
    return Complain(absl::NotFoundError(base::ToAbsl(dir + " contains no backup")), io.err);
  size_t bad = left_out.size(), files = left_out.size();
  std::optional<AuthSummary> newest;
  for (const Generation& generation : *all) {
    newest.reset();
    for (size_t i = 0; i < generation.files.size(); ++i, ++files) {
      const auto info = VerifyBackup(generation, i);
      if (info.ok() && info->auth.has_value()) newest = info->auth;
      if (!info.ok()) {
        ++bad;
        Complain(info.status(), io.err);
      } else if (!common.json) {
        io.out << fmt::format("{}: intact{}\n", generation.files[i].path, AuthText(info->auth));
      }
    }
  }
  ordered_json out = {{"files", files}, {"damaged", bad}};
  AddAuthFields(out, newest);
  if (common.json) io.out << JsonLine(out);
  return bad == 0 ? kOk : kRefused;
}

ExitCode BackupList(const Common& common, const std::string& dir, Io io) {
  std::vector<StrayBackup> strays;
  const auto all = ListBackups(dir, &strays);
  if (!all.ok()) return Complain(all.status(), io.err);
  ordered_json list = ordered_json::array();
  const BackupFile* previous = nullptr;
  for (const Generation& generation : *all) {
    const int64_t first = generation.files.front().revision;
    const int64_t last = generation.files.back().revision;
    uint64_t bytes = 0;
    for (const BackupFile& file : generation.files) {
      std::error_code ignored;
      bytes += fs::file_size(file.path, ignored);
    }
    const int64_t increments = generation.increments();
    const int64_t first_ms = generation.files.front().unix_ms();
    const int64_t last_ms = generation.files.back().unix_ms();
    const std::string gap =
        previous == nullptr ? "" : DescribeGap(previous->header, generation.files.front().header);
    if (!gap.empty() && !common.json) io.err << "holdfastctl: " << gap << "\n";
    previous = &generation.files.back();
    const auto auth = AuthOf(generation);
    if (!auth.ok()) Complain(About("cannot read the users", auth.status()), io.err);
    if (common.json) {
      ordered_json item = {{"generation", generation.number},
                           {"firstRevision", first},
                           {"lastRevision", last},
                           {"increments", increments},
                           {"bytes", bytes}};
      AddSnakeCase(item);
      item["store"] = generation.store().ToText();
      item["first_time_unix_ms"] = first_ms;
      item["last_time_unix_ms"] = last_ms;
      item["follows_gap"] = !gap.empty();
      if (auth.ok()) AddAuthFields(item, *auth);
      list.push_back(std::move(item));
    } else {
      io.out << fmt::format(
          "generation {}: revisions {} to {}, {} increments, {} bytes, taken {} to {}, incarnation "
          "{:x}{}\n",
          generation.number, first, last, increments, bytes, TimeText(first_ms), TimeText(last_ms),
          generation.store().incarnation, auth.ok() ? AuthText(*auth) : "");
    }
  }
  for (const StrayBackup& stray : strays) io.err << "holdfastctl: " << stray.message << "\n";
  if (common.json) io.out << list.dump() << "\n";
  return kOk;
}

}  // namespace holdfast::ctl
