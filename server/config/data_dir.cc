#include "server/config/data_dir.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <cerrno>
#include <charconv>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <nlohmann/json.hpp>
#include <set>
#include <string_view>
#include <vector>

#include "absl/strings/escaping.h"
#include "absl/time/time.h"
#include "base/file.h"
#include "base/strings.h"
#include "storage/damage.h"

namespace holdfast::server {
namespace {

namespace fs = std::filesystem;

constexpr std::string_view kLockFile = "LOCK";
constexpr std::string_view kMemberFile = "member.json";
constexpr std::string_view kMemberFileNew = "member.json.new";
constexpr std::string_view kTentativeFile = "tentative.json";
constexpr mode_t kDirMode = 0700;
constexpr mode_t kFileMode = 0600;

// Not there, as far as this process may see; what it may not see fails at the first write.
bool Exists(const std::string& path) {
  std::error_code ignored;
  return fs::exists(path, ignored);
}

bool IsDirectory(const std::string& path) {
  std::error_code ignored;
  return fs::is_directory(path, ignored);
}

absl::Status DataDirError(std::string_view action, const std::string& path, int error) {
  return ExplainFileError(error, fmt::format("cannot {} {}", action, path));
}

absl::Status SyncDir(const std::string& path) { return base::SyncDirectory(path, DataDirError); }

absl::Status MakeDir(const std::string& path) {
  if (mkdir(path.c_str(), kDirMode) == 0) return SyncDir(fs::path(path).parent_path().string());
  const int error = errno;
  if (error == EEXIST) {
    if (IsDirectory(path)) return absl::OkStatus();
    return absl::FailedPreconditionError(fmt::format(
        "{} exists and is not a directory: move it away, or choose another --data-dir", path));
  }
  if (error == ENOENT) {
    return absl::NotFoundError(fmt::format(
        "cannot create {}: the directory above it does not exist; create it first", path));
  }
  return ExplainFileError(error, "cannot create the directory " + path);
}

absl::StatusOr<std::set<std::string>> EntriesOf(const std::string& path) {
  std::error_code error;
  std::set<std::string> names;
  for (fs::directory_iterator it(path, error), end; !error && it != end; it.increment(error)) {
    names.insert(it->path().filename().string());
  }
  if (error) return ExplainFileError(error.value(), "cannot list " + path);
  return names;
}

std::string ProcessIn(int lock_fd) {
  char text[32];
  const ssize_t n = pread(lock_fd, text, sizeof(text), 0);
  const std::string_view pid(text, n > 0 ? static_cast<size_t>(n) : 0);
  return pid.empty() ? "unknown" : std::string(pid.substr(0, pid.find('\n')));
}

absl::StatusOr<int> Lock(const std::string& path) {
  const std::string file = fmt::format("{}/{}", path, kLockFile);
  const int fd = open(file.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, kFileMode);
  if (fd < 0) return ExplainFileError(errno, "cannot open " + file);
  if (flock(fd, LOCK_EX | LOCK_NB) != 0) {
    const int error = errno;
    const std::string pid = ProcessIn(fd);
    close(fd);
    if (error != EWOULDBLOCK) return ExplainFileError(error, "cannot lock " + file);
    return absl::FailedPreconditionError(fmt::format(
        "{} is in use by another process (pid {}): stop it first, or give this member a --data-dir "
        "of its own",
        path, pid));
  }
  const std::string pid = fmt::format("{}\n", getpid());
  // Only for the message above, so no sync; but a disk that refuses this refuses all the rest.
  if (ftruncate(fd, 0) != 0 ||
      pwrite(fd, pid.data(), pid.size(), 0) != static_cast<ssize_t>(pid.size())) {
    const int error = errno;
    close(fd);
    return ExplainFileError(error, "cannot write " + file);
  }
  return fd;
}

std::string Hex(uint64_t id) { return fmt::format("{:016x}", id); }

bool ParseHex(const nlohmann::json& json, const char* key, uint64_t* id) {
  const auto it = json.find(key);
  if (it == json.end() || !it->is_string()) return false;
  const std::string text = it->get<std::string>();
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), *id, 16);
  return error == std::errc() && end == text.data() + text.size();
}

