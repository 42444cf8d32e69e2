#include "ctl/backup/backup_job.h"

#include <fcntl.h>
#include <sys/file.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <thread>
#include <utility>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "absl/time/clock.h"
#include "base/child.h"
#include "base/program_run.h"
#include "base/steady.h"
#include "base/strings.h"
#include "ctl/backup/backup_directory.h"
#include "ctl/backup/backup_increment.h"
#include "ctl/backup/snapshot_stream.h"
#include "ctl/common/json_fields.h"

namespace holdfast::ctl {
namespace {

namespace fs = std::filesystem;
using nlohmann::ordered_json;

// A new cluster gets its store id a moment after it is ready.
constexpr int kStoreIdAttempts = 20;
constexpr absl::Duration kStoreIdPause = absl::Milliseconds(50);

// Smaller increments end no generation, or a small store would get a new one in every round.
constexpr uint64_t kOutgrownBytesMin = uint64_t{16} << 20;

bool IsOutgrown(const Generation& generation) {
  uint64_t full_bytes = 0;
  uint64_t increment_bytes = 0;
  for (const BackupFile& file : generation.files) {
    std::error_code error;
    const uint64_t bytes = fs::file_size(file.path, error);
    if (!error && !file.users_alone()) (file.after == 0 ? full_bytes : increment_bytes) += bytes;
  }
  return increment_bytes > std::max(full_bytes, kOutgrownBytesMin);
}

// Returns how much a generation counts for --keep, in increments. One that has ended early because
// of its size counts only in part, so that this does not shorten how far back the backups reach.
int64_t WeightOf(const Generation& generation, bool is_newest, const BackupArgs& args) {
  if (is_newest || !IsOutgrown(generation)) return args.increments_max;
  return std::min<int64_t>(generation.increments(), args.increments_max);
}

absl::Status RemoveBackup(const BackupFile& file) {
  std::error_code error;
  fs::remove(file.path, error);
  if (!error) return absl::OkStatus();
  return absl::InternalError(fmt::format("cannot remove {}: {}", file.path, error.message()));
}

// Only the process that holds the returned descriptor adds to the directory.
absl::StatusOr<base::OwnedFd> LockDirectory(const std::string& dir, Io io) {
  std::error_code error;
  fs::create_directories(dir, error);
  const std::string path = dir + "/LOCK";
  base::OwnedFd fd(open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600));
  if (!fd.valid()) {
    return absl::InternalError(
        base::ToAbsl(fmt::format("cannot write in {}: {}", dir, std::strerror(errno))));
  }
  if (flock(fd.get(), LOCK_EX | LOCK_NB) == 0) return fd;
  if (errno == EWOULDBLOCK) {
    return absl::FailedPreconditionError(
        base::ToAbsl(dir + " is in use by another `holdfastctl backup`"));
  }
  // Some file systems have no locks, such as NFS without its lock service.
  io.err << fmt::format(
      "holdfastctl: warning: cannot lock {}: {}; the backup continues, so make sure that no other "
      "one writes to this directory\n",
      path, std::strerror(errno));
  return fd;
}

// Returns the generations that --keep and --keep-days let go. `own` is the store that was backed
// up.
std::vector<const Generation*> ExpiredGenerations(const std::vector<Generation>& all,
                                                  const protocol::StoreId& own,
                                                  const BackupArgs& args) {
  std::vector<const Generation*> expired;
  const Generation* next = nullptr;
  absl::Time now = absl::Now();
  int64_t newer_weight = 0;
  for (size_t i = all.size(); i-- > 0;) {
    const Generation& one = all[i];
    if (protocol::Compare(one.store(), own) == protocol::Lineage::kUnrelated) continue;
    // A full backup has a member's time, so one clock that is ahead removes nothing.
    now = next == nullptr ? std::min(now, absl::FromUnixMillis(one.files.front().unix_ms())) : now;
    const bool is_last_of_store = next == nullptr || next->store() != one.store();
    if (newer_weight >= int64_t{args.keep} * args.increments_max && !is_last_of_store &&
        (args.keep_days == 0 ||
         now - absl::FromUnixMillis(
                   std::max(one.files.back().unix_ms(), next->files.front().unix_ms())) >
             absl::Hours(24) * args.keep_days)) {
      expired.insert(expired.begin(), &one);
    }
    newer_weight += WeightOf(one, /*is_newest=*/next == nullptr, args);
    next = &one;
  }
  return expired;
}

absl::Status PruneBackups(const BackupArgs& args, const protocol::StoreId& own, Io io) {
  if (args.keep == 0 && args.keep_days == 0) return absl::OkStatus();
  std::vector<StrayBackup> strays;
  const auto all = ListBackups(args.dir, &strays);
  if (!all.ok() || all->empty()) return all.status();
  for (const Generation* const old : ExpiredGenerations(*all, own, args)) {
    std::vector<BackupFile> files = old->files;
    for (const StrayBackup& stray : strays) {
      if (stray.file.generation <= old->number &&
          !MayBeNewer(stray.file, all->back().files.back()) &&
          StoreOf(stray.file.header) == old->store())
        files.push_back(stray.file);
    }
    // The newest goes first, so that what a crash leaves can still be restored.
    for (; !files.empty(); files.pop_back()) {
      if (absl::Status status = RemoveBackup(files.back()); !status.ok()) return status;
    }
    io.err << fmt::format("holdfastctl: removed generation {}\n", old->number);
  }
  // Where only users ever change, no generation ends.
  const std::vector<BackupFile>& files = all->back().files;
  for (const BackupFile& file : files) {
    if (file.revision != files.back().revision || file.repeat == 0 ||
        file.repeat + args.increments_max > files.back().repeat ||
        absl::Milliseconds(files.back().unix_ms() - file.unix_ms()) <
            absl::Hours(24) * args.keep_days) {
      continue;
    }
    if (absl::Status status = RemoveBackup(file); !status.ok()) return status;
  }
  return SyncDirectory(args.dir);
}

absl::Status RunAfterCommand(const BackupArgs& args, Io io) {
  if (args.after.empty()) return absl::OkStatus();
  std::error_code ignored;
  const auto result =
      base::RunProgram({.command = {"/bin/sh", "-ec", "export BACKUP_DIR=\"$1\"; " + args.after,
                                    "sh", fs::absolute(args.dir, ignored)},
                        .timeout = args.after_timeout});
  if (!result.ok()) return About("cannot run the command of --after", result.status());
  const std::string& errors = result->captured_output;
  io.err << errors << (errors.empty() || errors.ends_with('\n') ? "" : "\n");
  if (result->succeeded()) return absl::OkStatus();
  return absl::AbortedError(fmt::format(
      "the round has failed: the command of --after {}",
      result->wait_status.has_value()
          ? base::DescribeExit(*result->wait_status)
          : "was killed after the --after-timeout of " + absl::FormatDuration(args.after_timeout)));
}

// Returns whether the error means that the newest generation cannot be continued.
bool CallsForFull(const absl::Status& status) {
  return absl::IsFailedPrecondition(status) || absl::IsOutOfRange(status) ||
         absl::IsUnknown(status);
}

class BackupRound {
 public:
  BackupRound(const Common& common, const BackupArgs& args, Remote* remote, Io io)
      : common_(common), args_(args), remote_(*remote), io_(io) {}

