// Draws a fleet (fleet.h), its changes and its accidents.
#pragma once

#include <vector>

#include "tests/simulation/plan.h"

namespace holdfast::simulation {

// With `staged`, the fleet's configuration changes by rollouts, under a rule that is drawn too.
std::vector<Step> DrawFleetSteps(bool staged, Dice& dice);

// The same for a rule with a test instance and a required check, as the manual recommends.
std::vector<Step> DrawCheckedFleetSteps(Dice& dice);

}  // namespace holdfast::simulation