// Before anything is written there: is it sound to make this directory a member's?
absl::Status CheckVirgin(const std::string& path) {
  if (Exists(path + "/member/wal") || Exists(path + "/member/snap")) {
    return absl::FailedPreconditionError(
        fmt::format("{} holds the data of an etcd member, which Holdfast cannot read: choose "
                    "another --data-dir, and copy the keys with `holdfastctl migrate` while etcd "
                    "is running (docs/run/from-etcd.md)",
                    path));
  }
  absl::StatusOr<std::set<std::string>> entries = EntriesOf(path);
  if (!entries.ok()) return entries.status();
  for (const std::string& name : *entries) {
    // What a creation cut short leaves, and what a fresh file system has.
    static const std::set<std::string, std::less<>> kExpected = {std::string(kLockFile),
                                                                 std::string(kMemberFileNew),
                                                                 "log",
                                                                 "db",
                                                                 "snap",
                                                                 "lost+found",
                                                                 "restore"};
    if (!kExpected.contains(name) && !DataDir::StaysInPlace(name)) {
      return absl::FailedPreconditionError(fmt::format(
          "{} is not empty and is no Holdfast data directory (it holds '{}'): choose an empty "
          "--data-dir",
          path, base::Printable(name)));
    }
  }
  for (const std::string_view part : {"log", "db"}) {
    const std::string dir = fmt::format("{}/{}", path, part);
    if (!Exists(dir)) continue;
    std::error_code ignored;
    if (!IsDirectory(dir) || !fs::is_empty(dir, ignored)) {
      return absl::DataLossError(
          fmt::format("{} has no {} but {} holds data, so holdfastd cannot determine which member "
                      "the data belongs to. Put {} back, or start the member with an empty "
                      "directory (docs/run/recover.md#a-member-lost-its-disk)",
                      path, kMemberFile, dir, kMemberFile));
    }
  }
  return absl::OkStatus();
}

// Absolute, without a slash at the end.
absl::StatusOr<std::string> CleanPath(const std::string& path) {
  std::error_code error;
  std::string clean = fs::absolute(path, error).lexically_normal().string();
  if (error) return ExplainFileError(error.value(), "cannot find " + path);
  while (clean.size() > 1 && clean.ends_with('/')) clean.pop_back();
  return clean;
}

struct MemberFile {
  DataDir::Owner owner;
  uint64_t disk_id = 0;  // 0: format 1
  std::string created;
};

std::string TextOf(const nlohmann::json& json, const char* key) {
  const auto it = json.find(key);
  return it != json.end() && it->is_string() ? it->get<std::string>() : "";
}

