// Formats the output of --help. CLI11's own layout differs between releases, and newer ones reflow
// the footer, which ruins the examples and tables in it.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include <CLI/CLI.hpp>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"

namespace holdfast::base {

// Returns the options that `command` itself declares. Newer releases of CLI11 also list those that
// it inherits from its parent commands.
inline std::vector<const CLI::Option*> OwnOptions(const CLI::App& command) {
  std::vector<const CLI::Option*> options = command.get_options();
  if (const CLI::App* const parent = command.get_parent()) {
    for (const CLI::Option* const inherited : parent->get_options()) std::erase(options, inherited);
  }
  return options;
}

class HelpText final : public CLI::FormatterBase {
 public:
  // Installs this formatter in `app` and its subcommands. Call it after all commands are declared.
  static void UseFor(CLI::App& app) {
    app.formatter(std::make_shared<HelpText>());
    for (CLI::App* const command : app.get_subcommands({})) UseFor(*command);
  }

  std::string make_help(const CLI::App* app, std::string name,
                        CLI::AppFormatMode /*mode*/) const override {
    std::string usage = absl::StrCat("Usage: ", name, " [OPTIONS]");
    std::string positionals;
    std::string options;
    for (const CLI::Option* const option : OwnOptions(*app)) {
      if (option->get_positional()) usage += " " + InUsage(*option);
      if (option->get_group().empty()) continue;  // Hidden.
      const std::string about = option->get_description();
      if (option->get_positional()) {
        positionals += Entry(option->get_name(true, false) + Details(*option), about);
      }
      if (option->nonpositional()) {
        options += Entry(option->get_name(false, true) + Details(*option), about);
      }
    }
    std::string commands;
    for (const CLI::App* const command : app->get_subcommands({})) {
      if (command->get_group().empty()) continue;
      commands += Entry(command->get_display_name(true), command->get_description());
    }
    if (!commands.empty()) {
      usage += app->get_require_subcommand_min() == 0 ? " [SUBCOMMAND]" : " SUBCOMMAND";
    }
    return absl::StrCat(Line(app->get_description()), Line(usage), Part("Positionals", positionals),
                        Part("Options", options), Part("Subcommands", commands), "\n",
                        Line(app->get_footer()));
  }

 private:
  static constexpr size_t kTextColumn = 30;

  static std::string Line(const std::string& text) { return text.empty() ? "" : text + "\n"; }

  static std::string Part(const std::string& heading, const std::string& entries) {
    return entries.empty() ? "" : absl::StrCat("\n", heading, ":\n", entries);
  }

  static std::string Entry(const std::string& name, const std::string& about) {
    const std::string next_line = "\n" + std::string(kTextColumn, ' ');
    std::string entry = "  " + name;
    if (entry.size() < kTextColumn) {
      entry.resize(kTextColumn, ' ');
    } else if (!about.empty()) {
      entry += next_line;
    }
    return absl::StrCat(entry, absl::StrReplaceAll(about, {{"\n", next_line}}), "\n");
  }

  static std::string InUsage(const CLI::Option& option) {
    const std::string name =
        option.get_name(true, false) + (option.get_expected_max() > 1 ? "..." : "");
    return option.get_required() ? name : "[" + name + "]";
  }

  // Describes the value that an option takes, its environment variable, and the options that it
  // needs or excludes.
  static std::string Details(const CLI::Option& option) {
    if (!option.get_option_text().empty()) return " " + option.get_option_text();
    std::string text;
    if (option.get_type_size() != 0) {
      if (!option.get_type_name().empty()) text += " " + option.get_type_name();
      if (!option.get_default_str().empty()) text += "=" + option.get_default_str();
      if (option.get_expected_max() > 1) text += " ...";
      if (option.get_required()) text += " REQUIRED";
    }
    if (!option.get_envname().empty()) text += " (Env:" + option.get_envname() + ")";
    if (!option.get_needs().empty()) text += " Needs:";
    for (const CLI::Option* const other : option.get_needs()) text += " " + other->get_name();
    if (!option.get_excludes().empty()) text += " Excludes:";
    for (const CLI::Option* const other : option.get_excludes()) text += " " + other->get_name();
    return text;
  }
};

}  // namespace holdfast::base