  absl::Status Run();
  bool has_added_full() const { return has_added_full_; }

 private:
  absl::Status Begin();
  absl::Status AddFile();
  absl::Status CheckNewestGeneration();
  // Adds an increment, if keys or users have changed.
  absl::Status Continue();
  absl::Status AddFull(bool closes_generation);
  absl::Status AddIncrement(const backup::v1::Header& header, const AuthPart& auth, bool prints);
  void Print(const std::string& path, const BackupInfo& info);
  const backup::v1::Header& Tail() const { return all_.back().files.back().header; }

  const Common& common_;
  const BackupArgs& args_;
  Remote& remote_;
  Io io_;
  std::vector<Generation> all_;  // As they were when the round began.
  std::vector<StrayBackup> strays_;
  StoreState now_;
  absl::Time began_;
  bool is_intact_ = false;  // The newest generation is verified, and is of the store's history.
  bool has_added_full_ = false;
};

absl::Status BackupRound::Run() {
  absl::Status status = Begin();
  if (status.ok()) status = AddFile();
  // The way out of a full disk must not need space.
  if (status.ok() || (is_intact_ && absl::IsResourceExhausted(status))) {
    status.Update(PruneBackups(args_, now_.store, io_));
  }
  // An upload that has failed must be repeated even if the cluster has been lost since.
  if (status.ok() || !all_.empty()) status.Update(RunAfterCommand(args_, io_));
  if (!status.ok() || args_.no_report) return status;
  const auto name_store = [this](grpc::ClientContext& context) {
    context.AddMetadata(protocol::kBackedUpKey, now_.store.ToText());
  };
  const absl::Status reported = AskAllForStatus(remote_, name_store, [](const auto&...) {});
  if (!reported.ok())
    Complain(About("the backup has succeeded, but no member was told", reported), io_.err);
  return status;
}

absl::Status BackupRound::Begin() {
  auto all = ListBackups(args_.dir, &strays_);
  if (!all.ok()) return all.status();
  all_ = *std::move(all);
  // The directory never goes back to a replaced store. Earlier releases let it, so their
  // generations count only while they are the newest.
  for (const Generation& one : all_) {
    if (one.store().since_ms != 0 || &one == &all_.back())
      remote_.stores().AddFromFile(one.store());
  }
  if (!all_.empty()) remote_.stores().Adopt(all_.back().store());
  for (int i = 0; i < kStoreIdAttempts && !now_.store.known(); ++i) {
    if (i > 0) std::this_thread::sleep_for(absl::ToChronoMilliseconds(kStoreIdPause));
    const auto state = remote_.State();
    if (!state.ok()) return state.status();
    now_ = *state;
  }
  began_ = absl::Now();
  if (!all_.empty() && AreUnrelated(all_.back().store(), now_.store)) {
    return absl::FailedPreconditionError(fmt::format(
        "{} has the backups of another store, so nothing was backed up. If this cluster has lost "
        "its data, restore it from there. Otherwise back it up into a new directory",
        args_.dir));
  }
  return absl::OkStatus();
}

absl::Status BackupRound::AddFile() {
  if (all_.empty()) return AddFull(/*closes_generation=*/false);
  absl::Status status = CheckNewestGeneration();
  is_intact_ = status.ok();
  if (args_.full && (is_intact_ || CallsForFull(status))) return AddFull(is_intact_);
  if (is_intact_) status = Continue();
  if (!CallsForFull(status)) return status;
  Complain(About("starting a new full backup", status), io_.err);
  return AddFull(is_intact_ && !absl::IsOutOfRange(status));
}

absl::Status BackupRound::CheckNewestGeneration() {
  for (size_t i = 0; i < all_.back().files.size(); ++i) {
    const auto info = VerifyBackup(all_.back(), i);
    if (!info.ok()) {
      return absl::FailedPreconditionError(
          fmt::format("the newest backup cannot be continued ({})", base::Message(info.status())));
    }
  }
  return remote_.CheckContinues({StoreOf(Tail()), Tail().revision(), Tail().epoch()}, now_);
}

absl::Status BackupRound::Continue() {
  const Generation& newest = all_.back();
  for (const StrayBackup& stray : strays_) {
    if (MayBeNewer(stray.file, newest.files.back()))
      return absl::FailedPreconditionError(stray.message);
  }
  // A restore must know the store's latest id in order to get a newer one.
  if (Tail().since_ms() < now_.store.since_ms)
    return absl::FailedPreconditionError("the store has a new id");
  if (newest.increments() >= args_.increments_max) {
    return absl::FailedPreconditionError(
        fmt::format("the generation has {} increments", newest.increments()));
  }
  if (IsOutgrown(newest))
    return absl::FailedPreconditionError("the increments have outgrown the full backup");
  const bool same_keys = now_.revision == Tail().revision();
  const auto saved = same_keys ? AuthOf(newest) : std::optional<AuthSummary>();
  if (!saved.ok()) return absl::FailedPreconditionError(saved.status().message());
  // After `now_` is fixed: no key is restored under rights that ended before it was written.
  const absl::StatusOr<AuthPart> auth = FetchAuthPart(remote_, now_);
  if (!auth.ok()) return auth.status();
  if (saved->has_value() && !auth->summary.has_value()) {
    return absl::FailedPreconditionError(
        "the store no longer has the users that are in the last backup");
  }
  // The contents are compared, because a store that was rolled back repeats auth revisions too.
  if (same_keys && *saved == auth->summary) {
    if (!common_.json) io_.out << fmt::format("nothing new since revision {}\n", Tail().revision());
    return absl::OkStatus();
  }
  backup::v1::Header header = Tail();
  header.set_revision(now_.revision);
  header.set_epoch(now_.epoch);
  header.set_wall_time_unix_ms(absl::ToUnixMillis(began_));
  return AddIncrement(header, *auth, /*prints=*/true);
}

absl::Status BackupRound::AddFull(bool closes_generation) {
  const absl::Time asked_at = absl::Now();
  const auto saved = SaveBackup(remote_, args_.dir + "/new-full");
  if (!saved.ok()) return saved.status();
  const backup::v1::Header& header = saved->info.header;
  if (StoreOf(header) != now_.store)
    return absl::UnavailableError("the endpoints belong to more than one store");
  std::string gap = all_.empty() ? "" : DescribeGap(Tail(), header);
  // A last increment leads up to the full backup, so that no revision lies between the generations.
  if (closes_generation && Tail().revision() < header.revision()) {
    const auto auth = FetchAuthPart(remote_, now_);
    // With this machine's time, a member's wrong clock shows as a contradiction between the files.
    backup::v1::Header closing = header;
    closing.set_wall_time_unix_ms(absl::ToUnixMillis(asked_at));
    const absl::Status closed =
        auth.ok() ? AddIncrement(closing, *auth, /*prints=*/false) : auth.status();
    if (absl::IsUnavailable(closed)) return About("cannot complete the generation", closed);
    if (!closed.ok()) Complain(About("cannot complete the generation", closed), io_.err);
    if (closed.ok()) gap.clear();
  }
  if (!gap.empty()) io_.err << "holdfastctl: " << gap << "\n";
  int number = 0;
  for (const Generation& one : all_) number = std::max(number, one.number);
  for (const StrayBackup& stray : strays_) number = std::max(number, stray.file.generation);
  const std::string path =
      fmt::format("{}/{}", args_.dir, BackupName(number + 1, 0, header.revision()));
  if (absl::Status status = saved->file->Commit(path); !status.ok()) return status;
  has_added_full_ = true;
  Print(path, saved->info);
  return absl::OkStatus();
}

absl::Status BackupRound::AddIncrement(const backup::v1::Header& header, const AuthPart& auth,
                                       bool prints) {
  const auto saved = SaveIncrement(remote_, args_.dir + "/new-inc", Tail(), header, auth);
  if (!saved.ok()) return saved.status();
  const BackupFile& last = all_.back().files.back();
  const int64_t repeat = last.after == header.revision() ? last.repeat + 1 : 0;
  const std::string path = fmt::format(
      "{}/{}", args_.dir, BackupName(last.generation, last.revision, header.revision(), repeat));
  absl::Status status = saved->file->Commit(path);
  if (status.ok() && prints) Print(path, saved->info);
  return status;
}

void BackupRound::Print(const std::string& path, const BackupInfo& info) {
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

ExitCode Backup(const Common& common, const BackupArgs& args, Io io) {
  const auto lock = LockDirectory(args.dir, io);
  if (!lock.ok()) return Complain(lock.status(), io.err);
  const auto remote =
      Remote::Open(common.endpoints, common.timeout, common.tls, common.credentials);
  if (!remote.ok()) {
    Complain(remote.status(), io.err);
    return kRefused;
  }
  constexpr absl::Duration kFirstRetry = absl::Seconds(5);
  absl::Duration retry = kFirstRetry;
  BackupArgs once = args;
  bool told = false;
  while (true) {
    const absl::Duration began = base::SteadyNow();
    BackupRound round(common, once, remote->get(), io);
    const absl::Status status = round.Run();
    if (!status.ok()) Complain(status, io.err);
    if (args.every == absl::ZeroDuration()) return ExitCodeOf(status);
    // The backups matter more than what is printed of them.
    if (!io.out && !std::exchange(told, true)) {
      io.err << "holdfastctl: cannot write to standard output any more; backups continue\n";
    }
    once.full = once.full && !round.has_added_full();
    absl::Duration pause = std::max(absl::ZeroDuration(), args.every - (base::SteadyNow() - began));
    // A short outage must not cost a whole interval.
    const bool was_unavailable = ExitCodeOf(status) == kUnavailable;
    if (was_unavailable) pause = std::min(pause, retry);
    retry = was_unavailable ? 2 * retry : kFirstRetry;
    std::this_thread::sleep_for(absl::ToChronoMilliseconds(pause));
  }
}

}  // namespace holdfast::ctl
