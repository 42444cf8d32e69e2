#include "ctl/auth/auth_recover.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <string_view>
#include <utility>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "absl/cleanup/cleanup.h"
#include "absl/time/clock.h"
#include "base/atomic_file.h"
#include "base/file.h"
#include "base/password.h"
#include "base/steady.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/process/disk_file.h"
#include "ctl/backup/backup_file.h"
#include "ctl/common/json_fields.h"
#include "ctl/common/passwords.h"
#include "ctl/remote/remote.h"
#include "etcd/auth.grpc.pb.h"
#include "protocol/recovery_request.h"

namespace holdfast::ctl {
namespace {

constexpr absl::Duration kRecoveryResponseTimeout = absl::Seconds(30);
constexpr absl::Duration kRecoveryPollInterval = absl::Milliseconds(50);

absl::StatusOr<protocol::RecoveryRequest> RequestFor(const Common& common) {
  const auto remote = Remote::Open(common.endpoints, common.timeout, common.tls);
  if (!remote.ok()) return remote.status();
  etcdserverpb::AuthStatusResponse auth;
  const absl::Status status = (*remote)->Call(&etcdserverpb::Auth::Stub::AuthStatus, {}, &auth);
  if (absl::IsUnimplemented(status) || IsAccessDenied(status)) {
    return absl::UnimplementedError("this server does not support the command: it is etcd");
  }
  if (!status.ok()) return About("a recovery needs a running cluster with a quorum", status);
  if (!auth.enabled()) {
    return absl::FailedPreconditionError(
        "auth is off, so no recovery is needed: `holdfastctl user passwd root` sets the password");
  }
  return protocol::RecoveryRequest{auth.header().cluster_id(), auth.authrevision(),
                                   absl::ToUnixSeconds(absl::Now()), ""};
}

absl::Status MakeRecoveryRequest(const Common& common, const RecoverArgs& args, Io io) {
  if (struct stat there = {}; lstat(args.request.c_str(), &there) == 0) {
    return absl::InvalidArgumentError(
        args.request +
        " already exists, and may have votes: use it, choose another file name, or remove it");
  }
  auto request = RequestFor(common);
  if (!request.ok()) return request.status();
  const auto password = ReadNewPassword("root", {.file = args.password_file}, io);
  if (!password.ok()) return password.status();
  const auto hash = base::HashPassword(*password, base::kBcryptCostDefault);
  if (!hash.ok()) return hash.status();
  request->password_hash = *hash;
  const auto file = internal::OpenFile(args.request, O_WRONLY | O_CREAT | O_EXCL);
  if (!file.ok()) return file.status();
  if (absl::Status status = WriteAll(file->get(), args.request, request->ToText()); !status.ok()) {
    unlink(args.request.c_str());
    return status;
  }
  if (common.json) {
    nlohmann::json out = {{"request", args.request}, {"auth_revision", request->auth_revision}};
    SetId(out, "cluster_id", request->cluster_id);
    io.out << JsonLine(out);
    return absl::OkStatus();
  }
  io.out << fmt::format(
      "Request for cluster {0:x} written to {1}; it is valid for {2}.\n"
      "Copy it to a majority of the voters' machines. On each, run as the member's user or as "
      "root:\n"
      "  holdfastctl auth recover --data-dir DIR --request {1}\n",
      request->cluster_id, args.request,
      absl::FormatDuration(absl::Seconds(protocol::kRecoveryLifeSeconds)));
  return absl::OkStatus();
}

absl::StatusOr<protocol::RecoveryRequest> ReadRecoveryRequest(const std::string& path) {
  const auto file = internal::OpenFile(path, O_RDONLY);
  if (!file.ok()) return file.status();
  if (struct stat about = {}; fstat(file->get(), &about) == 0 && S_ISDIR(about.st_mode)) {
    return absl::InvalidArgumentError(path + " is a directory: name the file that --new wrote");
  }
  const auto bytes = base::ReadAll(file->get(), path, protocol::kRecoveryBytesMax, base::DiskError);
  if (!bytes.ok()) return bytes.status();
  auto request = protocol::RecoveryRequest::Parse(*bytes);
  if (!request.ok()) return About(path, request.status());
  return request;
}

// The data directory of a running member. This code may run as root in a directory that another
// user can write, so it follows no symbolic link in it, and never writes to an existing file.
class MemberDirectory {
 public:
  explicit MemberDirectory(std::string path) : path_(std::move(path)) {}

  absl::Status Open();
  // Submits the request and returns the member's response. An error means that it had no effect.
  absl::StatusOr<std::string> Submit(const std::string& request);

