// Runs the example login service (client/examples/login_service.cc) as a child process, and sends
// it the requests that one of its users would send.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "bench/harness/line_process.h"

namespace holdfast::bench {

// Returns the program's path, which is next to this binary or where the package installs it.
// Otherwise returns FailedPrecondition with instructions for getting it.
absl::StatusOr<std::string> FindLoginService();

// The service's response to a successful login.
struct LoginGrant {
  std::string name = {};  // The user who was logged in.
  bool admin = false;     // Whether the scope kFreshScope, which needs fresh data, was granted.
  // The token of the login session, which a "session" request can present.
  std::string session = {};
};

// Only one thread at a time may use it.
class LoginProcess {
 public:
  // `args` are the service's arguments: "URL[,...] CACHE_DIR [MAX_AGE FRESH_AGE]". Once its copy
  // of the accounts is older than MAX_AGE (default 24h), it allows no logins. Beyond FRESH_AGE
  // (default 5m), it withholds the admin scope. Its standard error is appended to `log_file`.
  LoginProcess(std::vector<std::string> args, std::string log_file)
      : args_(std::move(args)), process_("the login service", std::move(log_file)) {}

  // Send() may be called immediately afterwards. REQUIRES: the process is not running.
  absl::Status Start();
  void Kill() { process_.Kill(); }
  // Sends one request, without a newline: "password NAME PASSWORD", "key API_KEY" or "session
  // TOKEN". Returns Unauthenticated if the service responds "no", FailedPrecondition if it responds
  // "later" (its copy of the accounts is too old), and Internal for any other failure or no
  // response.
  absl::StatusOr<LoginGrant> Send(const std::string& request);

 private:
  const std::vector<std::string> args_;
  LineProcess process_;
};

}  // namespace holdfast::bench
