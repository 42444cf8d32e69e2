#include "bench/harness/existing_cluster.h"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <iostream>

#include <CLI/CLI.hpp>

#include "absl/strings/str_join.h"
#include "base/user_text.h"
#include "bench/cluster/connect.h"
#include "bench/cluster/endpoint.h"
#include "client/config/service_dir.h"
#include "ctl/common/passwords.h"
#include "ctl/common/piped_secrets.h"
#include "holdfast/options.h"

namespace holdfast::bench {
namespace {

std::string TrimmedVariable(const char* name) {
  const char* const value = std::getenv(name);
  return std::string(base::Trim(value == nullptr ? "" : value));
}

absl::Status ReadServiceDir(Options& o) {
  if (o.service_dir.empty()) return absl::OkStatus();
  ClientOptions client;
  if (!o.endpoints.empty()) client.endpoints = {o.endpoints};
  if (absl::Status status = internal::UseServiceLogin(o.service_dir, &client); !status.ok())
    return status;
  o.endpoints = absl::StrJoin(client.endpoints, ",");
  o.ca_file = client.tls.ca_file;
  o.cert_file = client.tls.cert_file;
  o.key_file = client.tls.key_file;
  return absl::OkStatus();
}

// The credentials in the environment belong to HOLDFAST_ENDPOINTS, and go to no other cluster.
void ReadCredentialVariables(const std::string& listed, Options& o) {
  const auto given = ParseEndpoints(o.endpoints, /*tls=*/true);
  const auto own = ParseEndpoints(listed, /*tls=*/true);
  if (!listed.empty() &&
      (!given.ok() || !own.ok() || std::ranges::find_first_of(*given, *own) == given->end()))
    return;
  if (!listed.empty() || o.endpoints.starts_with(kHttps)) {
    if (o.ca_file.empty()) o.ca_file = TrimmedVariable("HOLDFAST_CACERT");
    if (o.cert_file.empty()) o.cert_file = TrimmedVariable("HOLDFAST_CERT");
    if (o.key_file.empty()) o.key_file = TrimmedVariable("HOLDFAST_KEY");
  }
  ctl::LoginArgs login = ctl::WithEnvironmentDefaults({o.user, "", o.password_file, o.token_file});
  if (login.password.empty() && login.password_file.empty())
    ctl::SplitPassword(&login.user, &login.password);
  o.user = login.user;
  o.password = login.password;
  o.password_file = login.password_file;
  o.token_file = login.token_file;
}

absl::Status ReadSecrets(Options& o) {
  if (!o.user.empty() && o.password.empty() && o.password_file.empty() &&
      isatty(STDIN_FILENO) == 1) {
    const auto typed =
        ctl::AskPassword("Password: ", {std::cin, std::cout, std::cerr, /*terminal=*/true});
    if (!typed.ok()) return typed.status();
    o.password = typed->Reveal();
  }
  return ctl::CopyPipedSecrets(
      {&o.ca_file, &o.cert_file, &o.key_file, &o.password_file, &o.token_file},
      /*input_is_data=*/false);
}

}  // namespace

void AddEndpoints(CLI::App* app, Options& o) {
  app->add_option("--endpoints", o.endpoints,
                  "running servers to measure, [https://]host:port,...");
  app->add_option("--cacert", o.ca_file,
                  "TLS: CA certificates to verify the servers (default: the system's)")
      ->type_name("FILE");
  app->add_option("--cert", o.cert_file, "TLS: client certificate")->type_name("FILE");
  app->add_option("--key", o.key_file, "TLS: private key of the client certificate")
      ->type_name("FILE");
  app->add_option("--service-dir", o.service_dir,
                  "endpoints and certificates from `holdfastctl service add`")
      ->type_name("DIR")
      ->check([](const std::string& dir) { return dir.empty() ? "it is empty" : ""; })
      ->excludes("--cacert", "--cert", "--key");
  app->add_option("--user", o.user, "log in as this user")->type_name("NAME");
  app->add_option("--password-file", o.password_file, "file with the user's password")
      ->type_name("FILE");
  app->add_option("--token-file", o.token_file, "file with a token, instead of a login")
      ->type_name("FILE");
  // It is declared because the error for an unknown option would repeat the password.
  app->add_option_function<std::string>(
      "--password",
      [](const std::string&) {
        throw CLI::ValidationError(
            "--password", "reports include the command line: give --password-file instead");
      },
      "always rejected, because reports include the command line");
  if (app->get_name() != "go-client")
    app->add_flag("--insecure-skip-tls-verify", o.insecure_skip_verify,
                  "TLS: accept any certificate of the servers");
  app->add_flag("--clean-up", o.clean_up,
                "at the end, remove the benchmark's keys and leases from the running servers");
  app->add_option("--pids", o.pids, "process ids of the servers, to report their memory and CPU")
      ->delimiter(',')
      ->type_name("PID,...");
}

absl::StatusOr<std::string> FindExistingCluster(const CLI::App& command, Options& o) {
  if (command.get_option_no_throw("--endpoints") == nullptr) return "";
  // NAME:PASSWORD is refused, because reports include the command line.
  if (o.user.find(':') != std::string::npos && o.password_file.empty())
    return absl::InvalidArgumentError(
        "--user NAME and --password-file FILE must be given together");
  if (absl::Status status = ReadServiceDir(o); !status.ok()) return status;
  const std::string listed = TrimmedVariable("HOLDFAST_ENDPOINTS");
  std::string note;
  if (!listed.empty() && o.endpoints.empty() &&
      command.count("--endpoints") + command.count("--local") + command.count("--local-etcd") ==
          0) {
    // These commands start a cluster by default, and must not load a real one instead.
    if (!IsPlainLoad(o.command))
      return "holdfast-bench: starting a local cluster; to measure yours, add --endpoints "
             "\"$HOLDFAST_ENDPOINTS\"\n";
    o.endpoints = listed;
    note = "holdfast-bench: measuring the cluster of HOLDFAST_ENDPOINTS\n";
  }
  if (o.endpoints.empty()) return note;
  if (o.service_dir.empty()) ReadCredentialVariables(listed, o);
  if (absl::Status status = ReadSecrets(o); !status.ok()) return status;
  return note;
}

}  // namespace holdfast::bench