 private:
  absl::Status WriteRequestFile(const std::string& request);
  internal::Fd OpenEntry(const char* name) const {
    return internal::Fd(openat(dir_.get(), name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
  }
  bool Remove(const char* name) const { return unlinkat(dir_.get(), name, 0) == 0; }

  const std::string path_;
  internal::Fd dir_;
  struct stat dir_stat_ = {};
};

absl::Status MemberDirectory::Open() {
  dir_ = internal::Fd::Open(path_, O_RDONLY | O_DIRECTORY, 0);
  const int error = dir_.valid() && fstat(dir_.get(), &dir_stat_) == 0 ? 0 : errno;
  if (error != 0 && error != EACCES) {
    return absl::InvalidArgumentError(internal::DiskError("open", path_, error).message());
  }
  if (error == EACCES || (geteuid() != 0 && geteuid() != dir_stat_.st_uid)) {
    return absl::PermissionDeniedError(
        path_ + " belongs to another user: run this as its owner, or as root");
  }
  if (!OpenEntry("member.json").valid()) {
    return absl::InvalidArgumentError(
        path_ +
        " is not a member's data directory (it has no member.json): give holdfastd's --data-dir");
  }
  if (const internal::Fd lock = OpenEntry("LOCK");
      !lock.valid() || flock(lock.get(), LOCK_SH | LOCK_NB) == 0) {
    return absl::UnavailableError(fmt::format(
        "no member is running on {}: start it first, because it votes through the Raft log",
        path_));
  }
  // Only one command may run at a time, because a response does not identify its request.
  if (flock(dir_.get(), LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
    return absl::UnavailableError(
        fmt::format("another `auth recover` is running on {}: wait for it to finish", path_));
  }
  return absl::OkStatus();
}

absl::Status MemberDirectory::WriteRequestFile(const std::string& request) {
  const std::string part = fmt::format("{}.part", protocol::kRecoveryRequestFile);
  for (const char* old :
       {protocol::kRecoveryRequestFile, protocol::kRecoveryResponseFile, part.c_str()}) {
    if (Remove(old) || errno == ENOENT) continue;
    return internal::DiskError("remove", fmt::format("{}/{}", path_, old), errno);
  }
  auto file = base::AtomicFile::Create(part, {.directory = dir_.get(), .is_durable = false});
  absl::Status status = file.ok() ? file->Append(request) : file.status();
  if (status.ok() && geteuid() != dir_stat_.st_uid &&
      fchown(file->fd(), dir_stat_.st_uid, dir_stat_.st_gid) != 0) {
    status = internal::DiskError("change the owner of", part, errno);
  }
  if (status.ok()) status = file->Commit(protocol::kRecoveryRequestFile);
  return status.ok() ? status : About(path_, status);
}

absl::StatusOr<std::string> MemberDirectory::Submit(const std::string& request) {
  // These signals end the wait instead of the process, because a request that was left behind would
  // still be counted as a vote later.
  sigset_t stop_signals, before;
  sigemptyset(&stop_signals);
  for (const int number : {SIGINT, SIGTERM, SIGHUP}) sigaddset(&stop_signals, number);
  pthread_sigmask(SIG_BLOCK, &stop_signals, &before);
  const absl::Cleanup unblock = [&before] { pthread_sigmask(SIG_SETMASK, &before, nullptr); };
  if (absl::Status status = WriteRequestFile(request); !status.ok()) return status;
  const timespec pause = absl::ToTimespec(kRecoveryPollInterval);
  const absl::Duration give_up = base::SteadyNow() + kRecoveryResponseTimeout;
  while (base::SteadyNow() < give_up && sigtimedwait(&stop_signals, nullptr, &pause) < 0) {
    const internal::Fd file = OpenEntry(protocol::kRecoveryResponseFile);
    if (!file.valid()) continue;
    auto response = base::ReadAll(file.get(), path_, protocol::kRecoveryBytesMax, base::DiskError);
    Remove(protocol::kRecoveryResponseFile);
    // While our request file still exists, this response is for an earlier command that timed out.
    if (response.ok() && !OpenEntry(protocol::kRecoveryRequestFile).valid()) return response;
  }
  if (Remove(protocol::kRecoveryRequestFile)) {
    return absl::UnavailableError(
        "the member did not pick up the request, so it was withdrawn and had no effect. See the "
        "member's log");
  }
  return fmt::format(
      "{}: the member picked up the request but has not responded; see its log, or submit the "
      "request again",
      protocol::kRecoveryUnknown);
}

ExitCode SubmitRecoveryRequest(const Common& common, const RecoverArgs& args, Io io) {
  const auto request = ReadRecoveryRequest(args.request);
  if (!request.ok())
    return Complain(absl::InvalidArgumentError(request.status().message()), io.err);
  MemberDirectory directory(args.data_dir);
  if (absl::Status status = directory.Open(); !status.ok()) return Complain(status, io.err);
  const auto response = directory.Submit(request->ToText());
  if (!response.ok()) return Complain(response.status(), io.err);
  const std::string line =
      base::EscapeForMessage(base::Trim(*response), protocol::kRecoveryBytesMax);
  const std::string outcome = line.substr(0, line.find(':'));
  if (outcome != protocol::kRecoveryDone && outcome != protocol::kRecoveryCounted) {
    io.err << "holdfastctl: " << line << "\n";
    return outcome == protocol::kRecoveryRejected ? kRefused : kMaybeCommitted;
  }
  io.out << (common.json ? JsonLine(nlohmann::json{{"outcome", outcome}, {"answer", line}})
                         : line + "\n");
  return kOk;
}

}  // namespace

ExitCode RecoverRoot(const Common& common, const RecoverArgs& args, Io io) {
  if (!args.data_dir.empty()) return SubmitRecoveryRequest(common, args, io);
  const absl::Status status =
      args.create
          ? MakeRecoveryRequest(common, args, io)
          : absl::InvalidArgumentError(
                "add --new to create the request, or --data-dir DIR to submit it to a member");
  return status.ok() ? kOk : Complain(status, io.err);
}

}  // namespace holdfast::ctl