absl::StatusOr<MemberFile> ReadMember(const std::string& path) {
  const std::string file = fmt::format("{}/{}", path, kMemberFile);
  std::ifstream in(file);
  const std::string text{std::istreambuf_iterator<char>(in), std::istreambuf_iterator<char>()};
  const nlohmann::json json = nlohmann::json::parse(text, nullptr, /*allow_exceptions=*/false);
  storage::Damage damage;
  damage.file = file;
  damage.what = "it cannot be read";
  const absl::Status unreadable = storage::WithDamage(
      absl::DataLossError(fmt::format("{} cannot be read: restore it from a backup", file)),
      damage);
  MemberFile member;
  if (!in.is_open() || !json.is_object() || !json.contains("format") ||
      !json["format"].is_number_integer() ||
      !ParseHex(json, "cluster_id", &member.owner.cluster_id) ||
      !ParseHex(json, "member_id", &member.owner.member_id.value)) {
    return unreadable;
  }
  const int format = json["format"].get<int>();
  if (format < 1 || format > DataDir::kFormatWithLevel) {
    return absl::FailedPreconditionError(
        fmt::format("{} has format {}, and this holdfastd reads formats up to {}: start the "
                    "release that wrote it",
                    path, format, DataDir::kFormatWithLevel));
  }
  member.owner.name = TextOf(json, "name");
  member.created = TextOf(json, "created");
  if (format == 1) return member;
  const std::string bootstrap = TextOf(json, "bootstrap");
  const bool whole = bootstrap.size() % 2 == 0 &&
                     std::ranges::all_of(bootstrap, [](unsigned char c) { return isxdigit(c); });
  if (!whole || !ParseHex(json, "disk_id", &member.disk_id) || member.disk_id == 0) {
    return unreadable;
  }
  member.owner.bootstrap = absl::HexStringToBytes(base::ToAbsl(bootstrap));
  member.owner.joined =
      protocol::StoreId::Parse(TextOf(json, "store")).value_or(protocol::StoreId());
  Predecessor& predecessor = member.owner.predecessor;
  predecessor.store =
      protocol::StoreId::Parse(TextOf(json, "replaces")).value_or(protocol::StoreId());
  predecessor.restored_from =
      protocol::StoreId::Parse(TextOf(json, "restored_from")).value_or(protocol::StoreId());
  // No operator has declared such a replacement, so it becomes a copy.
  if (json.value("presumed", nlohmann::json()) == true)
    predecessor.restored_from = std::exchange(predecessor.store, {});
  predecessor.revision_from_clock = json.value("revision_from_clock", nlohmann::json()) == true;
  for (const nlohmann::json& url : json.value("given_up", nlohmann::json::array())) {
    if (url.is_string()) predecessor.given_up.push_back(url.get<std::string>());
  }
  if (format < DataDir::kFormatWithLevel) return member;
  const nlohmann::json level = json.value("level", nlohmann::json());
  const nlohmann::json joined_at = json.value("joined_at", nlohmann::json());
  if (!level.is_number_unsigned() || level == 0 || level.get<uint64_t>() > UINT32_MAX ||
      !joined_at.is_number_unsigned()) {
    return unreadable;
  }
  member.owner.level = level.get<uint32_t>();
  member.owner.joined_at = Index(joined_at.get<uint64_t>());
  return member;
}

