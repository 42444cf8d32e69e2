#include "client/ctl/backup/backup_directory.h"

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstring>
#include <filesystem>
#include <map>
#include <optional>
#include <set>
#include <string_view>
#include <thread>
#include <tuple>
#include <utility>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "absl/time/clock.h"
#include "base/file.h"
#include "base/steady.h"
#include "base/strings.h"
#include "client/ctl/backup/backup_file.h"
#include "client/ctl/backup/backup_users.h"
#include "client/ctl/backup/snapshot_commands.h"
#include "client/ctl/json_fields.h"
#include "client/ctl/remote/remote.h"

namespace holdfast::ctl {
namespace {

namespace fs = std::filesystem;
using backup::v1::Frame;
using nlohmann::ordered_json;

constexpr std::string_view kSuffix = ".hfb";
// Events of one frame, before it is closed; one revision more may come on top.
constexpr size_t kFrameBytes = size_t{256} << 10;
// For an increment: how long no member may be heard while there are events to come.
constexpr absl::Duration kGiveUp = absl::Seconds(30);

ExitCode Fail(const absl::Status& status, Io io) {
  io.err << "holdfastctl: " << base::Message(status) << "\n";
  return ExitCodeOf(status);
}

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

// Those of users alone do not count: they must not push old generations out.
int64_t IncrementsOf(const Generation& generation) {
  return std::count_if(generation.files.begin() + 1, generation.files.end(),
                       [](const BackupFile& file) { return !file.users_alone(); });
}

// What a restore of all of it would have.
absl::StatusOr<std::optional<AuthSummary>> AuthOf(const Generation& generation) {
  for (auto file = generation.files.rbegin(); file != generation.files.rend(); ++file) {
    auto auth = ReadBackupAuth(file->path);
    if (!auth.ok() || auth->has_value()) return auth;
  }
  return std::nullopt;
}

absl::Status RemoveBackup(const BackupFile& file) {
  std::error_code error;
  fs::remove(file.path, error);
  if (!error) return absl::OkStatus();
  return absl::InternalError(fmt::format("cannot remove {}: {}", file.path, error.message()));
}

// Only the process that holds the returned descriptor adds to the directory.
absl::StatusOr<base::OwnedFd> LockDirectory(const std::string& dir) {
  std::error_code error;
  fs::create_directories(dir, error);
  const std::string path = dir + "/LOCK";
  base::OwnedFd fd(open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600));
  if (!fd.valid()) {
    return absl::InternalError(
        base::ToAbsl(fmt::format("cannot write in {}: {}", dir, std::strerror(errno))));
  }
  if (flock(fd.get(), LOCK_EX | LOCK_NB) != 0) {
    return absl::FailedPreconditionError(
        base::ToAbsl(dir + " is in use by another `holdfastctl backup`"));
  }
  return fd;
}

// What is alive now, with the time it was granted.
absl::Status AddLeases(Remote& remote, std::map<int64_t, int64_t>* leases) {
  const auto ids = remote.Leases();
  if (!ids.ok()) return ids.status();
  for (const int64_t id : *ids) {
    if (leases->contains(id)) continue;
    const auto lease = remote.TimeToLive(id);
    if (!lease.ok()) return lease.status();
    if (lease->ttl() > 0 && lease->grantedttl() > 0) (*leases)[id] = lease->grantedttl();
  }
  return absl::OkStatus();
}

absl::Status WriteLeases(const std::map<int64_t, int64_t>& leases, BackupWriter* writer) {
  Frame frame;
  for (const auto& [id, ttl_s] : leases) {
    auto& lease = *frame.mutable_leases()->add_leases();
    lease.set_id(id);
    lease.set_granted_ttl_s(ttl_s);
    if (frame.ByteSizeLong() < kFrameBytes) continue;
    if (absl::Status status = writer->Write(frame); !status.ok()) return status;
    frame.Clear();
  }
  return frame.has_leases() ? writer->Write(frame) : absl::OkStatus();
}

// Every event with after < revision <= up_to.
absl::Status WriteEvents(Remote& remote, int64_t after, int64_t up_to, uint32_t format,
                         BackupWriter* writer) {
  if (after == up_to) return absl::OkStatus();
  Frame frame;
  size_t bytes = 0;
  absl::Status written;
  RevisionWatch watch(&remote);
  const absl::Status watched = watch.Run(after + 1, kGiveUp, [&](WatchedRevision revision) {
    if (revision.revision > up_to) return false;
    auto& out = *frame.mutable_revisions()->add_revisions();
    out.set_revision(revision.revision);
    for (mvccpb::Event& event : revision.events) {
      const mvccpb::KeyValue& kv = event.kv();
      if ((kv.holdfast_expires() != 0 || !kv.holdfast_metadata().empty()) &&
          !protocol::BackupHasAttributes(format)) {
        written = absl::FailedPreconditionError(
            "keys have an expiry or metadata now, which the format of the last backup cannot hold");
        return false;
      }
      *out.add_events() = std::move(event);
    }
    bytes += out.ByteSizeLong();
    if (bytes >= kFrameBytes || revision.revision == up_to) {
      written = writer->Write(frame);
      frame.Clear();
      bytes = 0;
    }
    return written.ok() && revision.revision < up_to;
  });
  if (!written.ok()) return written;
  if (!watched.ok()) return watched;
  return frame.has_revisions() ? writer->Write(frame) : absl::OkStatus();
}

// The errors after which the newest generation cannot be continued.
// If the members cannot be listed, the header keeps those of the previous file.
void UpdatePeerUrls(Remote& remote, backup::v1::Header* header) {
  etcdserverpb::MemberListResponse list;
  if (!remote.Call(&etcdserverpb::Cluster::Stub::MemberList, {}, &list).ok()) return;
  header->clear_peer_urls();
  for (const etcdserverpb::Member& member : list.members()) {
    header->mutable_peer_urls()->MergeFrom(member.peerurls());
  }
}

bool CallsForFull(const absl::Status& status) {
  return absl::IsFailedPrecondition(status) || absl::IsOutOfRange(status) ||
         absl::IsUnknown(status);
}

class DirectoryBackup {
 public:
  DirectoryBackup(const Common& common, const BackupArgs& args, Remote* remote, Io io)
      : common_(common), args_(args), remote_(*remote), io_(io) {}

