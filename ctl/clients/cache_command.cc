#include "ctl/clients/cache_command.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <map>
#include <set>
#include <utility>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "absl/time/time.h"
#include "base/atomic_file.h"
#include "base/file.h"
#include "base/file_owner.h"
#include "base/strings.h"
#include "client/common/claim.h"
#include "client/disk/cache_directory.h"
#include "client/disk/cluster_caches.h"
#include "client/disk/override_file.h"
#include "client/mirror/cache_listing.h"
#include "client/process/disk_file.h"
#include "ctl/common/json_fields.h"
#include "ctl/output/output.h"

namespace holdfast::ctl {
namespace {

namespace fs = std::filesystem;
using internal::GenerationListing;
using internal::Override;
using internal::Surroundings;
using nlohmann::ordered_json;

constexpr std::string_view kOverrideSuffix = ".override.json";

ExitCode Fail(const absl::Status& status, Io io) {
  io.err << "holdfastctl: " << base::Message(status) << "\n";
  return ExitCodeOf(status);
}

ExitCode WrongUsage(std::string_view text, Io io) {
  io.err << "holdfastctl: " << text << "\n";
  return kUsage;
}

Freshness FreshnessOf(const internal::Claim& claim, const Surroundings& surroundings) {
  return internal::FreshnessAccess::Make(claim, surroundings.clock, base::kDefaultMaxClockSlow);
}

std::string AgeOf(const GenerationListing& one, const Surroundings& surroundings) {
  const absl::Duration age = FreshnessOf(one.info.claim, surroundings).MaxAge();
  if (age == absl::InfiniteDuration()) return "unknown";
  return fmt::format("{:.3f}s", absl::ToDoubleSeconds(age));
}

std::string StateOf(const GenerationListing& one) {
  if (absl::IsUnimplemented(one.health)) return "later format";
  if (!one.health.ok()) return "damaged";
  if (one.crashes > 0) return fmt::format("suspect ({})", one.crashes);
  return one.good ? "good" : "unproven";
}

std::string TimeText(absl::Time time) {
  if (time == absl::InfinitePast()) return "-";
  return absl::FormatTime("%Y-%m-%dT%H:%M:%SZ", time, absl::UTCTimeZone());
}

struct ServiceUser {
  uid_t uid;
  gid_t gid;
};

// Returns the user of the service whose cache files begin with `stem`. That is this process's own,
// unless root acts for the owner of the newest cache file, or else of the directory.
ServiceUser ServiceUserOf(const std::string& dir, const std::string& stem) {
  const ServiceUser own = {.uid = geteuid(), .gid = getegid()};
  if (own.uid != 0) return own;
  const auto files = internal::ListCacheFiles(dir, stem);
  const internal::CachePlace place = {.dir = dir, .stem = stem};
  struct stat info = {};
  const bool has_file = files.ok() && !files->generations.empty() &&
                        lstat(place.PathOf(files->generations.front()).c_str(), &info) == 0;
  if (!has_file && stat(dir.c_str(), &info) != 0) return own;
  return {.uid = info.st_uid, .gid = info.st_gid};
}

bool MayRead(const ServiceUser& service, const struct stat& file) {
  return service.uid == 0 || file.st_uid == service.uid || (file.st_mode & S_IROTH) != 0 ||
         (file.st_gid == service.gid && (file.st_mode & S_IRGRP) != 0);
}

// One override file; the prefix is known from the copies beside it, or was asked for.
struct FoundOverride {
  std::string path;
  std::optional<std::string> prefix;
  absl::StatusOr<Override> content;
};

struct Contents {
  std::vector<GenerationListing> generations;
  std::vector<FoundOverride> overrides;
  bool empty() const { return generations.empty() && overrides.empty(); }
};

// Lists the cache files of all clusters that use the directory, one cluster after another.
absl::StatusOr<std::vector<GenerationListing>> ListAllClusters(const std::string& dir,
                                                               const Surroundings& surroundings) {
  std::vector<GenerationListing> all;
  for (const std::string& place : internal::ClusterDirectoriesOf(dir)) {
    const auto listed = internal::ListGenerations(place, surroundings);
    if (!listed.ok()) return listed.status();
    all.insert(all.end(), listed->begin(), listed->end());
  }
  return all;
}

absl::StatusOr<Contents> Examine(const CacheArgs& args, const Surroundings& surroundings) {
  auto all = ListAllClusters(args.dir, surroundings);
  if (!all.ok()) return all.status();
  Contents contents;
  std::map<std::string, std::string> prefixes;
  if (args.prefix.has_value()) prefixes[internal::CacheStem(*args.prefix)] = *args.prefix;
  for (GenerationListing& one : *all) {
    const std::string name = fs::path(one.file).filename();
    const std::string stem = name.substr(0, name.find('.'));
    // A damaged header names no prefix; the file's name still says which it is of.
    if (args.prefix.has_value() && stem != internal::CacheStem(*args.prefix)) continue;
    if (internal::CacheStem(one.prefix) == stem) prefixes[stem] = one.prefix;
    contents.generations.push_back(std::move(one));
  }
  std::error_code error;
  for (const auto& item : fs::directory_iterator(args.dir, error)) {
    const std::string name = item.path().filename();
    if (!name.ends_with(kOverrideSuffix)) continue;
    const std::string stem = name.substr(0, name.size() - kOverrideSuffix.size());
    const auto known = prefixes.find(stem);
    if (args.prefix.has_value() && known == prefixes.end()) continue;
    FoundOverride found{.path = item.path(), .prefix = {}, .content = Override{}};
    if (known != prefixes.end()) found.prefix = known->second;
    const ServiceUser service = ServiceUserOf(args.dir, stem);
    found.content = internal::ReadOverride(found.path, found.prefix.value_or(""), service.uid);
    // Only root can read a file that the service cannot.
    if (struct stat info = {}; found.content.ok() && geteuid() == 0 &&
                               stat(found.path.c_str(), &info) == 0 && !MayRead(service, info)) {
      found.content = absl::PermissionDeniedError(
          fmt::format("the override {} is not used: the service cannot read it; run chown {} on it",
                      found.path, service.uid));
    }
    contents.overrides.push_back(std::move(found));
  }
  std::sort(contents.overrides.begin(), contents.overrides.end(),
            [](const auto& a, const auto& b) { return a.path < b.path; });
  return contents;
}

std::string Replaced(const ordered_json& value) {
  return value.dump(-1, ' ', false, ordered_json::error_handler_t::replace);
}

ordered_json ToJson(const GenerationListing& one, const Surroundings& surroundings) {
  const Freshness fresh = FreshnessOf(one.info.claim, surroundings);
  const absl::Duration age = fresh.MaxAge();
  ordered_json out = {
      {"file", one.file},        {"prefix", one.prefix}, {"generation", one.generation},
      {"state", StateOf(one)},   {"good", one.good},     {"crashes", one.crashes},
      {"sound", one.health.ok()}};
  if (!one.health.ok()) out["problem"] = std::string(base::Message(one.health));
  SetId(out, "clusterId", one.info.store.cluster_id);
  SetId(out, "incarnation", one.info.store.incarnation);
  out["step"] = one.step;
  out["revision"] = one.info.revision;
  out["records"] = one.records;
  out["bytes"] = one.bytes;
  out["written"] = TimeText(one.written);
  out["written_unix_ms"] = one.written == absl::InfinitePast()
                               ? ordered_json(nullptr)
                               : ordered_json(absl::ToUnixMillis(one.written));
  out["proof"] = ToString(fresh.proof());
  out["ageSeconds"] = age == absl::InfiniteDuration() ? ordered_json(nullptr)
                                                      : ordered_json(absl::ToDoubleSeconds(age));
  AddSnakeCase(out);
  return out;
}

ordered_json ToJson(const FoundOverride& one) {
  ordered_json out = {{"file", one.path}};
  out["prefix"] = one.prefix.has_value() ? ordered_json(*one.prefix) : ordered_json(nullptr);
  out["usable"] = one.content.ok();
  if (!one.content.ok()) {
    out["problem"] = std::string(base::Message(one.content.status()));
    return out;
  }
  out["note"] = one.content->note;
  out["puts"] = one.content->put.size();
  out["deletes"] = one.content->deleted.size();
  return out;
}

ExitCode PrintJson(const Contents& contents, const Surroundings& surroundings, Io io) {
  ordered_json generations = ordered_json::array(), overrides = ordered_json::array();
  for (const auto& one : contents.generations) generations.push_back(ToJson(one, surroundings));
  for (const auto& one : contents.overrides) overrides.push_back(ToJson(one));
  io.out << Replaced({{"generations", generations}, {"overrides", overrides}}) << "\n";
  return kOk;
}

std::string OverrideText(const FoundOverride& one) {
  if (!one.content.ok()) {
    return fmt::format("override NOT USED: {}\n", base::Message(one.content.status()));
  }
  return fmt::format("override in force for {}: {} put, {} deleted, note: {} ({})\n",
                     one.prefix.has_value() ? base::Printable(*one.prefix)
                                            : std::string("a prefix without cache files here"),
                     one.content->put.size(), one.content->deleted.size(),
                     one.content->note.empty() ? "-" : base::Printable(one.content->note, 200),
                     one.path);
}

// Empty and all it says is where one looked.
ExitCode NothingThere(const CacheArgs& args, Io io) {
  io.err << "holdfastctl: no disk cache"
         << (args.prefix.has_value() ? " of " + base::Printable(*args.prefix) : std::string())
         << " found in " << args.dir << "\n";
  return kNotFound;
}

// Keeps the files of the directory that was named, which are listed last, and names the others.
void KeepOneDirectory(std::vector<GenerationListing>* generations, Io io) {
  if (generations->empty()) return;
  const std::string dir = base::DirectoryOf(generations->back().file);
  std::set<std::string> others;
  std::erase_if(*generations, [&](const GenerationListing& one) {
    const std::string place = base::DirectoryOf(one.file);
    if (place != dir) others.insert(place);
    return place != dir;
  });
  for (const std::string& other : others)
    io.err << "holdfastctl: clients with other endpoints have their own cache in " << other << "\n";
}

// As LastGood::Load chooses, as far as that can be known without the service's validators.
const GenerationListing* ChooseForExport(const std::vector<GenerationListing>& generations) {
  for (const bool last_resort : {false, true}) {
    for (const GenerationListing& one : generations) {
      if (one.health.ok() && (last_resort || one.crashes == 0)) return &one;
    }
  }
  return nullptr;
}

// Later words about a key replace earlier ones.
absl::Status Merge(const CacheArgs& args, Override& content) {
  const auto forget = [&content](const std::string& key) {
    std::erase_if(content.put, [&](const Entry& entry) { return entry.key == key; });
    std::erase(content.deleted, key);
  };
  const auto check = [&](const std::string& key) {
    if (key.starts_with(*args.prefix)) return absl::OkStatus();
    return absl::InvalidArgumentError(base::ToAbsl(fmt::format(
        "the key {} does not begin with {}", base::Printable(key), base::Printable(*args.prefix))));
  };
  std::set<std::string> named;
  for (const std::string& put : args.put) {
    const size_t equals = put.find('=');
    if (equals == std::string::npos) {
      return absl::InvalidArgumentError(
          base::ToAbsl(fmt::format("--put {} has no '=': KEY=VALUE", base::Printable(put))));
    }
    const std::string key = put.substr(0, equals);
    if (absl::Status status = check(key); !status.ok()) return status;
    if (!named.insert(key).second) {
      return absl::InvalidArgumentError(
          base::ToAbsl(fmt::format("{} is given twice", base::Printable(key))));
    }
    forget(key);
    content.put.push_back({.key = key, .value = put.substr(equals + 1)});
  }
  for (const std::string& key : args.del) {
    if (absl::Status status = check(key); !status.ok()) return status;
    if (!named.insert(key).second) {
      return absl::InvalidArgumentError(
          base::ToAbsl(fmt::format("{} is given twice", base::Printable(key))));
    }
    forget(key);
    content.deleted.push_back(key);
  }
  content.note = args.note;
  return absl::OkStatus();
}

// Writes the whole file or nothing. It keeps the owner and mode of the file that it replaces,
// unless the service could then not read it.
absl::Status WriteOverride(const std::string& path, const std::string& text,
                           const ServiceUser& service) {
  auto file = base::AtomicFile::Create(fmt::format("{}.part-{}", path, getpid()));
  if (!file.ok()) return file.status();
  base::KeepOwnerAndMode(file->fd(), AT_FDCWD, path);
  struct stat info = {};
  if (fstat(file->fd(), &info) != 0) return internal::DiskError("examine", path, errno);
  if (!MayRead(service, info) && fchown(file->fd(), service.uid, service.gid) != 0) {
    return internal::DiskError("change the owner of", path, errno);
  }
  const absl::Status status = file->Append(text);
  return status.ok() ? file->Commit(path) : status;
}

// Returns whether the directory is in use, but not for exactly this prefix. An empty one is that of
// a service that has never started, and can be given any override.
bool IsUsedWithoutPrefix(const std::string& dir, const std::string& prefix) {
  const std::string stem = internal::CacheStem(prefix);
  bool is_used = false;
  for (const std::string& one : internal::ClusterDirectoriesOf(dir)) {
    std::error_code ignored;
    for (const fs::directory_entry& entry : fs::directory_iterator(one, ignored)) {
      if (entry.path().filename().string().starts_with(stem)) return false;
      is_used = true;
    }
  }
  return is_used;
}

ExitCode ClearOverride(const std::string& path, const CacheArgs& args, Io io) {
  if (unlink(path.c_str()) != 0 && errno != ENOENT)
    return Fail(internal::DiskError("remove", path, errno), io);
  if (absl::Status status = internal::SyncDirectory(args.dir); !status.ok()) {
    return Fail(status, io);
  }
  io.out << "OK: no override for " << base::Printable(*args.prefix) << "\n";
  return kOk;
}

ExitCode PrintOverride(const Common& common, const std::string& path, const Override& content,
                       Io io) {
  if (!content.present) {
    io.err << "holdfastctl: there is no override " << path << "\n";
    return kNotFound;
  }
  const auto text = internal::FormatOverride(content);
  if (!text.ok()) return Fail(text.status(), io);
  io.out << (common.json ? Replaced(ordered_json::parse(*text)) + "\n" : *text);
  return kOk;
}

}  // namespace

ExitCode CacheShow(const Common& common, const CacheArgs& args, const Surroundings& surroundings,
                   Io io) {
  const auto contents = Examine(args, surroundings);
  if (!contents.ok()) return Fail(contents.status(), io);
  if (common.json) return PrintJson(*contents, surroundings, io);
  if (contents->empty()) return NothingThere(args, io);
  std::map<std::string, std::vector<std::vector<std::string>>> tables;  // By directory.
  for (const GenerationListing& one : contents->generations) {
    auto& rows = tables[base::DirectoryOf(one.file)];
    if (rows.empty()) {
      rows.push_back({"PREFIX", "GENERATION", "STATE", "REVISION", "RECORDS", "BYTES", "AGE",
                      "PROOF", "WRITTEN"});
    }
    rows.push_back({one.prefix.empty() ? "?" : base::Printable(one.prefix),
                    std::to_string(one.generation), StateOf(one), std::to_string(one.info.revision),
                    std::to_string(one.records), std::to_string(one.bytes),
                    AgeOf(one, surroundings), std::string(ToString(one.info.claim.proof)),
                    TimeText(one.written)});
  }
  for (const auto& [dir, rows] : tables)
    io.out << (tables.size() > 1 ? dir + ":\n" : "") << ColumnsText(rows);
  for (const FoundOverride& one : contents->overrides) io.out << OverrideText(one);
  return kOk;
}

ExitCode CacheVerify(const Common& common, const CacheArgs& args, const Surroundings& surroundings,
                     Io io) {
  const auto contents = Examine(args, surroundings);
  if (!contents.ok()) return Fail(contents.status(), io);
  bool sound = true;
  for (const GenerationListing& one : contents->generations) {
    // What a later version wrote is not damage; this one cannot say more.
    sound &= one.health.ok() || absl::IsUnimplemented(one.health);
    if (common.json) continue;
    io.out << one.file << ": "
           << (one.health.ok() ? fmt::format("intact, {} records at revision {}", one.records,
                                             one.info.revision)
                               : std::string(base::Message(one.health)))
           << "\n";
  }
  for (const FoundOverride& one : contents->overrides) {
    sound &= one.content.ok();
    if (common.json) continue;
    io.out << one.path << ": "
           << (one.content.ok() ? "intact" : std::string(base::Message(one.content.status())))
           << "\n";
  }
  if (common.json) PrintJson(*contents, surroundings, io);
  if (contents->empty()) return NothingThere(args, io);
  return sound ? kOk : kRefused;
}

ExitCode CacheExport(const Common& common, const CacheArgs& args, const Surroundings& surroundings,
                     Io io) {
  auto contents = Examine(args, surroundings);
  if (!contents.ok()) return Fail(contents.status(), io);
  KeepOneDirectory(&contents->generations, io);
  std::set<std::string> prefixes;
  for (const GenerationListing& one : contents->generations) {
    if (one.health.ok()) prefixes.insert(one.prefix);
  }
  if (prefixes.size() > 1) {
    std::string text =
        "the directory has disk caches of several prefixes; choose one with --prefix:";
    for (const std::string& prefix : prefixes) text += " " + base::Printable(prefix);
    return WrongUsage(text, io);
  }
  const GenerationListing* chosen = ChooseForExport(contents->generations);
  if (chosen == nullptr) {
    if (contents->generations.empty()) return NothingThere(args, io);
    return Fail(absl::DataLossError(base::ToAbsl(fmt::format(
                    "no cache file in {} is intact; run `holdfastctl cache verify {}` for details",
                    args.dir, args.dir))),
                io);
  }
  auto loaded = internal::ReadGeneration(*chosen, surroundings);
  if (!loaded.ok()) return Fail(loaded.status(), io);
  const Freshness fresh = FreshnessOf(chosen->info.claim, surroundings);
  io.err << chosen->file << " " << FreshnessText(fresh) << "\n";
  if (common.json) {
    RangeResult range;
    range.count = static_cast<int64_t>(loaded->entries.size());
    range.entries = loaded->entries.ToEntries();
    io.out << GetJson(range, fresh, {});
    return kOk;
  }
  loaded->entries.ForEach([&io](const EntryView& entry) { io.out << EntryJson(entry.ToEntry()); });
  return kOk;
}

ExitCode CacheOverride(const Common& common, const CacheArgs& args, Io io) {
  if (!args.prefix.has_value()) return WrongUsage("override needs --prefix", io);
  const bool change = !args.put.empty() || !args.del.empty();
  if (args.clear && change) {
    return WrongUsage("--clear cannot be combined with --put or --delete", io);
  }
  struct stat info;
  if (stat(args.dir.c_str(), &info) != 0 || !S_ISDIR(info.st_mode)) {
    return Fail(
        absl::NotFoundError(base::ToAbsl(fmt::format(
            "there is no directory {}; give the service's disk cache directory", args.dir))),
        io);
  }
  std::error_code ignored;
  if (const fs::path dir = fs::canonical(args.dir, ignored);
      internal::IsClusterSubdirectory(dir.filename().string())) {
    return WrongUsage("an override applies to all clusters of a cache directory, so give " +
                          dir.parent_path().string(),
                      io);
  }
  if ((change || args.clear) && !args.force && IsUsedWithoutPrefix(args.dir, *args.prefix)) {
    return Fail(
        absl::FailedPreconditionError(fmt::format(
            "{} has no disk cache of exactly {}, so nothing was changed. `holdfastctl cache "
            "show` lists its prefixes. For one that has never been loaded, add --force",
            args.dir, base::Printable(*args.prefix))),
        io);
  }
  const std::string path = internal::OverridePath(args.dir, *args.prefix);
  // Two commands that add to the override must take turns. Some file systems have no locks.
  const base::OwnedFd lock(open(args.dir.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (lock.valid() && (change || args.clear)) flock(lock.get(), LOCK_EX);
  if (args.clear) return ClearOverride(path, args, io);
  const ServiceUser service = ServiceUserOf(args.dir, internal::CacheStem(*args.prefix));
  auto content = internal::ReadOverride(path, *args.prefix, service.uid);
  if (!content.ok()) return Fail(content.status(), io);
  if (!change) return PrintOverride(common, path, *content, io);
  if (args.note.empty()) {
    return WrongUsage("--note is required: it explains the override to the next operator", io);
  }
  if (absl::Status status = Merge(args, *content); !status.ok()) {
    return WrongUsage(base::Message(status), io);
  }
  const auto text = internal::FormatOverride(*content);
  if (!text.ok()) return WrongUsage(base::Message(text.status()), io);
  if (text->size() > internal::kOverrideBytesMax) {
    return WrongUsage(
        fmt::format("the override would be larger than {} bytes, and services ignore such a file",
                    internal::kOverrideBytesMax),
        io);
  }
  if (absl::Status status = WriteOverride(path, *text, service); !status.ok()) {
    return Fail(status, io);
  }
  io.out << "OK " << path << "\n";
  return kOk;
}

}  // namespace holdfast::ctl