absl::Status CheckSame(const std::string& path, const DataDir::Owner& found,
                       const DataDir::Owner& owner) {
  if (found.cluster_id != owner.cluster_id) {
    return absl::FailedPreconditionError(
        fmt::format("{} belongs to cluster {}, and not to cluster {}: choose another --data-dir",
                    path, Hex(found.cluster_id), Hex(owner.cluster_id)));
  }
  if (found.member_id != owner.member_id) {
    return absl::FailedPreconditionError(
        fmt::format("{} belongs to member {}, and not to member {}: every member needs a "
                    "--data-dir of its own",
                    path, Hex(found.member_id.value), Hex(owner.member_id.value)));
  }
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<std::unique_ptr<DataDir>> DataDir::Open(base::Runtime* runtime,
                                                       const std::string& path, const Owner& owner,
                                                       bool tentative) {
  absl::StatusOr<std::string> found = CleanPath(path);
  if (!found.ok()) return found.status();
  const std::string& clean = *found;
  if (absl::Status status = MakeDir(clean); !status.ok()) return status;
  // Refuse before the LOCK file is made: somebody else's directory stays as it was.
  const bool complete = Exists(fmt::format("{}/{}", clean, kMemberFile));
  if (!complete) {
    if (absl::Status status = CheckVirgin(clean); !status.ok()) return status;
  }
  absl::StatusOr<int> lock = Lock(clean);
  if (!lock.ok()) return lock.status();
  std::unique_ptr<DataDir> dir(new DataDir(clean, *lock));
  if (absl::Status status = CheckFreeSpace(clean, kFreeBytesMin); !status.ok()) return status;
  dir->is_tentative_ = tentative && !Exists(fmt::format("{}/{}", clean, kMemberFile));
  if (absl::Status status = dir->TakeUp(runtime, owner); !status.ok()) return status;
  return dir;
}

absl::Status DataDir::DiscardIfTentative(const std::string& path) {
  const std::string marker = fmt::format("{}/{}", path, kTentativeFile);
  if (!Exists(marker)) return absl::OkStatus();
  const absl::StatusOr<std::unique_ptr<DataDir>> held = Hold(path);
  if (!held.ok()) return held.status();
  // Somebody may have put a member's files back, on top of these.
  std::vector<std::string> files;
  if (!Exists(fmt::format("{}/{}", path, kMemberFile))) {
    const DataDir& dir = **held;
    files = {dir.log_dir(), dir.db_dir(), dir.snapshot_dir(), dir.freshness_record_path(),
             dir.path() + "/disk-alarm"};
  }
  files.push_back(marker);  // It goes last, so that the next start finishes this.
  for (const std::string& file : files) {
    std::error_code error;
    fs::remove_all(file, error);
    if (error) return DataDirError("remove", file, error.value());
    if (absl::Status status = SyncDir(path); !status.ok()) return status;
  }
  return absl::OkStatus();
}

absl::Status DataDir::Confirm() {
  const std::lock_guard lock(writing_);
  absl::Status status = base::RenameDurably(fmt::format("{}/{}", path_, kTentativeFile),
                                            fmt::format("{}/{}", path_, kMemberFile), DataDirError);
  if (status.ok()) is_tentative_ = false;
  return status;
}

bool DataDir::IsInUse(const std::string& path) {
  if (Exists(fmt::format("{}/{}", path, kTentativeFile)))
    return Exists(fmt::format("{}/{}", path, kMemberFile));
  std::error_code error;
  for (fs::directory_iterator it(path, error), end; !error && it != end; it.increment(error)) {
    const std::string name = it->path().filename().string();
    if (name == kLockFile || name == kMemberFileNew || name == "lost+found" || name == kFixtures) {
      continue;
    }
    std::error_code ignored;
    if (!IsDirectory(it->path().string()) || !fs::is_empty(it->path(), ignored)) return true;
  }
  return false;
}

absl::Status DataDir::CheckFreeSpace(const std::string& path, uint64_t bytes_min) {
  std::error_code error;
  const fs::space_info space = fs::space(path, error);
  if (error) return ExplainFileError(error.value(), "cannot read the free space at " + path);
  if (space.available >= bytes_min) return absl::OkStatus();
  return absl::ResourceExhaustedError(fmt::format(
      "the disk of {} is full: {} bytes are free, and {} are needed to start; free some space "
      "outside this directory (never delete files inside it) and start again",
      path, space.available, bytes_min));
}

DataDir::~DataDir() { close(lock_fd_); }

absl::StatusOr<std::unique_ptr<DataDir>> DataDir::Hold(const std::string& path) {
  absl::StatusOr<std::string> clean = CleanPath(path);
  if (!clean.ok()) return clean.status();
  if (absl::Status status = MakeDir(*clean); !status.ok()) return status;
  absl::StatusOr<int> lock = Lock(*clean);
  if (!lock.ok()) return lock.status();
  return std::unique_ptr<DataDir>(new DataDir(*clean, *lock));
}

absl::StatusOr<std::unique_ptr<DataDir>> DataDir::HoldIfOurs(const std::string& path) {
  const auto has = [&path](std::string_view name) {
    return Exists(fmt::format("{}/{}", path, name));
  };
  // A repair that was cut short may have moved member.json aside, and not yet the rest.
  if (IsDirectory(path) && !has(kMemberFile) && !has(kRepairFile)) {
    if (absl::Status status = CheckVirgin(path); !status.ok()) return status;
  }
  return Hold(path);
}

bool DataDir::StaysInPlace(std::string_view name) {
  return name == kLockFile || name == kRepairFile || name.starts_with(kAsidePrefix) ||
         name == "lost+found" || name == kFixtures;
}

absl::Status DataDir::WriteFile(const std::string& path, std::string_view name,
                                std::string_view text) {
  const std::string file = fmt::format("{}/{}", path, name);
  return base::ReplaceDurably(file, file + ".new", text, DataDirError);
}

absl::Status DataDir::SyncDirectory(const std::string& path) { return SyncDir(path); }

absl::Status DataDir::MakeDirectory(const std::string& path) { return MakeDir(path); }

absl::StatusOr<std::optional<DataDir::Owner>> DataDir::ReadOwner(const std::string& path) {
  absl::StatusOr<std::string> clean = CleanPath(path);
  if (!clean.ok()) return clean.status();
  if (!Exists(fmt::format("{}/{}", *clean, kMemberFile))) return std::nullopt;
  absl::StatusOr<MemberFile> member = ReadMember(*clean);
  if (!member.ok()) return member.status();
  return std::move(member->owner);
}

absl::Status DataDir::TakeUp(base::Runtime* runtime, const Owner& owner) {
  // Looked at again under the lock: two processes may have come at once.
  if (!Exists(fmt::format("{}/{}", path_, kMemberFile))) {
    created_ = true;
    return Create(runtime, owner);
  }
  absl::StatusOr<MemberFile> member = ReadMember(path_);
  if (!member.ok()) return member.status();
  if (absl::Status status = CheckSame(path_, member->owner, owner); !status.ok()) return status;
  for (const std::string& part : {log_dir(), db_dir()}) {
    if (IsDirectory(part)) continue;
    const bool log = part == log_dir();
    return storage::DamageError(
        {.part = log ? storage::Damage::Part::kLog : storage::Damage::Part::kData,
         .file = part,
         .what = "it is missing, so this member's data is not complete"},
        "if the files were only moved, put the whole data directory back; a member must not start "
        "with part of its data missing (docs/run/recover.md)");
  }
  if (absl::Status status = MakeDir(snapshot_dir()); !status.ok()) return status;
  disk_id_ = member->disk_id;
  created_at_ = member->created;
  owner_ = member->owner;
  level_ = owner_.level;
  if (disk_id_ != 0) return absl::OkStatus();
  owner_ = owner;
  disk_id_ = runtime->RandomNonZero();
  return WriteMember(owner.level);
}

absl::Status DataDir::Create(base::Runtime* runtime, const Owner& owner) {
  for (const std::string& part : {log_dir(), db_dir(), snapshot_dir()}) {
    if (absl::Status status = MakeDir(part); !status.ok()) return status;
  }
  disk_id_ = runtime->RandomNonZero();
  created_at_ = absl::FormatTime(absl::RFC3339_sec, runtime->WallTime(), absl::UTCTimeZone());
  owner_ = owner;
  return WriteMember(owner.level);
}

absl::Status DataDir::RaiseLevel(uint32_t level) {
  std::lock_guard lock(writing_);
  return level > level_ ? WriteMember(level) : absl::OkStatus();
}

absl::Status DataDir::WriteMember(uint32_t level) {
  nlohmann::ordered_json member = {
      {"format", level > 0 ? kFormatWithLevel : kFormat},
      {"cluster_id", Hex(owner_.cluster_id)},
      {"member_id", Hex(owner_.member_id.value)},
      {"disk_id", Hex(disk_id_)},
      {"name", owner_.name},
      {"created", created_at_},
      {"bootstrap", absl::BytesToHexString(base::ToAbsl(owner_.bootstrap))}};
  if (level > 0) {
    member["level"] = level;
    member["joined_at"] = owner_.joined_at.value;
  }
  if (owner_.joined.known()) member["store"] = owner_.joined.ToText();
  if (owner_.predecessor.revision_from_clock) member["revision_from_clock"] = true;
  if (owner_.predecessor.restored_from.known())
    member["restored_from"] = owner_.predecessor.restored_from.ToText();
  if (owner_.predecessor.store.known()) {
    member["replaces"] = owner_.predecessor.store.ToText();
    member["given_up"] = owner_.predecessor.given_up;
  }
  const std::string fresh = fmt::format("{}/{}", path_, kMemberFileNew);
  const std::string final_name =
      fmt::format("{}/{}", path_, is_tentative_ ? kTentativeFile : kMemberFile);
  absl::Status status = base::WriteSynced(fresh, member.dump(2) + "\n", DataDirError);
  // The three directories must be on disk before the file that vouches for them.
  if (status.ok()) status = SyncDir(path_);
  if (status.ok()) status = base::RenameDurably(fresh, final_name, DataDirError);
  if (status.ok()) level_ = level;
  return status;
}

absl::Status CheckDataDirIsPresent(const std::string& dir) {
  if (Exists(fmt::format("{}/{}", dir, kTentativeFile))) return absl::OkStatus();
  const std::string path = fmt::format("{}/{}", dir, kMemberFile);
  struct stat info = {};
  if (stat(path.c_str(), &info) == 0 || errno != ENOENT) return absl::OkStatus();
  return absl::FailedPreconditionError(fmt::format(
      "{} is gone, so the data directory was deleted or moved while this member was running",
      path));
}

}  // namespace holdfast::server
