// The seed of randomized tests.
#pragma once

#include <cstdint>
#include <vector>

namespace holdfast {

// Returns HOLDFAST_SEED, or 1 if that is not set, so that every run makes the same choices unless
// it asks for others. Exits if the variable is not a number.
uint64_t SeedOfThisRun();

// Returns the same, and prints it for whoever repeats a failed test.
uint64_t TestSeed();

// Returns HOLDFAST_SEEDS, or `usual` if that is not set. Exits if the variable is not a number.
uint64_t TestSeedCount(uint64_t usual);

// Returns consecutive seeds from TestSeed() on. HOLDFAST_SEEDS is their number. Without it, there
// is one if HOLDFAST_SEED is set, which repeats a failed run, and otherwise there are `usual`.
std::vector<uint64_t> TestSeeds(uint64_t usual);

}  // namespace holdfast
