// The main() of all test programs. It is GoogleTest's, with one more option:
//
//   --sources=a_test.cc,b_test.cc   runs only the cases that these files define
//
// This lets several ctest tests share one program. --gtest_filter narrows the selection further.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <iostream>
#include <string>
#include <string_view>
#include "tests/seed.h"

namespace {

constexpr std::string_view kSourcesOption = "--sources=";
constexpr uint64_t kGoogleTestSeeds = 99'999;

// Excludes the cases of all other files, by adding them to the negative part of the filter. Returns
// false if `sources` define no case.
bool SelectSources(std::string_view sources) {
  const std::string wanted = "," + std::string(sources) + ",";
  const testing::UnitTest& all = *testing::UnitTest::GetInstance();
  std::string filter = GTEST_FLAG_GET(filter);
  if (filter.find('-') == std::string::npos) filter += '-';
  bool found = false;
  for (int s = 0; s < all.total_test_suite_count(); ++s) {
    const testing::TestSuite& suite = *all.GetTestSuite(s);
    for (int t = 0; t < suite.total_test_count(); ++t) {
      const testing::TestInfo& test = *suite.GetTestInfo(t);
      const std::string path = test.file();
      if (wanted.find("," + path.substr(path.rfind('/') + 1) + ",") != std::string::npos) {
        found = true;
      } else {
        filter.append(":").append(suite.name()).append(".").append(test.name());
      }
    }
  }
  GTEST_FLAG_SET(filter, filter);
  return found;
}

}  // namespace

int main(int argc, char** argv) {
  testing::InitGoogleMock(&argc, argv);
  if (GTEST_FLAG_GET(random_seed) == 0) {  // GoogleTest would take it from the clock.
    GTEST_FLAG_SET(random_seed, 1 + holdfast::SeedOfThisRun() % kGoogleTestSeeds);
  }
  for (int i = 1; i < argc; ++i) {
    const std::string_view argument = argv[i];
    if (argument.starts_with(kSourcesOption) &&
        !SelectSources(argument.substr(kSourcesOption.size()))) {
      std::cerr << argument << ": this program has no case from these files\n";
      return 2;
    }
  }
  return RUN_ALL_TESTS();
}