  absl::Status Run();
  // After Run: the directory has the users of today.
  bool has_users() const { return has_users_; }

 private:
  // Why an increment will not do; empty: it will.
  absl::StatusOr<std::string> WhyFull(const std::vector<Generation>& all, const StoreState& now,
                                      backup::v1::Header* tail);
  absl::Status AddFull(int generation);
  // Adds an increment, if keys or users have changed.
  absl::Status Continue(const Generation& generation, const backup::v1::Header& tail,
                        const StoreState& now);
  absl::Status AddIncrement(const Generation& generation, const backup::v1::Header& tail,
                            const StoreState& now, const AuthPart& auth);
  absl::Status DropOld();
  void Report(const std::string& path, const BackupInfo& info);

  const Common& common_;
  const BackupArgs& args_;
  Remote& remote_;
  Io io_;
  bool has_users_ = false;
};

absl::StatusOr<std::string> DirectoryBackup::WhyFull(const std::vector<Generation>& all,
                                                     const StoreState& now,
                                                     backup::v1::Header* tail) {
  if (all.empty()) return std::string("the directory has none yet");
  if (args_.full) return std::string("--full");
  const Generation& newest = all.back();
  auto header = ReadBackupHeader(newest.files.back().path);
  // An increment is small enough to be read whole each time.
  if (newest.files.size() > 1) {
    if (const auto whole = ReadBackup(newest.files.back().path); !whole.ok())
      header = whole.status();
  }
  if (!header.ok()) {
    return fmt::format("the newest backup cannot be continued ({})",
                       base::Message(header.status()));
  }
  *tail = *header;
  const absl::Status continues =
      remote_.CheckContinues({StoreOf(*tail), tail->revision(), tail->epoch()}, now);
  if (CallsForFull(continues)) return std::string(base::Message(continues));
  if (!continues.ok()) return continues;
  if (IncrementsOf(newest) >= args_.increments_max) {
    return fmt::format("the generation has {} increments", IncrementsOf(newest));
  }
  return std::string();
}

absl::Status DirectoryBackup::Run() {
  const auto all = ListBackups(args_.dir);
  if (!all.ok()) return all.status();
  // The directory never goes back to a replaced store. Earlier releases let it, so their
  // generations count only while they are the newest.
  for (const Generation& generation : *all) {
    const auto header = ReadBackupHeader(generation.files.front().path);
    if (header.ok() && (header->since_ms() != 0 || &generation == &all->back())) {
      remote_.stores().AddFromFile(StoreOf(*header));
    }
  }
  const auto now = remote_.State();
  if (!now.ok()) return now.status();
  backup::v1::Header tail;
  auto why = WhyFull(*all, *now, &tail);
  if (!why.ok()) return why.status();
  if (why->empty()) {
    absl::Status added = Continue(all->back(), tail, *now);
    if (!CallsForFull(added)) return added;
    *why = std::string(base::Message(added));
  }
  if (!all->empty() && !args_.full)
    io_.err << "holdfastctl: starting a new full backup: " << *why << "\n";
  const int number = all->empty() ? 1 : all->back().number + 1;
  if (absl::Status status = AddFull(number); !status.ok()) return status;
  return DropOld();
}

absl::Status DirectoryBackup::Continue(const Generation& generation, const backup::v1::Header& tail,
                                       const StoreState& now) {
  const bool same_keys = now.revision == tail.revision();
  const auto saved = same_keys ? AuthOf(generation) : std::optional<AuthSummary>();
  if (!saved.ok()) return absl::FailedPreconditionError(saved.status().message());
  // After `now` is fixed: no key is restored under rights that ended before it was written.
  absl::StatusOr<AuthPart> auth = FetchAuthPart(remote_, now);
  const bool too_old = absl::IsUnimplemented(auth.status());
  if (too_old) auth = AuthPart();
  if (!auth.ok()) return auth.status();
  // The contents are compared, because a store that was rolled back repeats auth revisions too.
  has_users_ = saved->has_value() && *saved == auth->summary;
  if (saved->has_value() && !auth->summary.has_value() && !too_old) {
    return absl::FailedPreconditionError(
        "the store no longer has the users that are in the last backup");
  }
  if (same_keys && (has_users_ || !auth->summary.has_value())) {
    if (!common_.json) io_.out << fmt::format("nothing new since revision {}\n", tail.revision());
    return absl::OkStatus();
  }
  if (absl::Status status = AddIncrement(generation, tail, now, *auth); !status.ok()) return status;
  has_users_ = auth->summary.has_value();
  return DropOld();
}

absl::Status DirectoryBackup::AddFull(int generation) {
  const auto saved = SaveBackup(remote_, args_.dir + "/new-full");
  if (!saved.ok()) return saved.status();
  if (absl::Status newest = remote_.stores().Check(StoreOf(saved->info.header)); !newest.ok()) {
    return newest;
  }
  const std::string path =
      fmt::format("{}/{}", args_.dir, BackupName(generation, 0, saved->info.header.revision()));
  if (absl::Status status = saved->file->Commit(path); !status.ok()) return status;
  has_users_ = saved->info.auth.has_value();
  Report(path, saved->info);
  return absl::OkStatus();
}

absl::Status DirectoryBackup::AddIncrement(const Generation& generation,
                                           const backup::v1::Header& tail, const StoreState& now,
                                           const AuthPart& auth) {
  auto file = DurableFile::Create(args_.dir + "/new-inc");
  if (!file.ok()) return file.status();
  backup::v1::Header header = tail;
  header.set_after_revision(tail.revision());
  header.set_revision(now.revision);
  header.set_epoch(now.epoch);
  UpdatePeerUrls(remote_, &header);
  header.set_wall_time_unix_ms(absl::ToUnixMillis(absl::Now()));
  header.set_version("holdfastctl " HOLDFAST_VERSION);
  header.set_format(protocol::BackupFormatFor(auth.summary.has_value(),
                                              protocol::BackupHasAttributes(tail.format())));
  BackupWriter writer(file->get(), header);
  for (const Frame& frame : auth.frames) {
    if (absl::Status status = writer.Write(frame); !status.ok()) return status;
  }
  // What was alive at `now` was so before or is so after, but for what lived only between.
  std::map<int64_t, int64_t> leases;
  if (absl::Status status = AddLeases(remote_, &leases); !status.ok()) return status;
  if (absl::Status status =
          WriteEvents(remote_, tail.revision(), now.revision, header.format(), &writer);
      !status.ok()) {
    return status;
  }
  if (absl::Status status = AddLeases(remote_, &leases); !status.ok()) return status;
  if (absl::Status status = WriteLeases(leases, &writer); !status.ok()) return status;
  if (absl::Status status = writer.Finish(); !status.ok()) return status;
  // The events came by calls of their own, so they count only if the history is still the same.
  if (absl::Status status = remote_.CheckContinues(now); !status.ok()) return status;
  const auto info = ReadBackup((*file)->part_path());
  if (!info.ok()) return info.status();
  const BackupFile& last = generation.files.back();
  const int64_t repeat = last.after == now.revision ? last.repeat + 1 : 0;
  const std::string path = fmt::format(
      "{}/{}", args_.dir, BackupName(generation.number, tail.revision(), now.revision, repeat));
  if (absl::Status status = (*file)->Commit(path); !status.ok()) return status;
  Report(path, *info);
  return absl::OkStatus();
}

// The increments of a generation before its full backup, the newest first: what a crash leaves of
// it can still be restored.
absl::Status DirectoryBackup::DropOld() {
  if (args_.keep == 0) return absl::OkStatus();
  const auto all = ListBackups(args_.dir);
  if (!all.ok()) return all.status();
  for (size_t i = 0; i + static_cast<size_t>(args_.keep) < all->size(); ++i) {
    const Generation& old = (*all)[i];
    for (auto file = old.files.rbegin(); file != old.files.rend(); ++file) {
      if (absl::Status status = RemoveBackup(*file); !status.ok()) return status;
    }
    io_.err << fmt::format("holdfastctl: removed generation {}\n", old.number);
  }
  if (all->empty()) return absl::OkStatus();
  // Where only users ever change, no generation ends.
  const std::vector<BackupFile>& files = all->back().files;
  for (const BackupFile& file : files) {
    if (file.revision != files.back().revision || file.repeat == 0 ||
        file.repeat + args_.increments_max > files.back().repeat) {
      continue;
    }
    if (absl::Status status = RemoveBackup(file); !status.ok()) return status;
  }
  return SyncDirectory(args_.dir);
}

void DirectoryBackup::Report(const std::string& path, const BackupInfo& info) {
  if (common_.json) {
    ordered_json out = {{"path", path},
                        {"afterRevision", info.header.after_revision()},
                        {"revision", info.header.revision()},
                        {"totalKey", info.counts.records},
                        {"totalEvents", info.counts.events},
                        {"totalSize", info.file_bytes}};
    AddSnakeCase(out);
    AddAuthFields(out, info.auth);
    io_.out << out.dump(-1, ' ', false, ordered_json::error_handler_t::replace) << std::endl;
  } else if (info.header.after_revision() == 0) {
    io_.out << fmt::format("{}: {} keys at revision {}, {} bytes", path, info.counts.records,
                           info.header.revision(), info.file_bytes)
            << AuthText(info.auth) << std::endl;
  } else {
    io_.out << fmt::format("{}: {} events up to revision {}, {} bytes", path, info.counts.events,
                           info.header.revision(), info.file_bytes)
            << AuthText(info.auth) << std::endl;
  }
}

}  // namespace

