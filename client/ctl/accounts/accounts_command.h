// holdfastctl accounts: the records of a service's own users (docs/use/accounts.md).
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "client/ctl/commands.h"
#include "holdfast/account_records.h"
#include "holdfast/accounts.h"

namespace CLI {  // NOLINT(readability-identifier-naming): CLI11's
class App;
}  // namespace CLI

namespace holdfast::ctl {

// Which fields count depends on the command.
struct AccountsArgs {
  std::string prefix = "/accounts/";
  std::string signing_prefix;
  std::string subject;  // a user's name, an id, or a file

  std::string password_file;
  std::string hash;
  bool no_password = false;
  int cost = accounts::kCostDefault;

  std::optional<std::vector<std::string>> scopes;
  std::optional<std::vector<std::string>> fresh_scopes;
  std::string note;
  bool lost = false;

  absl::Duration expires_in = absl::InfiniteDuration();
  absl::Duration after = absl::Minutes(5);
  absl::Duration keep = Accounts::kSessionLifeMax;
};

// The commands of `group`, and their options.
void DeclareAccounts(CLI::App& group, AccountsArgs& args);
// REQUIRES: `command` is one of them.
ExitCode RunAccounts(const std::string& command, const Common& common, AccountsArgs args, Io io);

}  // namespace holdfast::ctl
