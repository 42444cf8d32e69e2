// Parses a command line with CLI11 so that no option can consume the next option as its value, and
// only a list can be given more than once.
//
// CLI11 reads `--note= --expires-in=1h` and `--note --expires-in=1h` as a note with the text
// "--expires-in=1h". Scripts produce both when a variable is empty. Here `--name=` means the same
// as `--name ''`, and the second form is an error.
#pragma once

#include <algorithm>
#include <string>
#include <vector>

#include <CLI/CLI.hpp>

#include "base/help_text.h"

namespace holdfast::base {

// Returns the option that `arg` names in `command` or one of its parent commands, or null if there
// is none.
inline const CLI::Option* OptionNamedBy(const CLI::App& command, const std::string& arg) {
  if (!arg.starts_with('-')) return nullptr;
  const std::string name = arg.starts_with("--") ? arg.substr(0, arg.find('=')) : arg;
  for (const CLI::App* app = &command; app != nullptr; app = app->get_parent()) {
    if (const CLI::Option* const option = app->get_option_no_throw(name)) return option;
  }
  return nullptr;
}

// Rewrites `args` into a form that CLI11 cannot misread. Throws CLI::ValidationError if an option
// would take another option as its value, or if a flag is given an empty value (`--flag=`).
inline std::vector<std::string> SeparateValues(const CLI::App& app,
                                               const std::vector<std::string>& args) {
  std::vector<std::string> safe;
  const CLI::App* command = &app;
  auto arg = args.begin();
  for (; arg != args.end() && *arg != "--"; ++arg) {
    const CLI::Option* const option = OptionNamedBy(*command, *arg);
    if (option == nullptr) {
      const auto named =
          command->get_subcommands([&](const CLI::App* one) { return one->check_name(*arg); });
      if (!named.empty()) command = named.front();
      safe.push_back(*arg);
      continue;
    }
    const size_t equals = arg->find('=');
    const std::string name = arg->substr(0, equals);
    const bool joined = equals != std::string::npos;
    const bool needs_value = option->get_items_expected_min() > 0;
    if (!joined && (!needs_value || arg + 1 == args.end())) {
      safe.push_back(name);
      continue;
    }
    std::string value = joined ? arg->substr(equals + 1) : *++arg;
    if (!joined && OptionNamedBy(*command, value) != nullptr) {
      const std::string other = value.substr(0, value.find('='));
      throw CLI::ValidationError(name, "it has no value, because " + other + " is an option");
    }
    // CLI11 finds no item in a list that has only commas, and would consume the next argument.
    if (value.find_first_not_of(option->get_delimiter()) == std::string::npos) value.clear();
    if (!needs_value && value.empty()) throw CLI::ValidationError(name, "the value is empty");
    if (joined && !value.empty()) {
      safe.push_back(*arg);
    } else {
      safe.insert(safe.end(), {name, value});
    }
  }
  safe.insert(safe.end(), arg, args.end());
  return safe;
}

// Throws CLI::ValidationError if the parsed command line has an option twice, under any of its
// names, unless that option is a list. The message has no value, because one may be a password.
inline void RejectRepeatedOptions(const CLI::App& command) {
  for (const CLI::Option* const option : OwnOptions(command)) {
    if (option->nonpositional() && option->get_items_expected_max() <= 1 && option->count() > 1)
      throw CLI::ValidationError(option->get_name() + " is given twice: keep one");
  }
  for (const CLI::App* const subcommand : command.get_subcommands())
    RejectRepeatedOptions(*subcommand);
}

// Parses `args`, which does not include the program's name. Throws CLI::ParseError.
inline void ParseCommandLine(CLI::App& app, const std::vector<std::string>& args) {
  HelpText::UseFor(app);
  std::vector<std::string> safe = SeparateValues(app, args);
  std::reverse(safe.begin(), safe.end());  // CLI11 expects them in reverse order.
  try {
    app.parse(safe);
  } catch (const CLI::ArgumentMismatch&) {
    RejectRepeatedOptions(app);  // CLI11 would only say how many values it has received.
    throw;
  }
  RejectRepeatedOptions(app);
}

}  // namespace holdfast::base
