// Tests which clients may start from a disk cache that was filled through other endpoints (G18).
#include "client/mirror/cache_endpoints.h"

#include <gtest/gtest.h>

#include <future>
#include <memory>
#include <string>
#include <vector>

#include "bench/cluster/certificates.h"
#include "client/config/tls_files.h"
#include "client/reach/address_file.h"
#include "tests/scratch_dir.h"

namespace holdfast::internal {
namespace {

class CacheEndpointsTest : public testing::Test {
 protected:
  static constexpr uint64_t kStore = 0x1234'5678'9abc'def0;

  void FillFrom(const std::string& name, const std::shared_ptr<TlsFiles>& tls = nullptr) {
    dir_ = NewScratchDir();
    RecordCacheEndpoints(dir_, kStore, {{name, "", tls}});
  }
  bool Accepts(const std::string& name, const std::shared_ptr<TlsFiles>& tls = nullptr) {
    return CheckCacheEndpoints(dir_, kStore, {{"10.9.9.9:2379", "", tls}, {name, "", tls}}, dns_)
        .ok();
  }
  // Lookups then return only after the test has ended.
  void SilenceDns() {
    dns_ = {.look_up =
                [ended = test_ended_.get_future().share()](const std::string&) {
                  ended.wait();
                  return base::HostAddresses(absl::NotFoundError("timed out"));
                },
            .wait_max = absl::Milliseconds(1)};
  }

  std::string dir_;
  std::promise<void> test_ended_;
  AddressLookup dns_ = {.look_up = [](const std::string& host) -> base::HostAddresses {
                          if (host == "a" || host == "a.example")
                            return std::vector<std::string>{"fd00::1", "10.0.0.1"};
                          if (host == "staging") return std::vector<std::string>{"10.0.1.1"};
                          return absl::NotFoundError("no such host");
                        },
                        .wait_max = absl::Hours(1)};
};

TEST_F(CacheEndpointsTest, AcceptsEverySpellingOfTheSameAddressAndPort) {
  for (const char* const before : {"10.0.0.1:2379", "[fd00:0::1]:2379", "a:2379"}) {
    for (const char* const other :
         {"staging:2379", "10.0.1.1:2379", "a.example:2479", "unknown:2379", "unix:/run/a"}) {
      FillFrom(before);
      EXPECT_FALSE(Accepts(other)) << before << " to " << other;
      EXPECT_TRUE(Accepts("a.example:2379")) << before;
    }
  }
  FillFrom("a:2379");
  EXPECT_TRUE(Accepts("10.0.0.1:2379"));
}

TEST_F(CacheEndpointsTest, AnAcceptedNameNeedsNoDnsAtTheNextStart) {
  FillFrom("10.0.0.1:2379");
  ASSERT_TRUE(Accepts("a:2379"));
  SilenceDns();
  EXPECT_TRUE(Accepts("a:2379"));
  EXPECT_FALSE(Accepts("a.example:2379"));
  EXPECT_FALSE(Accepts("10.9.9.9:2379")) << "the client's other endpoints have proven nothing";
}

TEST_F(CacheEndpointsTest, ARememberedAddressCountsOnlyWithoutDns) {
  FillFrom("staging:2379");
  ASSERT_TRUE(WriteAddressFile(dir_, "staging:2379", {"ipv4:10.0.0.1:2379", 7}).ok());
  EXPECT_FALSE(Accepts("10.0.0.1:2379")) << "the address has a new owner";
  SilenceDns();
  EXPECT_FALSE(Accepts("10.0.0.2:2379"));
  EXPECT_TRUE(Accepts("10.0.0.1:2379"));
}

TEST_F(CacheEndpointsTest, TwoNamesWithTlsAlsoNeedTheSameAuthority) {
  const auto own =
      std::make_shared<TlsFiles>(TlsOptions{.ca_file = test::Authority(NewScratchDir()).ca_file()});
  const auto other =
      std::make_shared<TlsFiles>(TlsOptions{.ca_file = test::Authority(NewScratchDir()).ca_file()});
  FillFrom("a:2379", own);
  EXPECT_FALSE(Accepts("a.example:2379", other)) << "a proxy may route by name";
  EXPECT_FALSE(Accepts("staging:2379", own)) << "clusters may share an authority";
  EXPECT_TRUE(Accepts("a.example:2379", own));
}

}  // namespace
}  // namespace holdfast::internal
