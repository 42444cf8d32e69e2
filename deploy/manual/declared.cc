#include "deploy/manual/declared.h"

#include <string_view>

#include "absl/strings/str_split.h"
#include "base/help_text.h"

namespace holdfast::manual {

std::vector<const CLI::App*> CommandsOf(const CLI::App& command) {
  return command.get_subcommands([](const CLI::App* one) {
    return !one->get_name().empty() && !one->get_group().empty() && !one->get_disabled();
  });
}

std::vector<const CLI::Option*> OptionsOf(const CLI::App& command) {
  std::vector<const CLI::Option*> options = base::OwnOptions(command);
  std::erase_if(options, [](const CLI::Option* option) {
    return !option->nonpositional() || option->get_group().empty();
  });
  return options;
}

std::vector<const CLI::Option*> PositionalsOf(const CLI::App& command) {
  std::vector<const CLI::Option*> options = base::OwnOptions(command);
  std::erase_if(options, [](const CLI::Option* option) {
    return !option->get_positional() || option->get_group().empty();
  });
  return options;
}

std::string FullName(const CLI::App& command) {
  const CLI::App* const parent = command.get_parent();
  return parent == nullptr ? command.get_name() : FullName(*parent) + " " + command.get_name();
}

std::vector<std::string> NamesOf(const CLI::Option& option) {
  std::vector<std::string> names;
  for (const std::string& name : option.get_snames()) names.push_back("-" + name);
  for (const std::string& name : option.get_lnames()) names.push_back("--" + name);
  return names;
}

bool HasValue(const CLI::Option& option) { return option.get_items_expected_max() > 0; }

bool MayLackValue(const CLI::Option& option) {
  return HasValue(option) && option.get_items_expected_min() == 0;
}

std::vector<std::string> WordsOf(const CLI::Option& option) {
  const std::string type = option.get_type_name();
  const size_t open = type.find(":{");
  const size_t close = type.find('}');
  if (open != std::string::npos && close != std::string::npos && open + 2 < close) {
    return absl::StrSplit(type.substr(open + 2, close - open - 2), ',');
  }
  if (type.find('|') != std::string::npos) return absl::StrSplit(type, '|');
  return {};
}

}  // namespace holdfast::manual
