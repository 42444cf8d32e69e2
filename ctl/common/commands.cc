#include "ctl/common/commands.h"

#include <utility>

#include "absl/strings/match.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/common/fixed_endpoints.h"

namespace holdfast::ctl {

absl::StatusOr<std::unique_ptr<Client>> OpenClient(const Common& common) {
  Client::Options options{
      .endpoints = common.endpoints, .tls = common.tls, .credentials = common.credentials};
  // One person's single command is no herd: it may try as often as its time allows.
  options.retry.budget_ratio = 1;
  options.retry.budget_per_second = 10;
  return internal::OpenWithFixedEndpoints(std::move(options));
}

bool SaysYes(Io io) {
  io.err << "Type yes to continue: " << std::flush;
  std::string answer;
  std::getline(io.in, answer);
  const absl::string_view word = base::ToAbsl(base::Trim(answer));
  return absl::EqualsIgnoreCase(word, "yes") || absl::EqualsIgnoreCase(word, "y");
}

ExitCode ReportFailure(const absl::Status& status, Io io) {
  io.err << "holdfastctl: " << absl::StatusCodeToString(status.code()) << ": "
         << base::Message(status) << "\n";
  if (absl::IsUnauthenticated(status))
    io.err << "holdfastctl: log in with --user NAME or --token-file FILE\n";
  return ExitCodeOf(status);
}

ExitCode ReportUsageError(const absl::Status& status, Io io) {
  io.err << "holdfastctl: " << base::Message(status) << "\n";
  return kUsage;
}

}  // namespace holdfast::ctl
