#include "tests/simulation/scenario.h"

#include <fmt/ranges.h>
#include <toml++/toml.h>

#include <algorithm>
#include <sstream>

#include "base/strings.h"
#include "tests/simulation/figures.h"
#include "tests/simulation/judge.h"
#include "tests/simulation/report.h"

namespace holdfast::simulation {
namespace {

constexpr int kScenarioMembersMax = 7;
// A run is taken to hang after half an hour, and needs time to settle.
constexpr absl::Duration kScenarioTimeMax = absl::Minutes(20);

// Mistakes are thrown like the parser's own, so that ReadScenario reports both in one place.
[[noreturn]] void Reject(const toml::node& node, const std::string& why) {
  throw toml::parse_error(why.c_str(), node.source());
}

template <class Type>
const auto& As(const toml::node& node, std::string_view type) {
  const auto* const value = node.as<Type>();
  if (value == nullptr) Reject(node, fmt::format("expected {}", type));
  return *value;
}

const std::string& StringIn(const toml::node& node) { return *As<std::string>(node, "a string"); }
int64_t NumberIn(const toml::node& node) { return *As<int64_t>(node, "a whole number"); }

absl::Duration TimeIn(const toml::node& node) {
  absl::Duration time;
  if (!absl::ParseDuration(node.value_or(std::string()), &time) || time < absl::ZeroDuration() ||
      time > kScenarioTimeMax)
    Reject(node, fmt::format(R"(expected a time from "0s" to "{}")",
                             absl::FormatDuration(kScenarioTimeMax)));
  return time;
}

template <class Enum, class Names>
Enum ChoiceIn(const toml::node& node, const Names& names) {
  const auto found = std::find(names.begin(), names.end(), StringIn(node));
  if (found == names.end()) Reject(node, fmt::format("expected one of {}", fmt::join(names, ", ")));
  return static_cast<Enum>(found - names.begin());
}

void ReadSetting(std::string_view name, const toml::node& node, Settings& settings) {
  if (const auto flag = SettingFlags().find(name); flag != SettingFlags().end()) {
    settings.*flag->second = *As<bool>(node, "true or false");
  } else if (name == "members") {
    if (NumberIn(node) < 1 || NumberIn(node) > kScenarioMembersMax)
      Reject(node, fmt::format("expected 1 to {} members", kScenarioMembersMax));
    settings.members = static_cast<int>(NumberIn(node));
  } else if (name == "length" || name == "probation") {
    (name == "length" ? settings.length : settings.probation) = TimeIn(node);
  } else if (name == "theme") {
    settings.theme = ChoiceIn<Theme>(node, kThemeNames);
  } else if (name == "harm_kind") {
    settings.harm_kind = ChoiceIn<HarmKind>(node, kHarmKindNames);
  } else {
    Reject(node,
           fmt::format("there is no setting '{}'; see --list, and put other keys above [settings]",
                       name));
  }
}

Step ReadStep(const toml::node& node, const Settings& settings) {
  const toml::table& table =
      As<toml::table>(node, R"(a step, such as { at = "5s", do = "KillMember" })");
  if (!table.contains("at") || !table.contains("do")) Reject(node, "a step needs 'at' and 'do'");
  Step step = {.at = TimeIn(table.at("at")), .name = StringIn(table.at("do"))};
  if (!StepKinds().contains(step.name))
    Reject(node, fmt::format("there is no step '{}'; see --list", step.name));
  const StepKind& kind = StepKinds().at(step.name);
  if (!kind.needs.empty() && !(settings.*SettingFlags().at(kind.needs)))
    Reject(node, fmt::format("{} needs the setting {} = true", step.name, kind.needs));
  for (const auto& [key, value] : table) {
    if (key == "seed") step.seed = NumberIn(value);
    if (key == "seed" || key == "at" || key == "do") continue;
    const std::string name(key.str());
    step.options[name] = value.is_integer()   ? fmt::to_string(NumberIn(value))
                         : value.is_boolean() ? fmt::to_string(value.value_or(false))
                                              : StringIn(value);
    const absl::Status status = kind.CheckOption(name, step.options[name]);
    if (!status.ok()) Reject(value, fmt::format("{}: {}", step.name, base::Message(status)));
  }
  return step;
}

void ReadExpectation(std::string_view kind, const toml::node& node, Scenario& scenario) {
  const std::string& name = StringIn(node);
  if (kind == "reaches" && std::ranges::count(State::Names(), name) > 0) {
    scenario.reaches.push_back(name);
  } else if (kind == "judges" && (CheckNames().contains(name) || FindFigure(name) != nullptr)) {
    scenario.judges.push_back(name);
  } else if (kind == "allows" && FindFigure(name) != nullptr) {
    scenario.allows.push_back(name);
  } else {
    Reject(node, fmt::format("'{}' is not among the names for '{}'; see --list", name, kind));
  }
}

Scenario ScenarioIn(const toml::table& file) {
  Scenario scenario;
  if (const toml::node* const settings = file.get("settings")) {
    for (const auto& [name, value] : As<toml::table>(*settings, "a table"))
      ReadSetting(name.str(), value, scenario.plan.settings);
  }
  for (const auto& [key, value] : file) {
    if (key == "steps") {
      for (const toml::node& step : As<toml::array>(value, "a list"))
        scenario.plan.steps.push_back(ReadStep(step, scenario.plan.settings));
    } else if (key == "schedules") {
      scenario.schedules.clear();
      for (const toml::node& seed : As<toml::array>(value, "a list of seeds"))
        scenario.schedules.push_back(NumberIn(seed));
      if (scenario.schedules.empty()) Reject(value, "a scenario needs at least one schedule");
    } else if (key == "reaches" || key == "judges" || key == "allows") {
      for (const toml::node& name : As<toml::array>(value, "a list"))
        ReadExpectation(key.str(), name, scenario);
    } else if (key != "settings") {
      Reject(value,
             fmt::format("'{}' is none of settings, steps, schedules, reaches, judges and allows",
                         key.str()));
    }
  }
  if (!file.contains("steps")) Reject(file, "a scenario needs 'steps'");
  std::ranges::stable_sort(scenario.plan.steps, {}, &Step::at);
  return scenario;
}

std::string TomlString(const std::string& text) {
  std::ostringstream out;
  out << toml::toml_formatter(toml::value(text), toml::format_flags::none);
  return out.str();
}

}  // namespace

absl::StatusOr<Scenario> ReadScenario(const std::string& path) {
  try {
    return ScenarioIn(toml::parse_file(path));
  } catch (const toml::parse_error& error) {
    return absl::InvalidArgumentError(
        fmt::format("{}:{}: {}", path, error.source().begin.line, error.description()));
  }
}

std::string FormatScenario(const Scenario& scenario) {
  // TOML has only signed numbers.
  const std::vector<int64_t> schedules(scenario.schedules.begin(), scenario.schedules.end());
  std::string text = fmt::format("schedules = {}\n", schedules);
  for (const auto& [key, names] : {std::pair{"reaches", &scenario.reaches},
                                   {"judges", &scenario.judges},
                                   {"allows", &scenario.allows}}) {
    if (!names->empty()) text += fmt::format("{} = {}\n", key, *names);
  }
  text += "steps = [\n";
  for (const Step& step : scenario.plan.steps) {
    text += fmt::format(R"(  {{ at = "{}", do = "{}")", absl::FormatDuration(step.at), step.name);
    for (const auto& [name, value] : step.options)
      text += fmt::format(", {} = {}", name, TomlString(value));
    if (step.seed.has_value()) text += fmt::format(", seed = {}", *step.seed);
    text += " },\n";
  }
  const Settings& settings = scenario.plan.settings;
  text += fmt::format("]\n\n[settings]\ntheme = \"{}\"\nlength = \"{}\"\nmembers = {}\n",
                      kThemeNames.at(static_cast<size_t>(settings.theme)),
                      absl::FormatDuration(settings.length), settings.members);
  text += fmt::format("harm_kind = \"{}\"\nprobation = \"{}\"\n",
                      kHarmKindNames.at(static_cast<size_t>(settings.harm_kind)),
                      absl::FormatDuration(settings.probation));
  for (const auto& [name, flag] : SettingFlags()) {
    if (settings.*flag) text += fmt::format("{} = true\n", name);
  }
  return text;
}

}  // namespace holdfast::simulation
