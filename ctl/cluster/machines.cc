#include "ctl/cluster/machines.h"

#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <utility>

#include <fmt/format.h>

#include "absl/cleanup/cleanup.h"
#include "absl/strings/str_replace.h"
#include "base/child.h"
#include "base/file.h"
#include "base/user_text.h"

namespace holdfast::ctl {
namespace {

namespace fs = std::filesystem;

constexpr int kSshFailed = 255;  // The exit code for an error of ssh itself.
constexpr int kSshConnectSeconds = 10;

// The name is fixed, so that a job removes what an interrupted one has left.
constexpr std::string_view kUnpack =
    "umask 077 && rm -rf .holdfast-upload && mkdir .holdfast-upload && "
    "tar -xof - -C .holdfast-upload";
constexpr std::string_view kRunUploaded =
    "sudo sh .holdfast-upload/job.sh; code=$?; rm -rf .holdfast-upload; exit $code";

// The token never changes in the settings, so it tells the members of different clusters apart.
constexpr std::string_view kJobPreamble = R"sh(
set -eu
cd "${0%/*}"
fail() { echo "$*" >&2; exit 1; }
command -v holdfastd >/dev/null || fail "holdfastd is not installed on this machine"
if [ -e "$data/member.json" ] && [ -e /etc/holdfast/holdfastd.toml ] &&
   ! grep -qF -e "$token" /etc/holdfast/holdfastd.toml; then
  fail "this machine holds a member of another cluster in $data; nothing was changed"
fi
install_file() {
  install -D -m 640 -g holdfast "$1" /etc/holdfast/.next
  sync /etc/holdfast/.next
  mv /etc/holdfast/.next "/etc/holdfast/${1##*/}"
}
install_files() {
  for file in files/*; do [ "$file" = files/holdfastd.toml ] || install_file "$file"; done
  sync /etc/holdfast
  holdfastd --config-file files/holdfastd.toml --check-config >/dev/null ||
    fail "the settings are invalid, so only the other files were installed"
  install_file files/holdfastd.toml
  sync /etc/holdfast
}
)sh";

// Unlike base::ShellWord, the result suits every POSIX shell.
std::string PosixWord(const std::string& text) {
  return "'" + absl::StrReplaceAll(text, {{"'", R"('\'')"}}) + "'";
}

absl::StatusOr<pid_t> StartProgram(std::vector<std::string> command, int input, int output) {
  const std::string what = "cannot run " + command.front();
  const absl::StatusOr<pid_t> pid =
      base::StartChild({.command = std::move(command),
                        .environment = base::Environment(),
                        .descriptors = {input, output, STDERR_FILENO}});
  return pid.ok() ? pid : About(what, pid.status());
}

// With a terminal, sudo can ask for a password.
absl::StatusOr<pid_t> StartSsh(const std::string& host, std::string_view commands, int input,
                               bool has_terminal) {
  return StartProgram({"ssh", has_terminal ? "-t" : "-T", "-oLogLevel=ERROR",
                       fmt::format("-oConnectTimeout={}", kSshConnectSeconds), host,
                       "sh -c " + PosixWord(std::string(commands))},
                      input, STDERR_FILENO);
}

absl::Status AwaitProgram(const absl::StatusOr<pid_t>& pid, std::string_view what) {
  if (!pid.ok()) return pid.status();
  int status = 0;
  while (waitpid(*pid, &status, 0) < 0) {
    if (errno != EINTR) return base::DiskError("wait for", std::string(what), errno);
  }
  if (status == 0) return absl::OkStatus();
  if (WIFEXITED(status) && WEXITSTATUS(status) == kSshFailed)
    return absl::UnavailableError("ssh has failed; check the address, and that the machine runs");
  return absl::FailedPreconditionError(fmt::format("{} {}", what, base::DescribeExit(status)));
}

// Follows the links in `staging`.
absl::Status Upload(const std::string& staging, const std::string& host, int nothing) {
  std::array<int, 2> ends = {};
  if (pipe2(ends.data(), O_CLOEXEC) != 0) return base::DiskError("create", "a pipe", errno);
  base::OwnedFd reading(ends[0]);
  base::OwnedFd writing(ends[1]);
  const auto tar = StartProgram({"tar", "-chf", "-", "-C", staging, "."}, nothing, writing.get());
  const auto ssh = StartSsh(host, kUnpack, reading.get(), /*has_terminal=*/false);
  reading = base::OwnedFd();
  writing = base::OwnedFd();
  absl::Status status = AwaitProgram(ssh, "the upload");
  status.Update(AwaitProgram(tar, "tar"));
  return status;
}

absl::StatusOr<std::string> ScriptOf(const ClusterDirectory& directory, const std::string& name,
                                     const MachineJob& job) {
  const absl::StatusOr<SettingsText> settings = directory.SettingsOf(name);
  if (!settings.ok()) return settings.status();
  std::map<std::string, std::string> variables = job.variables;
  variables["token"] = settings->String("initial-cluster-token");
  std::string& data = variables["data"] = settings->String("data-dir");
  while (data.ends_with('/')) data.pop_back();
  if (!data.starts_with('/')) {
    return absl::InvalidArgumentError("its holdfastd.toml needs an absolute path as data-dir");
  }
  std::string script;
  for (const auto& [variable, value] : variables)
    script += fmt::format("{}={}\n", variable, PosixWord(value));
  return fmt::format("{}{}{}\n", script, kJobPreamble, job.script);
}

// The directory gets only links and the script, and so no secret.
absl::Status Stage(const fs::path& staging, const ClusterDirectory& directory,
                   const std::string& name, const MachineJob& job) {
  const absl::StatusOr<std::string> script = ScriptOf(directory, name, job);
  if (!script.ok()) return script.status();
  try {
    fs::create_symlink(fs::absolute(directory.path()) / "members" / name, staging / "files");
    fs::create_directory(staging / "backup");
    for (const fs::path file : job.backup_files)
      fs::create_symlink(fs::absolute(file), staging / "backup" / file.filename());
  } catch (const fs::filesystem_error& error) {
    return base::DiskError("write to", staging, error.code().value());
  }
  return base::WriteSynced(staging / "job.sh", *script, base::DiskError);
}

absl::Status RunJob(const ClusterDirectory& directory, const PlannedMember& member,
                    const MachineJob& job, bool has_terminal) {
  std::error_code error;
  std::string staging = fs::temp_directory_path(error) / "holdfast-upload-XXXXXX";
  if (error || mkdtemp(staging.data()) == nullptr)
    return base::DiskError("create", "a temporary directory", error ? error.value() : errno);
  const absl::Cleanup remove = [&] { fs::remove_all(staging, error); };
  const base::OwnedFd nothing(open("/dev/null", O_RDONLY | O_CLOEXEC));
  const std::string& host = member.hosts.front();
  absl::Status status = Stage(staging, directory, member.name, job);
  if (status.ok()) status = Upload(staging, host, nothing.get());
  if (!status.ok()) return status;
  const int input = has_terminal ? STDIN_FILENO : nothing.get();
  return AwaitProgram(StartSsh(host, kRunUploaded, input, has_terminal), "the work there");
}

}  // namespace

absl::Status RunOnMachine(const ClusterDirectory& directory, const PlannedMember& member,
                          const MachineJob& job, Io io) {
  io.out.flush();
  io.err.flush();
  const absl::Status status = RunJob(directory, member, job, io.terminal);
  return status.ok() ? status
                     : About(fmt::format("{} at {}", member.name, member.hosts.front()), status);
}

absl::StatusOr<std::vector<PlannedMember>> SelectMembers(const ClusterDirectory& directory,
                                                         const std::vector<std::string>& names) {
  absl::StatusOr<std::vector<PlannedMember>> members = directory.Members();
  if (!members.ok() || names.empty()) return members;
  for (const std::string& name : names) {
    if (std::ranges::contains(*members, name, &PlannedMember::name)) continue;
    return absl::InvalidArgumentError(fmt::format("{}/hosts has no member named \"{}\"",
                                                  base::EscapeForMessage(directory.path()),
                                                  base::EscapeForMessage(name)));
  }
  std::erase_if(*members, [&names](const PlannedMember& member) {
    return !std::ranges::contains(names, member.name);
  });
  return members;
}

}  // namespace holdfast::ctl