std::string BackupName(int generation, int64_t after, int64_t revision, int64_t repeat) {
  return after == 0 ? fmt::format("g{:05}-full-{:012}{}", generation, revision, kSuffix)
                    : fmt::format("g{:05}-inc-{:012}-{:012}{}{}", generation, after, revision,
                                  repeat == 0 ? "" : fmt::format("-{}", repeat), kSuffix);
}

absl::StatusOr<std::vector<Generation>> ListBackups(const std::string& dir,
                                                    std::vector<std::string>* left_out) {
  std::error_code error;
  std::vector<BackupFile> files;
  for (fs::directory_iterator it(dir, error), end; !error && it != end; it.increment(error)) {
    const std::string name = it->path().filename().string();
    auto file = ParseName(name);
    const size_t end_of_name = name.find(kSuffix) + kSuffix.size();
    if (!file && left_out != nullptr && name.find(kSuffix) != std::string::npos &&
        ParseName(name.substr(0, end_of_name))) {
      left_out->push_back(
          fmt::format("{}: compressed or renamed; decompress it and restore its original name",
                      it->path().string()));
    }
    if (!file) continue;
    file->path = it->path().string();
    files.push_back(*std::move(file));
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
    } else if (!all.empty() && all.back().number == file.generation &&
               all.back().files.back().revision == file.after) {
      all.back().files.push_back(std::move(file));
    } else if (left_out != nullptr) {
      left_out->push_back(fmt::format("{}: the backup that it continues is missing", file.path));
    }
  }
  return all;
}

