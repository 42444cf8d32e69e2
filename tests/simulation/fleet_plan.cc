#include "tests/simulation/fleet_plan.h"

namespace holdfast::simulation {
namespace {

// Most services are plain, and none has more than one peculiarity, so that a violation has one
// cause.
OptionTexts DrawService(const std::string& name, Dice& dice) {
  OptionTexts options =
      dice.Pick<OptionTexts>({{},
                              {},
                              {},
                              {{"harm", "reject"}},
                              {{"harm", "reject"}},
                              {{"reads", "live"}, {"harm", "reject"}},
                              {{"reads", "live"}, {"idle_parent", "true"}},
                              {{"reads", "at-start"}},
                              {{"reads", "never"}, {"machines", "1"}, {"workers", "1"}},
                              {{"harm", "exit"}, {"machines", "1"}, {"workers", "1"}},
                              {{"lifetime", "4s"}, {"machines", "1"}},
                              {{"lifetime", "100ms"}, {"pause", "5s"}, {"machines", "1"}},
                              {{"names_by_site", "true"}, {"machines", "5"}, {"workers", "1"}}});
  options.insert({{"service", name},
                  {"machines", dice.Pick({"1", "1", "2", "3"})},
                  {"workers", dice.Pick({"1", "2"})},
                  {"harm", dice.Pick({"crash", "report"})},
                  {"policy", dice.Pick({"fail-static", "latest", "latest", "latest"})},
                  {"key", dice.OneIn(4) ? "b" : "a"}});
  return options;
}

}  // namespace

std::vector<Step> DrawFleetSteps(bool staged, Dice& dice) {
  std::vector<Step> steps;
  if (staged) {
    steps.push_back({absl::ZeroDuration(),
                     "StageFleet",
                     {{"steps", dice.Pick({"1,1%,10%", "1,50%", "1"})},
                      {"step_time", dice.Pick({"5s", "8s"})},
                      {"watch_time", dice.Pick({"25s", "40s"})}}});
  }
  const size_t first_service = steps.size();
  std::vector<std::string> names = {"web", "billing", "search"};
  names.resize(1 + dice.Below(names.size()));
  for (const std::string& name : names) {
    const bool is_late = !staged && dice.OneIn(3);
    steps.push_back({is_late ? dice.Seconds(15, 40) : dice.Seconds(0, 2), "DeployService",
                     DrawService(name, dice)});
  }
  if (dice.OneIn(10))
    steps.push_back({dice.Seconds(0, 2),
                     "DeployService",
                     {{"service", "edge"}, {"machines", "6"}, {"workers", "3"}}});
  const Moment changed_at = dice.Seconds(15, 25);
  for (uint64_t count = 1 + dice.Below(2); count > 0; --count) {
    const std::string change =
        staged ? dice.Pick({"good", "good", "good", "bad", "bad", "bad", "bad", "delete",
                            "forgotten-file", "halted", "slow-check", "broken-check"})
               : dice.Pick({"good", "good", "bad", "delete", "large"});
    steps.push_back({changed_at, "ChangeFleet", {{"change", change}}});
    // These changes matter only to a service with a validator.
    if (change.ends_with("-check") || change == "forgotten-file")
      steps[first_service].options = {{"harm", "reject"}};
    // A release may arrive while the configuration is broken.
    if (change == "delete" || (change == "bad" && !staged && dice.OneIn(2))) {
      steps[first_service].options = {{"reads", "live"}, {"harm", "reject"}};
      if (!staged) steps[first_service].at = changed_at + dice.Seconds(-5, 10);
    }
  }
  if (!staged && dice.OneIn(4))
    steps.push_back(
        {dice.Seconds(10, 40), "ReturnAfterGrowth", {{"length", dice.Pick({"0s", "500h"})}}});
  if (dice.OneIn(2)) {
    steps.push_back({changed_at + dice.Seconds(2, dice.Pick({6, 25})),
                     "DisturbMachine",
                     {{"service", dice.Pick(names)},
                      {"how", dice.Pick({"kill", "kill", "suspend", "stop"})},
                      {"length", dice.Pick({"1s", "90s"})}}});
  }
  return steps;
}

std::vector<Step> DrawCheckedFleetSteps(Dice& dice) {
  OptionTexts test = dice.Pick<OptionTexts>({{},
                                             {{"reads", "at-start"}},
                                             {{"reads", "at-start"}},
                                             {{"reads", "live"}, {"idle_parent", "true"}},
                                             {{"lifetime", "4s"}}});
  test.insert({{"harm", dice.Pick({"crash", "exit", "report"})},
               {"workers", dice.Pick({"1", "2"})},
               {"policy", dice.Pick({"fail-static", "latest", "latest", "latest"})}});
  OptionTexts production = test;
  production.insert({"machines", "2"});
  test.insert({{"service", "test"}, {"tier", "test"}});
  const bool must_restart = test.contains("reads") && test.at("reads") == "at-start";
  std::vector<Step> steps = {
      {absl::ZeroDuration(),
       "StageFleet",
       {{"steps", dice.Pick({"tier=test:all,check=smoke:1", "tier=test:all,check=smoke:1,50%"})}}},
      {dice.Seconds(0, 2), "DeployService", test},
      {dice.Seconds(0, 2), "DeployService", production},
      {dice.Seconds(0, 2),
       "StartSmokeCheck",
       {{"restarts", must_restart || dice.OneIn(2) ? "true" : "false"}}}};
  const Moment changed_at = dice.Seconds(15, 25);
  for (uint64_t count = 1 + dice.Below(2); count > 0; --count)
    steps.push_back({changed_at, "ChangeFleet", {{"change", dice.Pick({"good", "bad", "bad"})}}});
  if (dice.OneIn(3)) {
    steps.push_back({changed_at + dice.Seconds(2, 15),
                     "DisturbMachine",
                     {{"service", dice.Pick({"test", "web"})},
                      {"how", dice.Pick({"kill", "suspend", "stop"})},
                      {"length", dice.Pick({"1s", "20s"})}}});
  }
  return steps;
}

}  // namespace holdfast::simulation
