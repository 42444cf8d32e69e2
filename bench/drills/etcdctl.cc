#include "bench/drills/etcdctl.h"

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
constexpr absl::Duration kEtcdctlLimit = absl::Seconds(30);

}  // namespace

absl::StatusOr<std::string> RunEtcdctl(std::vector<std::string> args, const std::string& output) {
  const char* const path = std::getenv("PATH");
  args.insert(args.begin(), {"-i", fmt::format("PATH={}", path == nullptr ? "" : path),
                             "ETCDCTL_API=3", "etcdctl"});
  unlink(output.c_str());
  const auto pid = StartServer("/usr/bin/env", std::move(args), output);
  if (!pid.ok()) return pid.status();
  if (!WaitForEnd(*pid, kEtcdctlLimit)) kill(*pid, SIGKILL);
  int end = 0;
  TEMP_FAILURE_RETRY(waitpid(*pid, &end, 0));
  std::ifstream file(output);
  std::string said(std::istreambuf_iterator<char>(file), {});
  if (end == 0) return said;
  return WEXITSTATUS(end) == kNoSuchProgram ? absl::NotFoundError(said) : absl::UnknownError(said);
}

}  // namespace holdfast::bench
