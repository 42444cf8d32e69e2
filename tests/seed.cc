#include "tests/seed.h"

#include <charconv>
#include <cstdlib>
#include <cstring>
#include <iostream>

namespace holdfast {

uint64_t SeedOfThisRun() {
  const char* const text = std::getenv("HOLDFAST_SEED");
  if (text == nullptr) return 1;
  const char* const end = text + std::strlen(text);
  uint64_t seed = 0;
  const std::from_chars_result parsed = std::from_chars(text, end, seed);
  if (parsed.ec != std::errc() || parsed.ptr != end) {
    std::cerr << "HOLDFAST_SEED must be a whole number, not '" << text << "'\n";
    std::exit(2);
  }
  return seed;
}

uint64_t TestSeed() {
  const uint64_t seed = SeedOfThisRun();
  std::cout << "HOLDFAST_SEED=" << seed << std::endl;
  return seed;
}

}  // namespace holdfast
