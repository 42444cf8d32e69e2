#include "bench/harness/run_program.h"

#include <fmt/format.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <utility>

#include "absl/strings/str_split.h"
#include "bench/cluster/server_process.h"

namespace holdfast::bench {
namespace {

constexpr int kNoSuchProgram = 127;  // The exit code of env(1).
constexpr absl::Duration kProgramLimit = absl::Seconds(30);

}  // namespace

absl::StatusOr<std::string> RunProgram(std::vector<std::string> command,
                                       const std::string& output) {
  const char* const path = std::getenv("PATH");
  command.insert(command.begin(), {"-i", fmt::format("PATH={}", path == nullptr ? "" : path)});
  unlink(output.c_str());
  const auto pid = StartServer("/usr/bin/env", std::move(command), output);
  if (!pid.ok()) return pid.status();
  if (!WaitForExit(*pid, kProgramLimit)) kill(*pid, SIGKILL);
  int end = 0;
  TEMP_FAILURE_RETRY(waitpid(*pid, &end, 0));
  std::ifstream file(output);
  std::string printed(std::istreambuf_iterator<char>(file), {});
  if (end == 0) return printed;
  return WEXITSTATUS(end) == kNoSuchProgram ? absl::NotFoundError(printed)
                                            : absl::UnknownError(printed);
}

absl::StatusOr<std::string> RunEtcdctl(std::vector<std::string> args, const std::string& output) {
  args.insert(args.begin(), {"ETCDCTL_API=3", "etcdctl"});
  return RunProgram(std::move(args), output);
}

std::optional<std::string> FindInSearchPath(const char* variable, const std::string& name) {
  const char* const folders = std::getenv(variable);
  for (const absl::string_view folder :
       absl::StrSplit(folders == nullptr ? "" : folders, ':', absl::SkipEmpty())) {
    std::error_code ignored;
    std::string path = std::filesystem::absolute(std::string(folder), ignored) / name;
    if (std::filesystem::exists(path, ignored)) return path;
  }
  return std::nullopt;
}

}  // namespace holdfast::bench
