#include "ctl/command_line/usage_text.h"

#include <string_view>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/user_text.h"
#include "ctl/command_line/changes_options.h"

namespace holdfast::ctl {
namespace {

// Returns the innermost subcommand on the command line, such as `member add`.
const CLI::App& SelectedCommand(const CLI::App& app) {
  const CLI::App* chosen = &app;
  while (!chosen->get_subcommands().empty()) chosen = chosen->get_subcommands().front();
  return *chosen;
}

std::string NameOf(const CLI::App& command) {
  const CLI::App* const parent = command.get_parent();
  return parent == nullptr ? command.get_name() : NameOf(*parent) + " " + command.get_name();
}

std::vector<std::string> CommandsOf(const CLI::App& command) {
  std::vector<std::string> names;
  for (const CLI::App* one : command.get_subcommands([](const CLI::App*) { return true; })) {
    names.push_back(one->get_name());
  }
  return names;
}

// Returns the long options of `command` and of its parent commands, which may also follow it.
std::vector<std::string> OptionsOf(const CLI::App& command) {
  std::vector<std::string> names;
  for (const CLI::App* at = &command; at != nullptr; at = at->get_parent()) {
    for (const CLI::Option* option : at->get_options()) {
      for (const std::string& name : option->get_lnames()) names.push_back("--" + name);
    }
  }
  return names;
}

// Returns an unexpected argument as an error message may show it. Hides it if it may be a password.
std::string RedactExtraArgument(const CLI::App& app, const std::string& extra) {
  if (extra.starts_with("--")) {
    const size_t equal = extra.find('=');
    return base::EscapeForMessage(extra.substr(0, equal)) +
           (equal == std::string::npos ? "" : "=...");
  }
  const CLI::App& command = SelectedCommand(app);
  const bool logs_in = app.count("--user") + app.count("--password") > 0 ||
                       (command.get_name() == "migrate" && command.count("--from-user") > 0);
  const bool sets_one = command.get_option_no_throw("--new-user-password-file") != nullptr;
  return logs_in || sets_one ? "..." : base::EscapeForMessage(extra);
}

std::string ExtraArgumentMessage(const CLI::App& app, const std::string& extra) {
  const CLI::App& command = SelectedCommand(app);
  const std::string name = NameOf(command);
  const std::string shown = RedactExtraArgument(app, extra);
  if (extra.size() > 1 && extra.front() == '-') {
    const std::vector<std::string> options = OptionsOf(command);
    const std::string_view meant =
        extra.starts_with("--") ? base::ClosestMatch(extra.substr(0, extra.find('=')), options)
                                : "";
    if (!meant.empty()) return fmt::format("unknown option '{}': did you mean {}?", shown, meant);
    if (command.get_require_subcommand_min() > 0) return fmt::format("unknown option '{}'", shown);
    return fmt::format(
        "unknown option '{}'. If it is a key or a value, write -- before it: {} -- {}", shown, name,
        shown);
  }
  if (command.get_require_subcommand_min() > 0) {
    const std::vector<std::string> commands = CommandsOf(command);
    const std::string_view meant = base::ClosestMatch(extra, commands);
    return fmt::format("unknown command '{}': {}", shown,
                       meant.empty() ? fmt::format("{} has {}", name, fmt::join(commands, ", "))
                                     : fmt::format("did you mean '{} {}'?", name, meant));
  }
  return fmt::format(
      "'{}' is one argument too many for {}: put quotes around a value that contains spaces, or a "
      "list with spaces after its commas",
      shown, name);
}

}  // namespace

std::string UsageText(const CLI::App& app, const CLI::ParseError& error) {
  const CLI::App& command = SelectedCommand(app);
  const std::string name = NameOf(command);
  const bool extras = dynamic_cast<const CLI::ExtrasError*>(&error) != nullptr;
  // A positional argument that CLI11 mistakes for an option is reported as missing.
  const bool missing = dynamic_cast<const CLI::RequiredError*>(&error) != nullptr;
  const std::vector<std::string> unknown = app.remaining(true);
  std::string text = error.what();
  if ((extras || missing) && !unknown.empty()) {
    // An extra argument may be a password, which must not be repeated.
    const bool is_secret = RedactExtraArgument(app, unknown.back()) == "...";
    text = is_secret ? "" : RightOrderOf(command, unknown);
    if (text.empty()) text = ExtraArgumentMessage(app, unknown.front());
  } else if (missing && command.get_require_subcommand_min() > 0) {
    text =
        fmt::format("a command is missing: {} has {}", name, fmt::join(CommandsOf(command), ", "));
  }
  return fmt::format("holdfastctl: {}\nRun `{} --help` for usage.\n", text, name);
}

}  // namespace holdfast::ctl
