#include "bench/drills/run_program.h"

#include <fmt/format.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <fstream>
#include <iterator>
#include <utility>

#include "bench/cluster/server_process.h"

namespace holdfast::bench {
namespace {

constexpr int kNoSuchProgram = 127;  // env(1)
constexpr absl::Duration kProgramLimit = absl::Seconds(30);

}  // namespace

absl::StatusOr<std::string> RunProgram(std::vector<std::string> command,
                                       const std::string& output) {
  const char* const path = std::getenv("PATH");
  command.insert(command.begin(), {"-i", fmt::format("PATH={}", path == nullptr ? "" : path)});
  unlink(output.c_str());
  const auto pid = StartServer("/usr/bin/env", std::move(command), output);
  if (!pid.ok()) return pid.status();
  if (!WaitForEnd(*pid, kProgramLimit)) kill(*pid, SIGKILL);
  int end = 0;
  TEMP_FAILURE_RETRY(waitpid(*pid, &end, 0));
  std::ifstream file(output);
  std::string said(std::istreambuf_iterator<char>(file), {});
  if (end == 0) return said;
  return WEXITSTATUS(end) == kNoSuchProgram ? absl::NotFoundError(said) : absl::UnknownError(said);
}

absl::StatusOr<std::string> RunEtcdctl(std::vector<std::string> args, const std::string& output) {
  args.insert(args.begin(), {"ETCDCTL_API=3", "etcdctl"});
  return RunProgram(std::move(args), output);
}

}  // namespace holdfast::bench
