// The steps of steps.h by name, with the options that a plan or a scenario can give them.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "tests/simulation/dice.h"

namespace holdfast::simulation {

struct World;

using OptionTexts = std::map<std::string, std::string>;

// All options of one step. They have passed StepKind::CheckOption.
struct StepOptions {
  OptionTexts texts;

  const std::string& Text(const std::string& name) const { return texts.at(name); }
  bool Flag(const std::string& name) const { return Text(name) == "true"; }
  int Number(const std::string& name) const { return std::stoi(Text(name)); }
  absl::Duration Time(const std::string& name) const;
};

struct StepKind {
  // One of these two runs on its own thread in the operator's process, and returns when the step is
  // over. A step that starts a client returns at once.
  void (*plain)(World&, Dice) = nullptr;
  void (*with_options)(World&, Dice, const StepOptions&) = nullptr;
  // The options with their defaults, as in "count=1 length=5s mode=first|second name=text". The
  // form of the default is the option's type. Of several choices, the first is the default.
  std::string_view options = {};
  // The setting that must be on for this step, if any.
  std::string_view needs = {};

  absl::Status CheckOption(const std::string& name, const std::string& text) const;
  StepOptions WithDefaults(const OptionTexts& given) const;
  void Run(World& world, Dice dice, const OptionTexts& given) const;
};

const std::map<std::string_view, StepKind>& StepKinds();

}  // namespace holdfast::simulation