absl::StatusOr<std::vector<std::string>> ChainTo(const std::string& dir, int64_t revision) {
  const auto all = ListBackups(dir);
  if (!all.ok()) return all.status();
  for (auto it = all->rbegin(); it != all->rend(); ++it) {
    const auto& files = it->files;
    if (revision != 0 && (revision < files.front().revision || revision > files.back().revision)) {
      continue;
    }
    std::vector<std::string> chain;
    int64_t users_at = 0;
    for (const BackupFile& file : files) {
      if (revision != 0 && file.after >= revision && file.revision > revision) break;
      if (file.users_alone() && std::exchange(users_at, file.revision) == file.revision) {
        chain.pop_back();  // this one has all of it anew
      }
      chain.push_back(file.path);
    }
    return chain;
  }
  return absl::NotFoundError(
      base::ToAbsl(revision == 0 ? fmt::format("{} contains no backup", dir)
                                 : fmt::format("no backup in {} contains revision {}: `holdfastctl "
                                               "backup list` shows the available revisions",
                                               dir, revision)));
}

ExitCode Backup(const Common& common, const BackupArgs& args, Io io) {
  const auto lock = LockDirectory(args.dir);
  if (!lock.ok()) return Fail(lock.status(), io);
  const auto remote =
      Remote::Open(common.endpoints, common.timeout, common.tls, common.credentials);
  if (!remote.ok()) return Fail(remote.status(), io);
  BackupArgs once = args;
  bool told = false;
  bool warned = false;
  while (true) {
    const absl::Duration began = base::SteadyNow();
    DirectoryBackup round(common, once, remote->get(), io);
    const absl::Status status = round.Run();
    if (status.ok() && !round.has_users() && !warned) warned = WarnOfUsers(**remote, io);
    if (args.every == absl::ZeroDuration()) return status.ok() ? kOk : Fail(status, io);
    // The backups matter more than what is printed of them.
    if (!io.out && !std::exchange(told, true)) {
      io.err << "holdfastctl: cannot write to standard output any more; backups continue\n";
    }
    // The next round may find the cluster again; a monitor reads standard error, or the files.
    if (!status.ok()) Fail(status, io);
    once.full = once.full && !status.ok();  // asked for once
    std::this_thread::sleep_for(absl::ToChronoMilliseconds(
        std::max(absl::ZeroDuration(), args.every - (base::SteadyNow() - began))));
  }
}

