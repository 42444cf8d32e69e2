#include "bench/harness/file_tree.h"

#include <fmt/format.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <system_error>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_join.h"
#include "base/strings.h"
#include "bench/cluster/connect.h"
#include "bench/cluster/monotonic.h"
#include "bench/harness/run_program.h"

namespace holdfast::bench {
namespace {

constexpr uint32_t kFilesPerDirectory = 100;
constexpr uint32_t kFilesInOneRevision = 10'000;

}  // namespace

std::string PathInClusterDir(const Servers& servers, const std::string& name) {
  return std::filesystem::absolute(servers.cluster->log_file(0)).replace_filename(name);
}

absl::Status WriteWholeFile(const std::string& path, const std::string& text) {
  std::error_code ignored;  // An error here makes the write below fail.
  std::filesystem::create_directories(std::filesystem::path(path).parent_path(), ignored);
  const bool written = !(std::ofstream(path) << text << std::flush).fail();
  return written ? absl::OkStatus() : absl::UnavailableError("cannot write " + path);
}

absl::Status WriteFileTree(const std::string& directory, uint32_t files, uint32_t step,
                           char letter) {
  const std::string text(kTreeFileBytes, letter);
  absl::Status status;
  for (uint32_t n = 0; n < files && status.ok(); n += step) {
    status =
        WriteWholeFile(fmt::format("{}/{}/{}.conf", directory, n / kFilesPerDirectory, n), text);
  }
  return status;
}

absl::StatusOr<double> TimeProgram(const Servers& servers, std::vector<std::string> command,
                                   const std::string& expected) {
  const std::string name = command.front();
  const int64_t begin_ns = MonotonicNs();
  const auto printed = RunProgram(std::move(command), PathInClusterDir(servers, "program.log"));
  const double ms = static_cast<double>(MonotonicNs() - begin_ns) * 1e-6;
  if (!printed.ok()) {
    return absl::InternalError(fmt::format("{} failed: {}", name, base::Message(printed.status())));
  }
  if (absl::StrContains(*printed, expected)) return ms;
  return absl::InternalError(
      fmt::format("{} did not print '{}', but: {}", name, expected, *printed));
}

std::vector<std::string> ApplyCommand(const Options& options, const Servers& servers,
                                      const std::string& prefix, const std::string& directory,
                                      uint32_t files) {
  std::vector<std::string> command = {options.holdfastctl,
                                      "--endpoints",
                                      absl::StrJoin(servers.endpoints, ","),
                                      "apply",
                                      prefix,
                                      directory,
                                      "--prune",
                                      "--yes",
                                      "--keys-only"};
  for (const std::string& flag : TlsFlagsOf(servers.endpoints[0])) command.push_back(flag);
  if (files > kFilesInOneRevision) command.emplace_back("--in-batches");
  return command;
}

bool HasHoldfastctl(const Options& options, const char* part, Turn& turn) {
  if (access(options.holdfastctl.c_str(), X_OK) == 0) return true;
  turn.notes.push_back(
      fmt::format("the part '{}' was skipped: there is no program {}; give "
                  "--holdfastctl",
                  part, options.holdfastctl));
  return false;
}

}  // namespace holdfast::bench
