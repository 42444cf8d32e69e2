// Tests that clusters which share a cache directory each keep their own data there (G16, G18).
#include <gmock/gmock.h>

#include <memory>
#include <string>

#include "protocol/store_family.h"
#include "tests/client/start_fixture.h"

namespace holdfast::test {
namespace {

class ClusterCachesTest : public StartTest {
 protected:
  // Points the next process at another cluster, in which /a/k has the cluster's number.
  void UseCluster(uint64_t number) {
    if (set_ != nullptr) Close();
    endpoint_stem_ = "10.0." + std::to_string(number) + ".1:237";
    incarnation_ = number << protocol::kFamilyShift;
    store_["/a/k"] = std::to_string(number);
    std::destroy_at(&stores_);  // A new process has seen no store.
    std::construct_at(&stores_);
  }
};

TEST_F(ClusterCachesTest, EachClusterStartsFromItsOwnDataInAnOutage) {
  const Policy policy = Policy::FailClosedAfter(absl::Hours(1));
  for (const uint64_t number : {1, 2, 3, 1, 2}) {
    UseCluster(number);
    Start(policy);
    Commit({{"/a/other", std::to_string(10 * number)}});
  }
  BeginOutage();
  for (const uint64_t number : {3, 2, 1}) {
    UseCluster(number);
    Start(policy);
    EXPECT_EQ(Value("/a/k"), std::to_string(number));
    EXPECT_EQ(Value("/a/other"), std::to_string(10 * number));
  }
  UseCluster(4);
  Start(policy);
  EXPECT_THAT(std::string(opened_.message()), testing::HasSubstr("not among this client's"));
}

TEST_F(ClusterCachesTest, AnOverrideOutlastsAChangeOfAllEndpoints) {
  UseCluster(1);
  Start();
  WriteOverride(R"({"put": {"/a/k": "5"}})");
  endpoint_stem_ = "10.0.9.1:237";
  Start();
  EXPECT_NE(mirror().cache_dir(), dir_);
  EXPECT_EQ(Value("/a/k"), "5");
}

}  // namespace
}  // namespace holdfast::test
