// Implements `holdfastctl snapshot restore`.
#include <fcntl.h>
#include <fnmatch.h>
#include <sys/file.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <set>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <nlohmann/json.hpp>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_split.h"
#include "base/file.h"
#include "base/password.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/ctl/backup/backup_directory.h"
#include "client/ctl/backup/backup_users.h"
#include "client/ctl/backup/snapshot_commands.h"
#include "client/ctl/changes/moment.h"
#include "client/ctl/changes/restored_access.h"
#include "client/ctl/json_fields.h"
#include "client/ctl/passwords.h"
#include "client/ctl/progress.h"
#include "protocol/store_order.h"

namespace holdfast::ctl {
namespace {

namespace fs = std::filesystem;
using nlohmann::ordered_json;

std::string Hex(const std::string& bytes) { return absl::BytesToHexString(base::ToAbsl(bytes)); }

// Removes the spaces from a list of NAME=URL or URL items. Each member derives the id of the new
// cluster from this text independently, so it must be the same on all of them.
std::string NormalizeUrlList(const std::string& list) {
  std::vector<std::string> items;
  for (const std::string_view item : base::SplitCommaList(list)) {
    const size_t equals = item.find('=');
    items.push_back(equals == std::string_view::npos
                        ? std::string(item)
                        : fmt::format("{}={}", base::Trim(item.substr(0, equals)),
                                      base::Trim(item.substr(equals + 1))));
  }
  return fmt::format("{}", fmt::join(items, ","));
}

// Makes the checks that are cheap to do before anything is written. holdfastd checks the rest.
absl::Status CheckCluster(const RestoreArgs& args) {
  std::set<std::string> named, advertised;
  for (const std::string_view part : base::SplitCommaList(args.initial_cluster)) {
    const std::pair<std::string, std::string> item =
        absl::StrSplit(base::ToAbsl(part), absl::MaxSplits('=', 1));
    if (item.first.empty() || item.second.empty()) {
      return absl::InvalidArgumentError(
          "--initial-cluster must be NAME=URL[,NAME=URL...], the same on all members");
    }
    if (item.first == args.name) named.insert(item.second);
  }
  for (const std::string_view url : base::SplitCommaList(args.initial_advertise_peer_urls)) {
    advertised.insert(std::string(url));
  }
  if (named.empty()) {
    return absl::InvalidArgumentError(
        base::ToAbsl(fmt::format("--initial-cluster does not name this member, '{}'", args.name)));
  }
  if (named != advertised) {
    return absl::InvalidArgumentError(base::ToAbsl(
        fmt::format("--initial-cluster has {} for '{}', but --initial-advertise-peer-urls has {}",
                    fmt::join(named, ","), args.name, fmt::join(advertised, ","))));
  }
  if (args.replace_source && args.copy) {
    return absl::InvalidArgumentError("give either --replace-source or --copy, but not both");
  }
  if (args.bump_revision < 0) {
    return absl::InvalidArgumentError("--bump-revision cannot be negative");
  }
  return absl::OkStatus();
}

// Copies only the frames of a backup, without the hash at its end, which goes into plan.json.
absl::Status CopyFrames(const std::string& from, const BackupInfo& info, const std::string& to) {
  auto file = DurableFile::Create(to);
  if (!file.ok()) return file.status();
  const base::OwnedFd fd(open(from.c_str(), O_RDONLY | O_CLOEXEC));
  if (!fd.valid()) return absl::NotFoundError(base::ToAbsl("cannot open " + from));
  const base::FrameReader::Source source = base::SourceOf(fd.get(), info.frame_bytes);
  ProgressLine progress("copying the backup", info.frame_bytes);
  std::string chunk(size_t{1} << 20, '\0');
  Sha256 hash;
  absl::Status status;
  while (status.ok()) {
    const auto got = source(chunk.data(), chunk.size());
    if (!got.ok()) status = got.status();
    if (!got.ok() || *got == 0) break;
    hash.Add({chunk.data(), *got});
    progress.Add(*got);
    status = (*file)->Write({chunk.data(), *got});
  }
  if (!status.ok()) return status;
  if (hash.Finish() != info.sha256) {
    return absl::DataLossError(base::ToAbsl(from + " was changed while it was read"));
  }
  return (*file)->Commit();
}

// Returns true if `dir` has only what this command writes before plan.json.
bool IsInterruptedRestore(const fs::path& dir) {
  const auto is_ours = [](const fs::directory_entry& entry) {
    const std::string name = entry.path().filename();
    const std::string stem = entry.path().stem();
    return name == "new.part" || name == "plan.json.part" ||
           (fnmatch("backup-[0-9][0-9][0-9][0-9][0-9]", stem.c_str(), 0) == 0 &&
            (name == stem || name == stem + ".part"));
  };
  std::error_code error;
  return dir.filename() == "restore" &&
         std::all_of(fs::directory_iterator(dir, error), fs::directory_iterator(), is_ours) &&
         !error;
}

// Ignores lost+found, which a newly created file system contains, and an interrupted restore.
bool IsEmpty(const std::string& dir) {
  std::error_code error;
  return std::all_of(fs::directory_iterator(dir, error), fs::directory_iterator(),
                     [](const fs::directory_entry& entry) {
                       return entry.path().filename() == "lost+found" ||
                              IsInterruptedRestore(entry.path());
                     });
}

// Creates DATA_DIR/restore. The destructor removes what was created unless Keep was called, so that
// a failed command can be run again.
class RestoreDirectory {
 public:
  static absl::StatusOr<std::unique_ptr<RestoreDirectory>> Make(const std::string& data_dir) {
    std::error_code error;
    const bool existed = fs::exists(data_dir, error);
    if (existed && !IsEmpty(data_dir)) {
      return absl::FailedPreconditionError(base::ToAbsl(
          fmt::format("{} is not empty: restore into a new or empty directory", data_dir)));
    }
    std::unique_ptr<RestoreDirectory> made(new RestoreDirectory(data_dir, existed));
    for (const std::string& dir : {data_dir, made->dir_}) {
      fs::create_directories(dir, error);
      if (!error) fs::permissions(dir, fs::perms::owner_all, error);
      if (error) {
        return absl::InternalError(
            base::ToAbsl(fmt::format("cannot create {}: {}", dir, error.message())));
      }
    }
    made->lock_ = base::OwnedFd(open(made->dir_.c_str(), O_RDONLY | O_CLOEXEC));
    const bool is_taken = flock(made->lock_.get(), LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK;
    if (is_taken || !IsEmpty(data_dir)) {
      made->Keep();
      return absl::FailedPreconditionError(
          base::ToAbsl(fmt::format("another restore is using {}", data_dir)));
    }
    return made;
  }
  ~RestoreDirectory() {
    if (kept_) return;
    std::error_code ignored;
    fs::remove_all(dir_, ignored);
    if (!existed_) fs::remove(data_dir_, ignored);
  }
  RestoreDirectory(const RestoreDirectory&) = delete;
  RestoreDirectory& operator=(const RestoreDirectory&) = delete;

  void Keep() { kept_ = true; }

 private:
  RestoreDirectory(std::string data_dir, bool existed)
      : data_dir_(std::move(data_dir)), existed_(existed) {}
  const std::string data_dir_;
  const std::string dir_ = data_dir_ + "/restore";
  const bool existed_;
  bool kept_ = false;
  base::OwnedFd lock_;
};

struct BackupSource {
  std::string path;
  BackupInfo info;
  bool has_accounts = false;
  std::unique_ptr<DurableFile> copy = nullptr;  // Set if the source can be read only once.
};

// Returns a visitor for ReadBackup that sets `*found` if the backup contains an account record.
auto DetectAccounts(bool* found) {
  return [found](const backup::v1::Frame& frame) {
    const auto inspect = [found](const mvccpb::KeyValue& kv) {
      *found = *found || IsAccountRecord(kv.key(), kv.value());
    };
    std::ranges::for_each(frame.records().kvs(), inspect);
    for (const auto& revision : frame.revisions().revisions()) {
      for (const mvccpb::Event& event : revision.events()) inspect(event.kv());
    }
    return absl::OkStatus();
  };
}

// Copies a backup from a pipe to a temporary file in `dir`, and verifies it while it is read.
absl::StatusOr<BackupSource> CopyStream(const std::string& path, const std::string& dir) {
  const auto from = OpenSource(path);
  if (!from.ok()) return from.status();
  auto copy = DurableFile::Create(dir + "/new");
  if (!copy.ok()) return copy.status();
  absl::Status disk;
  bool has_accounts = false;
  auto info = ReadBackup(
      [&](char* out, size_t n) -> absl::StatusOr<size_t> {
        const absl::StatusOr<size_t> got = (*from)(out, n);
        if (got.ok()) disk = (*copy)->Write({out, *got});
        return disk.ok() ? got : disk;
      },
      DetectAccounts(&has_accounts));
  if (!disk.ok()) return disk;
  if (!info.ok()) {
    return absl::Status(info.status().code(),
                        base::ToAbsl(fmt::format("{}: {}", path == "-" ? "standard input" : path,
                                                 base::Message(info.status()))));
  }
  return BackupSource{path, *std::move(info), has_accounts, *std::move(copy)};
}

absl::StatusOr<RestoreChain> ChainOf(const RestoreArgs& args, Io io) {
  if (std::error_code ignored; fs::is_directory(args.source, ignored))
    return ChooseChain(args.source, args.point, io.err);
  if (args.point.unix_ms != 0 || args.point.generation != 0) {
    return absl::InvalidArgumentError(fmt::format(
        "--at and --generation need a directory of `holdfastctl backup`, and {} is not one",
        args.source));
  }
  return RestoreChain{{args.source}, args.point.revision};
}

// Returns the files of `chain`, after verifying each of them.
absl::StatusOr<std::vector<BackupSource>> VerifiedBackupSources(const RestoreChain& chain,
                                                                const std::string& dir) {
  std::vector<BackupSource> sources;
  for (const std::string& path : chain.paths) {
    if (IsStream(path)) {
      auto source = CopyStream(path, dir);
      if (!source.ok()) return source.status();
      sources.push_back(*std::move(source));
      continue;
    }
    bool has_accounts = false;
    auto info = ReadBackup(path, DetectAccounts(&has_accounts));
    if (!info.ok()) return info.status();
    if (!sources.empty()) {
      const absl::Status follows = CheckFollows(*info, sources.back().info.header);
      if (!follows.ok()) return About(path, follows);
    }
    sources.push_back({path, *std::move(info), has_accounts});
  }
  if (sources.front().info.header.after_revision() != 0) {
    return absl::FailedPreconditionError(
        base::ToAbsl(fmt::format("{} is an incremental backup: give its directory instead, which "
                                 "also contains the full backup",
                                 chain.paths.front())));
  }
  const int64_t first = sources.front().info.header.revision();
  const int64_t last = sources.back().info.header.revision();
  if (chain.revision != 0 && (chain.revision < first || chain.revision > last)) {
    return absl::FailedPreconditionError(base::ToAbsl(fmt::format(
        "the backup contains revisions {} to {}, but not {}", first, last, chain.revision)));
  }
  return sources;
}

// Returns the new root password, or an empty secret if none was given.
absl::StatusOr<base::Secret> RootPassword(const RestoreArgs& args, Io io) {
  if (args.root_password_file.empty()) return base::Secret();
  auto password = ReadNewPassword("root", {.file = args.root_password_file}, io);
  const absl::Status status =
      password.ok() ? base::CheckNewPassword(password->Reveal()) : password.status();
  if (!status.ok()) return About("--root-password-file", status);
  return password;
}

// Hashes the password with a salt that is derived from the backup and the cluster token. Each
// member is restored separately, and all of them must compute the same hash.
absl::StatusOr<std::string> RootHash(const base::Secret& password, const RestoreArgs& args,
                                     const std::vector<BackupSource>& sources) {
  if (password.empty()) return std::string();
  Sha256 seed;
  for (const BackupSource& source : sources) seed.Add(source.info.sha256);
  seed.Add(args.initial_cluster_token);
  return base::HashPassword(password, base::kBcryptCostDefault, seed.Finish());
}

// Returns the users and roles that the new cluster gets from the backup, and whether its auth is
// on.
AuthSummary RestoredAuth(const RestoreArgs& args, const std::vector<BackupSource>& sources) {
  AuthSummary auth;
  for (const BackupSource& source : sources) {
    if (!args.without_users) auth = source.info.auth.value_or(auth);
  }
  auth.enabled |= !args.root_password_file.empty();
  return auth;
}

// Users and roles have no history. An operator who restores a revision from before an incident must
// be warned if the users and roles are from a later one.
void WarnOfLaterUsers(int64_t revision, const std::vector<BackupSource>& sources, Io io) {
  const BackupInfo& last = sources.back().info;
  if (sources.size() < 2 || last.header.revision() <= revision) return;
  const AuthSummary after = last.auth.value_or(AuthSummary());
  const AuthSummary before = sources[sources.size() - 2].info.auth.value_or(AuthSummary());
  if (after.revision == before.revision && after.enabled == before.enabled) return;
  io.err << fmt::format(
      "holdfastctl: WARNING: users and roles are those of revision {}, and may have changed after "
      "{}. For the earlier ones: --revision {}\n",
      last.header.revision(), revision, last.header.after_revision());
}

// Warns that the restore brings back any access that was revoked after the backup.
void WarnOfRevocations(int64_t revision, const std::vector<BackupSource>& sources, uint64_t users,
                       Io io) {
  const char* const kind = "holdfastctl: WARNING: {} revert to the backup of revision {}. {}\n";
  if (std::ranges::any_of(sources, &BackupSource::has_accounts)) {
    io.err << fmt::format(fmt::runtime(kind), "accounts", revision,
                          "Users who were disabled or removed since, old passwords and removed API "
                          "keys work again: repeat those revocations before services connect");
  }
  if (users > 0) {
    io.err << fmt::format(fmt::runtime(kind), "the store's users and roles", revision,
                          "Deleted users, old passwords and revoked permissions work again: repeat "
                          "those revocations before clients connect");
  }
}

// The member keeps the copy in `dir` until its import is complete. This only warns, because the
// store may compress the data.
void WarnOfSmallDisk(const std::string& dir, const std::vector<BackupSource>& sources, Io io) {
  constexpr uint64_t kRaftLogBytes = uint64_t{128} << 20;  // For two segments.
  const uint64_t needed = sources.front().info.frame_bytes + kRaftLogBytes;
  std::error_code error;
  const uint64_t available = fs::space(dir, error).available;
  if (error || available >= needed) return;
  io.err << fmt::format(
      "holdfastctl: WARNING: the member may need {} MiB to import the backup, and its disk has {} "
      "MiB left. Before you start it, move {} to another disk, and leave a symbolic link in its "
      "place\n",
      needed >> 20, available >> 20, dir);
}

// Returns the "host:port" of a peer URL, or of a "NAME=URL" in --initial-cluster.
std::string PeerAddress(std::string_view text) {
  const size_t scheme = text.find("://");
  if (scheme != std::string_view::npos) text.remove_prefix(scheme + 3);
  return absl::AsciiStrToLower(base::ToAbsl(text.substr(0, text.find('/'))));
}

// Returns whether the new cluster replaces the one that was backed up, instead of being a copy
// (decision 029). holdfastd still checks that the old cluster is not running.
bool ReplacesSource(const RestoreArgs& args, const backup::v1::Header& header) {
  if (args.copy || !StoreOf(header).known()) return false;
  std::set<std::string> taken;
  for (const std::string_view item : base::SplitCommaList(args.initial_cluster)) {
    taken.insert(PeerAddress(item));
  }
  return args.replace_source || std::ranges::any_of(header.peer_urls(), [&](const auto& url) {
           return taken.contains(PeerAddress(url));
         });
}

absl::Status AskWhetherItReplaces(Io io, RestoreArgs* args) {
  io.err << "The new cluster takes a peer URL of the cluster that was backed up. Does it replace "
            "that\n"
            "cluster, or is it a copy for a test? Give the same answer for every member.\n"
            "Type replace or copy: "
         << std::flush;
  std::string answer;
  std::getline(io.in, answer);
  answer = absl::AsciiStrToLower(base::ToAbsl(base::Trim(answer)));
  args->replace_source = answer == "replace";
  args->copy = answer == "copy";
  if (args->replace_source || args->copy) return absl::OkStatus();
  return absl::InvalidArgumentError("nothing was restored: pass --replace-source or --copy");
}

// If the source was itself restored hours ago, the whole default would lead past the clock's
// revision. Two restores would then begin at the same one.
int64_t DefaultBump(int64_t revision, const backup::v1::Header& header) {
  const int64_t lead = protocol::RevisionOfTime(header.wall_time_unix_ms()) - revision;
  return lead < -60 * protocol::kRevisionsPerSecond
             ? kDefaultBumpRevision
             : std::clamp<int64_t>(lead, 1, kDefaultBumpRevision);
}

// Writes the backup files and then plan.json. The plan is what makes the restore take effect, so
// everything else is durable before it is written.
absl::Status WriteRestoreFiles(const RestoreArgs& args, int64_t revision,
                               const std::vector<BackupSource>& sources,
                               const std::string& root_hash, const std::string& dir) {
  ordered_json files = ordered_json::array();
  for (size_t i = 0; i < sources.size(); ++i) {
    const std::string name = fmt::format("backup-{:05}", i);
    const BackupSource& source = sources[i];
    const std::string to = fmt::format("{}/{}", dir, name);
    absl::Status status;
    if (source.copy != nullptr) {
      status = source.copy->Truncate(source.info.frame_bytes);
      if (status.ok()) status = source.copy->Commit(to);
    } else {
      status = CopyFrames(source.path, source.info, to);
    }
    if (!status.ok()) return status;
    files.push_back(
        {{"name", name}, {"bytes", source.info.frame_bytes}, {"sha256", Hex(source.info.sha256)}});
  }
  ordered_json plan = {{"format", 1},
                       {"name", args.name},
                       {"initial_cluster", args.initial_cluster},
                       {"initial_cluster_token", args.initial_cluster_token},
                       {"initial_advertise_peer_urls", args.initial_advertise_peer_urls},
                       {"revision", revision},
                       {"bump_revision", args.bump_revision},
                       {"files", files}};
  if (args.revision_from_clock) plan["revision_from_clock"] = true;
  if (const backup::v1::Header& header = sources.back().info.header;
      !args.copy && StoreOf(header).known()) {
    plan[ReplacesSource(args, header) ? "replaces" : "restored_from"] = {
        {"store", StoreOf(header).ToText()},
        {"peer_urls",
         std::vector<std::string>(header.peer_urls().begin(), header.peer_urls().end())},
        {"given_up", std::vector<std::string>(header.given_up().begin(), header.given_up().end())},
        {"required", args.replace_source}};
  }
  // An older holdfastd would ignore these fields, so the format number makes it reject the plan.
  if (args.without_users || !root_hash.empty()) {
    plan["format"] = 2;
    plan["without_users"] = args.without_users;
    plan["root_password_hash"] = root_hash;
  }
  std::error_code error;
  const std::string parent =
      base::DirectoryOf(fs::absolute(args.data_dir, error).lexically_normal());
  for (const std::string& path : {args.data_dir, parent}) {
    if (absl::Status status = SyncDirectory(path); !status.ok()) return status;
  }
  const auto file = DurableFile::Create(dir + "/plan.json");
  if (!file.ok()) return file.status();
  // A name from the command line may be invalid UTF-8, which must not make dump() throw.
  if (absl::Status status =
          (*file)->Write(plan.dump(2, ' ', false, ordered_json::error_handler_t::replace) + "\n");
      !status.ok()) {
    return status;
  }
  return (*file)->Commit();
}

}  // namespace

ExitCode SnapshotRestore(const Common& common, const RestoreArgs& given, Io io) {
  RestoreArgs args = given;
  args.initial_cluster = NormalizeUrlList(given.initial_cluster);
  args.initial_advertise_peer_urls = NormalizeUrlList(given.initial_advertise_peer_urls);
  if (absl::Status status = CheckCluster(args); !status.ok()) return Complain(status, io.err);
  const auto password = RootPassword(args, io);
  if (!password.ok()) return Complain(password.status(), io.err);
  // A pipe must be copied into the directory while it is verified. A file is verified first, so
  // nothing is written if it is corrupt.
  absl::StatusOr<std::unique_ptr<RestoreDirectory>> directory(nullptr);
  if (IsStream(args.source)) directory = RestoreDirectory::Make(args.data_dir);
  if (!directory.ok()) return Complain(directory.status(), io.err);
  const std::string dir = args.data_dir + "/restore";
  const auto chain = ChainOf(args, io);
  if (!chain.ok()) return Complain(chain.status(), io.err);
  const auto sources = VerifiedBackupSources(*chain, dir);
  if (!sources.ok()) return Complain(sources.status(), io.err);
  const backup::v1::Header& header = sources->back().info.header;
  if (args.replace_source && !ReplacesSource(args, header)) {
    return Complain(absl::FailedPreconditionError(
                        "the backup does not say which store it is of: restore without "
                        "--replace-source, and stop the old members yourself"),
                    io.err);
  }
  if (io.terminal && !common.json && !args.replace_source && ReplacesSource(args, header)) {
    if (absl::Status status = AskWhetherItReplaces(io, &args); !status.ok())
      return Complain(status, io.err);
  }
  if (*directory == nullptr) directory = RestoreDirectory::Make(args.data_dir);
  if (!directory.ok()) return Complain(directory.status(), io.err);
  const int64_t revision =
      chain->revision != 0 ? chain->revision : sources->back().info.header.revision();
  if (args.revision_from_clock) args.bump_revision = DefaultBump(revision, header);
  const auto root_hash = RootHash(*password, args, *sources);
  if (!root_hash.ok()) return Complain(root_hash.status(), io.err);
  if (absl::Status status = WriteRestoreFiles(args, revision, *sources, *root_hash, dir);
      !status.ok()) {
    return Complain(status, io.err);
  }
  (*directory)->Keep();
  if (!args.is_drill) WarnOfSmallDisk(dir, *sources, io);
  if (!args.without_users) WarnOfLaterUsers(revision, *sources, io);
  const int64_t begins = revision + args.bump_revision;
  const AuthSummary auth = RestoredAuth(args, *sources);
  if (!args.is_drill) WarnOfRevocations(revision, *sources, auth.users, io);
  if (common.json) {
    ordered_json out = {{"dataDir", args.data_dir},
                        {"revision", revision},
                        {"firstRevision", begins},
                        {"files", sources->size()},
                        {"replacesSource", ReplacesSource(args, header)}};
    AddSnakeCase(out);
    out["backup_time_unix_ms"] = header.wall_time_unix_ms();
    AddAuthFields(out, auth);
    io.out << JsonLine(out);
    return kOk;
  }
  io.out << fmt::format(
      "{} is ready for member '{}': start holdfastd with --data-dir={} --name={}.\n"
      "It will contain the data of revision {}, and continue from revision {}{}.\n",
      args.data_dir, args.name, args.data_dir, args.name, revision, begins,
      args.revision_from_clock ? " or a later one" : "");
  io.out << fmt::format(
      "Keys in the full backup: {}. Increments: {}.\nThe last of these files was taken at {}.\n",
      sources->front().info.counts.records, sources->size() - 1,
      TimeText(header.wall_time_unix_ms()));
  io.out << fmt::format("It restores {} users and {} roles from the backup. Auth will be {}.\n",
                        auth.users, auth.roles,
                        !auth.enabled       ? "off: any client that can connect has full access"
                        : password->empty() ? "on"
                                            : "on, and root has the new password");
  io.out << fmt::format(
      fmt::runtime(
          ReplacesSource(args, header)
              ? "It replaces cluster {:x}, unless that is running: old members will stop.\n"
              : "It is a copy, and does not replace cluster {:x} (see --replace-source).\n"),
      header.cluster_id());
  if (ReplacesSource(args, header) && !args.replace_source)
    io.out << "Without --replace-source, that is only presumed: clients may return to the old "
              "cluster.\n";
  if (!ReplacesSource(args, header) && !args.copy && StoreOf(header).known())
    io.out << "Without --copy, that cluster's clients use this one if they can reach no other.\n";
  return kOk;
}

}  // namespace holdfast::ctl
