#include "protocol/file_check.h"

#include <fmt/format.h>

#include "absl/strings/str_replace.h"
#include "base/child.h"
#include "base/program_run.h"
#include "base/strings.h"
#include "base/user_text.h"

namespace holdfast::key_files {

absl::Status RunOnFiles(const FileCommand& run) {
  constexpr size_t kOutputBytesShown = 400;
  std::vector<std::string> command = run.command;
  for (std::string& word : command) absl::StrReplaceAll({{"{}", run.directory}}, &word);
  const absl::StatusOr<base::ProgramResult> end = base::RunProgram(
      {.command = command,
       .variables = {"HOLDFAST_CHECK_PREFIX=" + run.prefix, "HOLDFAST_CHECK_DIR=" + run.directory},
       .keep_output = true,
       .timeout = run.time_max});
  if (!end.ok()) {
    return absl::DeadlineExceededError(
        fmt::format("cannot start {}: {}", run.what, base::Message(end.status())));
  }
  if (end->succeeded()) return absl::OkStatus();
  const std::optional<int> wait_status = end->wait_status;
  if (!wait_status.has_value()) {
    return absl::DeadlineExceededError(
        fmt::format("{} did not finish within {}", run.what, absl::FormatDuration(run.time_max)));
  }
  const std::string output = absl::StrReplaceAll(
      end->captured_output, {{run.directory + "/", ""}, {"\r", ""}, {"\n", " "}});
  return absl::FailedPreconditionError(
      fmt::format("{} {}{}{}", run.what, base::DescribeExit(*wait_status),
                  base::Trim(output).empty() ? "" : ": ",
                  base::EscapeForMessage(base::Trim(output), kOutputBytesShown)));
}

}  // namespace holdfast::key_files
