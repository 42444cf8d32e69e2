#include "bench/harness/options.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "absl/strings/str_split.h"
#include "bench/cluster/endpoint.h"

namespace holdfast::bench {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

ParseResult Parse(const std::string& line) {
  const std::vector<std::string> args = absl::StrSplit(line, ' ', absl::SkipEmpty());
  return ParseCommandLine(args);
}

struct BadLine {
  const char* line;
  const char* must_say;
};

void PrintTo(const BadLine& bad, std::ostream* out) { *out << "\"" << bad.line << "\""; }

class BadCommandLineTest : public testing::TestWithParam<BadLine> {};

TEST_P(BadCommandLineTest, IsRefusedWithItsReason) {
  const ParseResult result = Parse(GetParam().line);
  EXPECT_FALSE(result.run);
  EXPECT_EQ(result.exit_code, 2);
  EXPECT_THAT(result.text, HasSubstr(GetParam().must_say)) << GetParam().line;
  EXPECT_THAT(result.text, HasSubstr("--help"));
}

INSTANTIATE_TEST_SUITE_P(
    All, BadCommandLineTest,
    testing::Values(
        BadLine{"", "subcommand"}, BadLine{"fly", "fly"},
        BadLine{"put --endpoints a:1 --bogus 3", "--bogus"},
        BadLine{"put --endpoints a:1 extra", "extra"}, BadLine{"put", "--endpoints"},
        BadLine{"put --endpoints a:1 --local 3", "exactly one"},
        BadLine{"put --endpoints localhost", "host:port"},
        BadLine{"put --endpoints a:1,,b:2", "host:port"},
        BadLine{"put --endpoints a:0", "host:port"}, BadLine{"put --endpoints a:65536", "a:65536"},
        BadLine{"put --endpoints a:1x", "host:port"}, BadLine{"put --endpoints :99", "host:port"},
        BadLine{"put --endpoints https://a:1,b:1", "all or none"},
        BadLine{"put --local 99", "--local"}, BadLine{"put --local -1", "--local"},
        BadLine{"put --local 3 --pids 1", "--pids"},
        BadLine{"put --endpoints a:1 --pids x", "pids"},
        BadLine{"put --endpoints a:1 --clients 0", "--clients"},
        BadLine{"put --endpoints a:1 --clients -5", "--clients"},
        BadLine{"put --endpoints a:1 --clients many", "--clients"},
        BadLine{"put --endpoints a:1 --threads 65", "--threads"},
        BadLine{"put --endpoints a:1 --connections 99999999", "--connections"},
        BadLine{"put --endpoints a:1 --total 5 --duration 1s", "--duration"},
        BadLine{"put --endpoints a:1 --duration 10", "--duration"},
        BadLine{"put --endpoints a:1 --duration 0s", "--duration"},
        BadLine{"put --endpoints a:1 --duration -1s", "--duration"},
        BadLine{"put --endpoints a:1 --timeout 0s", "--timeout"},
        BadLine{"put --endpoints a:1 --clients 1 --clients 2", "--clients is given twice"},
        BadLine{"put --endpoints a:1 --poisson --poisson", "--poisson is given twice"},
        BadLine{"compare --no-memory --memory-keys 5", "--no-memory"},
        BadLine{"put --endpoints a:1 --rate -1", "--rate"},
        BadLine{"put --endpoints a:1 --rate nan", "--rate"},
        BadLine{"put --endpoints a:1 --poisson", "--rate"},
        BadLine{"put --endpoints a:1 --runs 0", "--runs"},
        BadLine{"put --endpoints a:1 --key-space 3000000000", "--key-space"},
        BadLine{"put --endpoints a:1 --key-space 10 --load 11", "--load"},
        BadLine{"put --endpoints a:1 --key-size 7", "--key-size"},
        BadLine{"put --endpoints a:1 --value-size 2000000", "--value-size"},
        BadLine{"put --endpoints a:1 --keys upwards", "random"},
        BadLine{"put --endpoints a:1 --txn-ops 129", "--txn-ops"},
        BadLine{"put --endpoints a:1 --targets some", "leader"},
        BadLine{"put --endpoints a:1 -w xml", "json"},
        BadLine{"put --endpoints a:1 --read-ratio 0.5", "--read-ratio"},
        BadLine{"put --endpoints a:1 --consistency serializable", "--consistency"},
        BadLine{"mixed --endpoints a:1 --read-ratio 1.5", "--read-ratio"},
        BadLine{"get --endpoints a:1 --consistency maybe", "linearizable"},
        BadLine{"failover --how gently", "transfer"}, BadLine{"failover --rounds 0", "--rounds"},
        BadLine{"failover --local 2", "--local"},
        BadLine{"failover --local-etcd 1", "--local-etcd"},
        BadLine{"failover --clients 1000", "--clients"},
        BadLine{"failover --try-timeout 0s", "--try-timeout"},
        BadLine{"failover --bytes 1G", "--bytes"}, BadLine{"catchup --bytes much", "--bytes"},
        BadLine{"catchup --rounds 3", "--rounds"},
        BadLine{"members --endpoints a:1", "cannot measure an existing cluster"},
        BadLine{"watch --local 3 --endpoints a:1", "--endpoints"},
        BadLine{"watch --watchers 10 --streams 3", "multiple of --streams"},
        BadLine{"watch --watchers 10 --streams 5 --fan-out 3", "multiple of --fan-out"},
        BadLine{"watch --watchers 0", "--watchers"}, BadLine{"watch --watch some", "prefix"},
        BadLine{"watch --value-size 8", "--value-size"}, BadLine{"watch --total 5", "--total"},
        BadLine{"watch --rate 1000000 --duration 1h", "--rate"},
        BadLine{"scale --keys 0", "--keys"}, BadLine{"scale --keys 5,x", "--keys"},
        BadLine{"scale --rate 5", "--rate"}, BadLine{"scale --endpoints a:1", "--endpoints"},
        BadLine{"scale --time-limit soon", "--time-limit"},
        BadLine{"compaction --revisions 0", "--revisions"},
        BadLine{"compaction --key-space 5 --txn-ops 10", "--key-space"},
        BadLine{"compaction --closed --rate 5", "--closed"},
        BadLine{"lease --leases 0", "--leases"}, BadLine{"lease --attach 2", "--attach"},
        BadLine{"lease --expire-ttl 10ms", "--expire-ttl"},
        BadLine{"lease --leases 10 --revoke 11", "--revoke"}, BadLine{"mirror --keys 0", "--keys"},
        BadLine{"mirror --mirrors 0", "--mirrors"}, BadLine{"mirror --idle-rate 0", "--idle-rate"},
        BadLine{"mirror --many-rate -1", "--many-rate"},
        BadLine{"mirror --value-size 8", "--value-size"},
        BadLine{"mirror --site-agents 2", "--fleet"},
        BadLine{"mirror --fleet 9 --site-agents 0", "--site-agents"},
        BadLine{"mirror --fleet 8,9 --site-agents 2", "one size"},
        BadLine{"mirror --fleet 9 --site-agents 2 --local-etcd 1", "without other servers"},
        BadLine{"compare --workloads put,fly", "fly"},
        BadLine{"compare --endpoints a:1", "cannot measure an existing cluster"},
        BadLine{"compare --failover-rounds 99999", "--failover-rounds"},
        BadLine{"compare --rate 100", "--workloads"},
        BadLine{"compare --sides zookeeper", "native"},
        BadLine{"compare --native-callers 0", "--native-callers"},
        BadLine{"compare --etcd-clients 0", "--etcd-clients"},
        BadLine{"compare --key-size 11", "--memory-keys"}, BadLine{"run --local 3", "--workload"},
        BadLine{"run --local 3 --workload walk", "ycsb-a"},
        BadLine{"run --local 3 --workload get-mirror", "--api native"},
        BadLine{"run --local 3 --workload get-mirror --api native --rate 5", "--rate"},
        BadLine{"run --local 3 --workload put --exactly-once", "--api native"},
        BadLine{"run --local 3 --workload put --api smoke", "native"},
        BadLine{"run --local 3 --workload put --native-clients 65", "--native-clients"},
        BadLine{"put --endpoints a:1 --cert c", "given together"},
        BadLine{"put --endpoints a:1 --tls", "for local servers"},
        BadLine{"put --local 1 --cacert c", "need --endpoints"},
        BadLine{"put --endpoints http://a:1 --cacert c", "write https://"},
        BadLine{"compare --rtt 10,70", "three numbers"},
        BadLine{"compare --rtt nan,1,1", "three numbers"},
        BadLine{"compare --rtt 1,1,1 --local 5", "must be 3"},
        BadLine{"agent --watches 5,5", "--watches"},
        BadLine{"accounts --accounts 299", "--accounts"},
        BadLine{"write-path --local-etcd 3 --before x", "give --local too"},
        BadLine{"drill list all", "'list' cannot be combined"},
        BadLine{"drill all --duration 11m", "at most 10m"},
        BadLine{"drill all --mirrors 2", "--mirrors"},
        BadLine{"run --local 3 --workload ycsb-d --key-size 13", "inserted"}));

TEST(CommandLineTest, HelpIsNoError) {
  for (const char* line : {"--help", "put --help", "compare -h"}) {
    const ParseResult result = Parse(line);
    EXPECT_FALSE(result.run);
    EXPECT_EQ(result.exit_code, 0);
    EXPECT_THAT(result.text, HasSubstr("--help"));
  }
}

TEST(ParseEndpointsTest, TakesUrlsAndIpv6) {
  const auto endpoints = ParseEndpoints("http://a:1/,[::1]:2379,10.0.0.1:65535");
  ASSERT_TRUE(endpoints.ok()) << endpoints.status();
  EXPECT_THAT(*endpoints, ElementsAre("a:1", "[::1]:2379", "10.0.0.1:65535"));
  EXPECT_FALSE(ParseEndpoints("::1:2379").ok());
}

}  // namespace
}  // namespace holdfast::bench
