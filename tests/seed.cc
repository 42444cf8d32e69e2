#include "tests/seed.h"

#include <charconv>
#include <cstdlib>
#include <cstring>
#include <iostream>
#include <numeric>
#include <optional>

namespace holdfast {
namespace {

std::optional<uint64_t> NumberInEnvironment(const char* name) {
  const char* const text = std::getenv(name);
  if (text == nullptr) return std::nullopt;
  const char* const end = text + std::strlen(text);
  uint64_t number = 0;
  const std::from_chars_result parsed = std::from_chars(text, end, number);
  if (parsed.ec != std::errc() || parsed.ptr != end) {
    std::cerr << name << " must be a whole number, not '" << text << "'\n";
    std::exit(2);
  }
  return number;
}

}  // namespace

uint64_t SeedOfThisRun() { return NumberInEnvironment("HOLDFAST_SEED").value_or(1); }

uint64_t TestSeed() {
  const uint64_t seed = SeedOfThisRun();
  std::cout << "HOLDFAST_SEED=" << seed << std::endl;
  return seed;
}

uint64_t TestSeedCount(uint64_t usual) {
  return NumberInEnvironment("HOLDFAST_SEEDS").value_or(usual);
}

std::vector<uint64_t> TestSeeds(uint64_t usual) {
  std::vector<uint64_t> seeds(TestSeedCount(NumberInEnvironment("HOLDFAST_SEED") ? 1 : usual));
  std::iota(seeds.begin(), seeds.end(), TestSeed());
  return seeds;
}

}  // namespace holdfast
