#include "ctl/accounts/accounts_command.h"

#include <algorithm>
#include <map>
#include <string>
#include <vector>

#include <fmt/format.h>

#include "base/shell_line.h"
#include "base/strings.h"
#include "client/accounts/names.h"
#include "client/disk/last_good.h"
#include "client/engine.h"
#include "ctl/accounts/accounts_handler.h"
#include "ctl/common/json_fields.h"
#include "ctl/common/passwords.h"
#include "ctl/common/revoking_commands.h"
#include "ctl/writes/changes_remote.h"
#include "ctl/writes/served.h"
#include "holdfast/rollouts.grpc.pb.h"
#include "protocol/account_guard.h"

namespace holdfast::ctl {
namespace accounts_handler {
namespace {

// In a cluster of 1.0.0, the first limit needs every member, so the call may wait for a silent one.
constexpr absl::Duration kGuardWaitMax = absl::Seconds(2);

enum class AccountsEffect { kReads, kChanges, kCreates };

struct AccountsSubcommand {
  AccountsResult (*run)(AccountsHandler&);
  AccountsEffect effect = AccountsEffect::kChanges;
};

AccountsSubcommand FindSubcommand(const std::string& command) {
  using enum AccountsEffect;
  const std::map<std::string, AccountsSubcommand> all = {
      {"add", {AddUser, kCreates}},      {"import", {ImportUsers, kCreates}},
      {"password", {SetPassword}},       {"scopes", {SetScopes}},
      {"disable", {DisableUser}},        {"enable", {EnableUser}},
      {"end-sessions", {EndSessions}},   {"remove", {RemoveUser}},
      {"key", {AddKey, kCreates}},       {"remove-key", {RemoveKey}},
      {"signer", {AddSigner, kCreates}}, {"remove-signer", {RemoveSigner}},
      {"list", {ListAccounts, kReads}},  {"show", {ShowUser, kReads}},
      {"jwks", {PrintJwks, kReads}},     {"check", {CheckAccounts, kReads}},
      {"keep-restored", {KeepRestored}}, {"fields", {SetFields}}};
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

// Gives `prefix` the guard against a mass deletion, unless an operator has set it or turned it off.
// The other limits of the prefix stay as they are.
absl::Status GuardPrefix(Common common, const std::string& prefix) {
  common.timeout = std::min(common.timeout, kGuardWaitMax);
  auto remote = ChangesRemote::Open(common, common.timeout);
  if (!remote.ok()) return remote.status();
  v1::RolloutStatusRequest query;
  query.set_prefix(prefix);
  query.set_limits(true);
  const auto rules = remote->Read(&v1::Rollouts::Stub::Status, query);
  if (!rules.ok()) return rules.status();
  for (const v1::LimitedPrefix& one : rules->limited()) {
    if (one.limits().prefix() == prefix && one.limits().has_max_delete_percent())
      return absl::OkStatus();
  }
  v1::SetLimitsRequest request;
  request.mutable_limits()->set_prefix(prefix);
  request.mutable_limits()->set_max_delete_percent(protocol::kAccountsDeletePercent);
  request.set_why("guard the accounts against a mass deletion");
  return remote->Write(&v1::Rollouts::Stub::SetLimits, request).status();
}

// A failure is only reported, because the record has been created (Accounts U4).
void GuardAccounts(const std::string& command, const Common& common, const AccountsArgs& args,
                   Io io) {
  std::vector<std::string> prefixes = {args.prefix};
  if (command == "signer") prefixes.push_back(args.signing_prefix);
  absl::Status status;
  for (const std::string& prefix : prefixes) {
    if (status.ok()) status = GuardPrefix(common, prefix);
    if (status.ok()) continue;
    io.err << fmt::format(
        "holdfastctl: warning: the guard against a mass deletion could not be set ({}). Run "
        "this as a user who may set limits: {}\n",
        base::Message(status),
        base::ShellLine(common.program + " rule set", prefix,
                        fmt::format("--max-delete {}%", protocol::kAccountsDeletePercent)));
  }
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
  if (subcommand.effect == accounts_handler::AccountsEffect::kReads) {
    read.OrStale(absl::InfiniteDuration());
  } else {
    // On busy links, each round trip counts for a revocation.
    internal::EngineOf(**client).sessions().OpenAhead(common.timeout);
  }
  const absl::Time now = internal::Surroundings::OfThisMachine().wall().now;
  internal::AccountStore store(client->get(), {.prefix = args.prefix,
                                               .now = absl::ToUnixSeconds(now),
                                               .read = read,
                                               .why = common.why,
                                               .is_operator = true});
  accounts_handler::AccountsHandler handler{store, args, io};
  const accounts_handler::AccountsResult report =
      store.RepeatOnConflict([&] { return subcommand.run(handler); });
  if (store.is_stale())
    io.err << "holdfastctl: a quorum has not confirmed this result: it may be stale\n";
  if (!report.ok()) {
    const ExitCode code = Complain(report.status(), io.err);
    return absl::IsNotFound(report.status()) ? kNotFound : code;
  }
  io.out << (common.json ? JsonLine(report->json) : report->text) << std::flush;
  if (subcommand.effect == accounts_handler::AccountsEffect::kCreates)
    accounts_handler::GuardAccounts(command, common, args, io);
  if (!IsRevokingCommand("accounts " + command)) return report->code;
  return AwaitVerdicts(common, {.ops = store.written(), .revision = store.written_revision()},
                       OnRejection::kWarn, ValuesOfOutput(/*show_secrets=*/false, io), io);
}

}  // namespace holdfast::ctl
