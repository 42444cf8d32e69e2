// Declares the subcommands and options of `holdfastctl accounts`.
#include <fmt/format.h>
#include <CLI/CLI.hpp>

#include "base/password.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/accounts/names.h"
#include "ctl/accounts/accounts_command.h"

namespace holdfast::ctl {
namespace {

std::string ErrorIfEmpty(const std::string& text) { return text.empty() ? "it is empty" : ""; }

void AddScopeList(CLI::App& command, const char* name,
                  std::optional<std::vector<std::string>>& list, const char* help) {
  const auto parse = [name, &list](const std::string& text) {
    list.emplace();
    if (base::Trim(text).empty()) return;
    for (const std::string_view scope : base::SplitCommaList(text)) {
      const std::string error = internal::ScopeError(scope);
      if (!error.empty()) throw CLI::ValidationError(name, "each scope " + error);
      // If an empty shell variable precedes a mistyped option, that option arrives as the value.
      if (scope.starts_with("--"))
        throw CLI::ValidationError(name, "it needs a value; use '' for none");
      list->emplace_back(scope);
    }
  };
  command.add_option_function<std::string>(name, parse, help)->type_name("SCOPE,...");
}

CLI::App& WithScopes(CLI::App& command, AccountsArgs& args) {
  AddScopeList(command, "--scopes", args.scopes, "What the account may do; '' for no scopes");
  AddScopeList(command, "--fresh-scopes", args.fresh_scopes,
               "Scopes that apply only while the service's mirror is fresh");
  return command;
}

void AddDurationOption(CLI::App& command, const char* name, absl::Duration& duration,
                       absl::Duration min, const char* help) {
  const auto parse = [name, &duration, min](const std::string& text) {
    if (base::ParseDuration(base::Trim(text), &duration) && duration >= min &&
        duration <= Accounts::kKeyLifeMax)
      return;
    throw CLI::ValidationError(
        name, fmt::format("'{}' is not a duration of at least {}, such as 15m or 30d",
                          base::EscapeForMessage(text), absl::FormatDuration(min)));
  };
  command.add_option_function<std::string>(name, parse, help)->type_name("DURATION");
}

CLI::App& WithPassword(CLI::App& command, AccountsArgs& args) {
  CLI::Option* file = command.add_option(
      "--new-user-password-file", args.password_file,
      "File with the password; by default it is prompted for, or read from a pipe");
  file->type_name("FILE")->check(ErrorIfEmpty);
  CLI::Option* hash =
      command.add_option("--password-hash", args.hash, "The password's bcrypt hash");
  hash->type_name("HASH")->check(ErrorIfEmpty)->excludes(file);
  command
      .add_flag("--no-password", args.no_password,
                "Set no password: the account logs in with API keys only")
      ->excludes(file, hash);
  const auto parse = [&args](const std::string& text) {
    const auto cost =
        base::ParseInteger<int64_t>(text, base::kBcryptCostMin, base::kImportedCostMax);
    if (!cost.ok()) throw CLI::ValidationError("--cost", std::string(cost.status().message()));
    args.cost = static_cast<int>(*cost);
  };
  command.add_option_function<std::string>("--cost", parse, "bcrypt cost, 4 to 16; default 10")
      ->type_name("INT")
      ->excludes(hash);
  return command;
}

CLI::App& WithNote(CLI::App& command, AccountsArgs& args) {
  command.add_option("--note", args.note, "Free-form comment to store with the record")
      ->check([](const std::string& text) { return base::IsUtf8(text) ? "" : "it is not UTF-8"; });
  return command;
}

void AddFieldChanges(CLI::App& command, const char* option, bool removes, AccountsArgs& args) {
  const auto parse = [option, removes, &args](const std::vector<std::string>& items) {
    for (const std::string& item : items) {
      const size_t equals = item.find('=');
      if (removes != (equals == std::string::npos))
        throw CLI::ValidationError(option, removes ? "give only a NAME" : "give NAME=VALUE");
      const auto value = removes ? std::nullopt : std::optional(item.substr(equals + 1));
      if (!args.fields.emplace(item.substr(0, equals), value).second)
        throw CLI::ValidationError(option, "a field is named twice");
    }
  };
  command
      .add_option_function<std::vector<std::string>>(
          option, parse,
          removes ? "Remove this field; can be repeated"
                  : "A field of the service's own, which checks return; can be repeated")
      ->type_name(removes ? "NAME" : "NAME=VALUE")
      ->allow_extra_args(false);
}

}  // namespace

void DeclareAccounts(CLI::App& group, AccountsArgs& args) {
  const auto add_prefixes = [&](CLI::App& to) {
    to.add_option("--prefix", args.prefix, "Key prefix of the account records")
        ->capture_default_str();
    to.add_option("--signing-prefix", args.signing_prefix,
                  "Key prefix of the private keys; default: /accounts-signing/ for /accounts/")
        ->check(ErrorIfEmpty);
  };
  group.require_subcommand(1);
  add_prefixes(group);
  const auto add = [&](const char* name, const char* subject, const char* help) -> CLI::App& {
    CLI::App& command = *group.add_subcommand(name, help);
    add_prefixes(command);
    if (subject != nullptr) {
      command
          .add_option(subject, args.subject, "The account, ID or file that the command applies to")
          ->check(ErrorIfEmpty)
          ->required();
    }
    return command;
  };
  CLI::App& add_user =
      WithNote(WithScopes(WithPassword(add("add", "NAME", "Add an account"), args), args), args);
  AddFieldChanges(add_user, "--field", /*removes=*/false, args);
  WithScopes(add("import", "FILE",
                 "Add the accounts of an htpasswd file with bcrypt hashes, except existing and "
                 "removed ones; - is standard input"),
             args);
  WithPassword(add("password", "NAME", "Change a password, which ends the account's sessions"),
               args);
  WithScopes(add("scopes", "NAME", "Replace an account's scopes, fresh scopes, or both"), args);
  CLI::App& fields =
      add("fields", "NAME", "Set or remove some of the service's own fields of an account");
  AddFieldChanges(fields, "--field", /*removes=*/false, args);
  AddFieldChanges(fields, "--remove-field", /*removes=*/true, args);
  add("disable", "NAME", "Disable an account and its API keys, and end its sessions");
  add("enable", "NAME", "Enable an account's password and API keys again");
  add("end-sessions", "NAME", "End an account's sessions; the password and API keys stay valid");
  add("remove", "NAME", "Remove an account and its API keys");
  CLI::App& key = WithNote(
      add("key", "NAME", "Create an API key and print it; it cannot be shown again"), args);
  AddScopeList(key, "--scopes", args.scopes,
               "The key's scopes; default: the account's scopes, without the fresh scopes");
  AddDurationOption(key, "--expires-in", args.expires_in, absl::Seconds(1),
                    "Lifetime of the key, such as 720h; default: it never expires");
  add("remove-key", "ID", "Remove an API key, which ends the sessions created with it");
  CLI::App& signer =
      add("signer", nullptr, "Create a key that signs sessions, and retire the previous signers");
  AddDurationOption(
      signer, "--after", args.after, absl::ZeroDuration(),
      "Delay before it starts signing, so that all services learn of it first; default 5m");
  AddDurationOption(
      signer, "--keep", args.keep, absl::ZeroDuration(),
      "How long sessions of the previous signers stay valid after that; default 720h");
  add("remove-signer", "ID", "Remove a signer, which ends all sessions that it signed");
  add("keep-restored", nullptr,
      "Keep all access that a restore has given back, so that doctor stops listing it; first "
      "revoke what should not stay");
  add("list", nullptr, "Print all accounts, API keys and signers, without hashes");
  add("show", "NAME", "Print an account and its API keys, without hashes");
  add("jwks", nullptr, "Print the signers' public keys as a JSON Web Key Set");
  add("check", nullptr, "List invalid records; exit code 5 if there are any");
}

}  // namespace holdfast::ctl