ExitCode BackupVerify(const Common& common, const std::string& dir, Io io) {
  std::vector<std::string> left_out;
  const auto all = ListBackups(dir, &left_out);
  if (!all.ok()) return Fail(all.status(), io);
  for (const std::string& line : left_out) io.err << "holdfastctl: " << line << "\n";
  if (all->empty()) return Fail(absl::NotFoundError(base::ToAbsl(dir + " contains no backup")), io);
  size_t bad = left_out.size(), files = left_out.size();
  std::optional<AuthSummary> newest;
  for (const Generation& generation : *all) {
    newest.reset();
    backup::v1::Header before;
    for (const BackupFile& file : generation.files) {
      ++files;
      const auto info = ReadBackup(file.path);
      absl::Status status = info.status();
      if (status.ok() && (info->header.revision() != file.revision ||
                          info->header.after_revision() != file.after)) {
        status = absl::DataLossError("its name does not match its content");
      }
      if (status.ok() && file.after != 0 &&
          (info->header.cluster_id() != before.cluster_id() ||
           info->header.incarnation() != before.incarnation())) {
        status =
            absl::DataLossError("it belongs to a different incarnation than the previous file");
      }
      if (status.ok()) before = info->header;
      if (status.ok() && info->auth.has_value()) newest = info->auth;
      if (!status.ok()) ++bad;
      if (!status.ok()) {
        io.err << "holdfastctl: " << file.path << ": " << base::Message(status) << "\n";
      } else if (!common.json) {
        io.out << fmt::format("{}: intact{}\n", file.path, AuthText(info->auth));
      }
    }
  }
  ordered_json out = {{"files", files}, {"damaged", bad}};
  AddAuthFields(out, newest);
  if (common.json) io.out << JsonLine(out);
  return bad == 0 ? kOk : kRefused;
}

ExitCode BackupList(const Common& common, const std::string& dir, Io io) {
  const auto all = ListBackups(dir);
  if (!all.ok()) return Fail(all.status(), io);
  ordered_json list = ordered_json::array();
  for (const Generation& generation : *all) {
    const int64_t first = generation.files.front().revision;
    const int64_t last = generation.files.back().revision;
    uint64_t bytes = 0;
    for (const BackupFile& file : generation.files) {
      std::error_code ignored;
      bytes += fs::file_size(file.path, ignored);
    }
    const int64_t increments = IncrementsOf(generation);
    const auto auth = AuthOf(generation);
    if (!auth.ok()) Fail(About("cannot read the users", auth.status()), io);
    if (common.json) {
      ordered_json item = {{"generation", generation.number},
                           {"firstRevision", first},
                           {"lastRevision", last},
                           {"increments", increments},
                           {"bytes", bytes}};
      AddSnakeCase(item);
      if (auth.ok()) AddAuthFields(item, *auth);
      list.push_back(std::move(item));
    } else {
      io.out << fmt::format("generation {}: revisions {} to {}, {} increments, {} bytes{}\n",
                            generation.number, first, last, increments, bytes,
                            auth.ok() ? AuthText(*auth) : "");
    }
  }
  if (common.json) io.out << list.dump() << "\n";
  return kOk;
}

}  // namespace holdfast::ctl
