// The seed of randomized tests.
#pragma once

#include <cstdint>

namespace holdfast {

// Returns HOLDFAST_SEED, or 1 if that is not set, so that every run makes the same choices unless
// it asks for others. Exits if the variable is not a number.
uint64_t SeedOfThisRun();

// Returns the same, and prints it for whoever repeats a failed test.
uint64_t TestSeed();

}  // namespace holdfast
