// Tests that the manual's table of cluster versions matches the table of features in the code.
#include "server/apply/feature_table.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <fstream>
#include <regex>
#include <set>
#include <string>

#include "tests/source_path.h"

namespace holdfast::server {
namespace {

TEST(FeatureTable, TheUpgradePageHasEachVersionWithItsFormatAndRelease) {
  const std::regex row(R"(\| .* \| ([1-9]\d*) \| (.*) \| ([\d.]+) \|)");
  std::ifstream page(SourcePath("docs/run/upgrade.md"));
  std::set<uint32_t> documented;
  std::smatch cells;
  for (std::string line; std::getline(page, line);) {
    if (!std::regex_match(line, cells, row)) continue;
    const uint32_t version = std::stoul(cells[1]);
    documented.insert(version);
    for (const Feature* feature : kFeatures) {
      if (feature->cluster_version != version) continue;
      EXPECT_EQ(cells[3].str(), feature->release) << line;
      EXPECT_EQ(cells[2].str().find("Store format") != std::string::npos, feature->store_format > 0)
          << line;
      if (feature->store_format == 0) continue;
      EXPECT_THAT(cells[2].str(),
                  ::testing::HasSubstr(fmt::format("Store format {}", feature->store_format)));
    }
  }
  std::set<uint32_t> versions;
  for (const Feature* feature : kFeatures) versions.insert(feature->cluster_version);
  EXPECT_EQ(documented, versions);
}

TEST(FeatureTable, ItsRowsAreConsistent) {
  EXPECT_TRUE(std::ranges::is_sorted(kFeatures, {}, &Feature::cluster_version));
  for (const Feature* feature : kFeatures) {
    SCOPED_TRACE(feature->message);
    EXPECT_GE(feature->raises_to, feature->cluster_version);
    EXPECT_EQ(feature->store_format > 0, feature->record == Feature::Record::kStoreFormat);
    EXPECT_EQ(IsKnownStoredVersion(feature->raises_to),
              feature->record == Feature::Record::kWithUsers);
  }
  EXPECT_FALSE(IsKnownStoredVersion(kMaxClusterVersion + 1));
}

}  // namespace
}  // namespace holdfast::server
