// The violations that known faults of the product cause. A run reports them, but does not fail.
#pragma once

#include <map>
#include <string_view>

namespace holdfast::simulation {

// Maps each violation's full name to a description of the fault.
const std::map<std::string_view, std::string_view>& ExpectedViolations();

}  // namespace holdfast::simulation
