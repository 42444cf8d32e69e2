#include "client/ctl/accounts/accounts_command.h"

#include <map>

#include "base/strings.h"
#include "client/accounts/names.h"
#include "client/ctl/accounts/accounts_handler.h"
#include "client/ctl/json_fields.h"
#include "client/ctl/passwords.h"
#include "client/disk/last_good.h"
#include "client/engine.h"

namespace holdfast::ctl {
namespace accounts_handler {
namespace {

constexpr int kConflictAttemptsMax = 16;

struct AccountsSubcommand {
  AccountsResult (*run)(AccountsHandler&);
  bool read_only = false;
};

AccountsSubcommand FindSubcommand(const std::string& command) {
  const std::map<std::string, AccountsSubcommand> all = {{"add", {AddUser}},
                                                         {"import", {ImportUsers}},
                                                         {"password", {SetPassword}},
                                                         {"scopes", {SetScopes}},
                                                         {"disable", {DisableUser}},
                                                         {"enable", {EnableUser}},
                                                         {"end-sessions", {EndSessions}},
                                                         {"remove", {RemoveUser}},
                                                         {"key", {AddKey}},
                                                         {"remove-key", {RemoveKey}},
                                                         {"signer", {AddSigner}},
                                                         {"remove-signer", {RemoveSigner}},
                                                         {"approve", {ApproveRemovals}},
                                                         {"list", {ListAccounts, true}},
                                                         {"show", {ShowUser, true}},
                                                         {"jwks", {PrintJwks, true}},
                                                         {"check", {CheckAccounts, true}}};
  return all.at(command);
}

// Fills in the default signing prefix, validates the prefixes, and reads the new password if the
// command needs one. The password is hashed here, and is never sent to the server.
absl::Status CompleteArgs(const std::string& command, AccountsArgs& args, Io io) {
  if (args.signing_prefix.empty()) args.signing_prefix = accounts::SigningPrefixOf(args.prefix);
  const std::string flaw = internal::AccountPrefixesError(args.prefix, args.signing_prefix);
  if (!flaw.empty()) return absl::InvalidArgumentError(flaw);
  if (command != "add" && command != "password") return absl::OkStatus();
  // Users may try NAME:PASSWORD, as for `user add`. Here the password would become part of a key.
  if (args.subject.find(':') != std::string::npos) {
    return absl::InvalidArgumentError(
        "the name contains a colon: enter the password at the prompt, or use "
        "--new-user-password-file");
  }
  if (args.no_password || !args.hash.empty()) return absl::OkStatus();
  const auto password = ReadNewPassword(args.subject, {.file = args.password_file}, io);
  if (!password.ok()) return password.status();
  const auto hash = accounts::HashPassword(password->Reveal(), args.cost);
  args.hash = hash.value_or("");
  return hash.status();
}

}  // namespace
}  // namespace accounts_handler

ExitCode RunAccounts(const std::string& command, const Common& common, AccountsArgs args, Io io) {
  if (const absl::Status status = accounts_handler::CompleteArgs(command, args, io); !status.ok()) {
    return Complain(status, io.err);
  }
  const auto client = OpenClient(common);
  if (!client.ok()) return Complain(client.status(), io.err);
  const accounts_handler::AccountsSubcommand subcommand = accounts_handler::FindSubcommand(command);
  ReadOptions read = ReadOptions::Linearizable().Deadline(common.timeout);
  if (subcommand.read_only) {
    read.OrStale(absl::InfiniteDuration());
  } else {
    // On busy links, each round trip counts for a revocation.
    internal::EngineOf(**client).sessions().OpenAhead(common.timeout);
  }
  const absl::Time now = internal::Surroundings::OfThisMachine().wall().now;
  for (int run = 1;; ++run) {
    accounts_handler::AccountsHandler handler{**client, args, io, read, absl::ToUnixSeconds(now)};
    const accounts_handler::AccountsResult report = subcommand.run(handler);
    if (handler.conflicted && run < accounts_handler::kConflictAttemptsMax) continue;
    if (handler.stale)
      io.err << "holdfastctl: a quorum has not confirmed this result: it may be stale\n";
    if (!report.ok()) {
      const ExitCode code = Complain(report.status(), io.err);
      return absl::IsNotFound(report.status()) ? kNotFound : code;
    }
    io.out << (common.json ? JsonLine(report->json) : report->text) << std::flush;
    return report->code;
  }
}

}  // namespace holdfast::ctl
