#include "bench/drills/login_process.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>

#include "absl/strings/str_split.h"
#include "bench/cluster/local_cluster.h"
#include "bench/harness/account_set.h"

namespace holdfast::bench {
namespace {

constexpr char kLoginProgram[] = "holdfast_example_login_service";

}  // namespace

absl::StatusOr<std::string> FindLoginService() {
  for (const std::string folder : {"", "../libexec/holdfast/"}) {
    std::string path = BinaryBesideOwn(folder + kLoginProgram);
    if (access(path.c_str(), X_OK) == 0) return path;
  }
  return absl::FailedPreconditionError(
      fmt::format("it needs {} next to holdfast-bench or in ../libexec/holdfast: install the "
                  "package holdfast-bench, or run `./dev build holdfast-bench`",
                  kLoginProgram));
}

absl::Status LoginProcess::Start() {
  const auto program = FindLoginService();
  if (!program.ok()) return program.status();
  return process_.Start(*program, args_);
}

absl::StatusOr<LoginGrant> LoginProcess::Send(const std::string& request) {
  const auto response = process_.Exchange(request + "\n");
  if (!response.ok()) return response.status();
  if (*response == "no\n") return absl::UnauthenticatedError("the service replied 'no'");
  if (*response == "later\n") return absl::FailedPreconditionError("the service replied 'later'");
  const std::vector<std::string> fields =
      absl::StrSplit(*response, absl::ByAnyChar(" [,]\n"), absl::SkipEmpty());
  if (fields.size() < 3 || fields[0] != "ok")
    return absl::InternalError("the service's reply is not 'ok', 'no' or 'later'");
  return LoginGrant{.name = fields[1],
                    .admin = std::count(fields.begin() + 2, fields.end() - 1, kFreshScope) > 0,
                    .session = fields.back()};
}

}  // namespace holdfast::bench
