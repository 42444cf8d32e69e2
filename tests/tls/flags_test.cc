// Tests the TLS flags, with and without an https:// URL (TLS T1).
#include "server/config/flags.h"
#include "bench/cluster/default_flags.h"

#include "absl/strings/str_cat.h"
#include "server/config/flag_table.h"
#include "tests/tls/tls_fixture.h"

namespace holdfast::server {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using TlsFlags = TlsFixture;

constexpr char kHttps[] = "--listen-client-urls=https://localhost:1";

TEST_F(TlsFlags, WithoutHttpsEachIsRefusedUnlessItAsksForNothing) {
  const std::string file = dir_ + "/holdfastd.toml";
  for (const Flag& flag : Flags()) {
    if (flag.needs_tls.clients == flag.needs_tls.peers) continue;
    const std::string name(flag.name);
    // TLS on the other port does not count.
    const std::string other = flag.needs_tls.peers ? kHttps : "--listen-peer-urls=https://h:2";
    const std::string peers = "--initial-cluster=default=http://localhost:2380,b=http://h:2";
    const auto from_each_source = [&](const std::string& value) {
      test::ReplaceContent(file, absl::StrCat(name, " = '", value, "'"));
      return std::vector{
          ParseCommandLine({other, peers, "--" + name, value}, {}),
          ParseCommandLine({peers}, {absl::StrCat("HOLDFAST_", VariableOf(name), "=", value)}),
          ParseCommandLine({peers, "--config-file", file}, {})};
    };
    for (const auto& line : from_each_source("true"))
      EXPECT_THAT(line.status().ToString(), HasSubstr("would protect nothing")) << name;
    for (const auto& line : from_each_source(flag.IsBoolean() ? "false" : ""))
      EXPECT_EQ(line.status(), absl::OkStatus());
  }
}

TEST_F(TlsFlags, OnlyALoneMemberOnLoopbackStartsWithUnusedPeerFlags) {
  const auto line = ParseCommandLine({"--peer-cert-file=c"}, {});
  ASSERT_TRUE(line.ok()) << line.status();
  EXPECT_THAT(line->warnings, ElementsAre(HasSubstr("--peer-cert-file")));
  EXPECT_THAT(ParseCommandLine({"--peer-cert-file=c", "--listen-peer-urls=http://0.0.0.0:2380"}, {})
                  .status()
                  .ToString(),
              HasSubstr("would protect nothing"));
}

TEST_F(TlsFlags, TheRefusalOfAPastedKeyDoesNotRepeatIt) {
  const auto line =
      ParseCommandLine({}, {"HOLDFAST_KEY_FILE=" + test::ContentOf(server_.key_file)});
  EXPECT_THAT(line.status().ToString(), HasSubstr("HOLDFAST_KEY_FILE: it would protect nothing"));
}

TEST_F(TlsFlags, WithoutHttpsTheVersionsAndSuitesAreWarnedOf) {
  const auto line = ParseCommandLine({"--tls-min-version=TLS1.3", "--cipher-suites=A"}, {});
  ASSERT_TRUE(line.ok()) << line.status();
  EXPECT_THAT(line->warnings,
              ElementsAre(HasSubstr("--cipher-suites"), HasSubstr("--tls-min-version")));
}

TEST_F(TlsFlags, AMistypedHttpsUrlIsTheOnlyError) {
  EXPECT_THAT(
      ParseCommandLine({"--listen-client-urls=https://h", "--auto-tls"}, {}).status().ToString(),
      testing::AllOf(HasSubstr("no port"), testing::Not(HasSubstr("auto-tls"))));
}

TEST_F(TlsFlags, ApplyIfAnyListenUrlUsesHttps) {
  const std::string file = dir_ + "/holdfastd.toml";
  for (const std::string urls :
       {"listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"}) {
    test::ReplaceContent(file,
                         urls + " = 'HTTPS://h:1'\ncors = ['https://A.b:443/', 'http://c:81']");
    const absl::StatusOr<CommandLine> line = ParseCommandLine(
        {"--config-file", file, "--cert-file=c", "--trusted-ca-file", "a", "--client-cert-auth",
         "true", "--auto-tls", "--client-crl-file=r", "--client-cert-allowed-hostname=X, ::1",
         "--tls-min-version=tls1.3", "--cipher-suites=A,B", "--self-signed-cert-validity=3"},
        {"HOLDFAST_KEY_FILE=k\r", "HOLDFAST_CACERT=x", "HOLDFAST_CERT=x", "HOLDFAST_KEY=x"});
    ASSERT_TRUE(line.ok()) << line.status();
    EXPECT_THAT(line->warnings, testing::IsEmpty());
    const TlsOptions& tls = line->config.client_tls;
    EXPECT_THAT(std::tie(tls.cert_file, tls.key_file, tls.trusted_ca_file, tls.client_cert_auth,
                         tls.crl_file, tls.allowed_hostnames, tls.min_version, tls.max_version,
                         tls.cipher_suites),
                testing::FieldsAre("c", "k", "a", true, "r", ElementsAre("x", "::1"),
                                   TlsVersion::kTls13, TlsVersion::kTls13, ElementsAre("A", "B")));
    EXPECT_TRUE(line->config.auto_tls);
    EXPECT_EQ(line->config.self_signed_years, 3U);
    EXPECT_THAT(line->config.cors, ElementsAre("https://a.b", "http://c:81"));
  }
}

TEST_F(TlsFlags, AMistakeInTheRulesForBrowsersIsRejected) {
  const std::pair<const char*, const char*> cases[] = {
      {"--host-whitelist=b,a:80", "without scheme and port"},
      {"--cors=*,example.org", "is not an origin"},
      {"--cors=", "cors"}};
  for (const auto& [flag, cause] : cases) {
    EXPECT_THAT(ParseCommandLine({flag}, {}).status().ToString(), HasSubstr(cause));
  }
}

TEST_F(TlsFlags, WithHttpsAMistakeIsRejected) {
  const std::pair<const char*, const char*> cases[] = {
      {"--trusted-ca-file=", "the value is empty"},
      {"--trusted-ca-file", "needs a value"},
      {"--client-cert-auth=maybe", "true or false"},
      {"--tls-min-version=TLS1.1", "TLS1.2 or TLS1.3"},
      {"--client-cert-allowed-hostname=,", "is not a host"},
      {"--client-cert-allowed-hostname=.example", "is not a host"},
      {"--listen-client-urls=https://h:1,http://h:1", "separate ports"},
      {"--listen-client-urls=https://0.0.0.0:1", "--advertise-client-urls=https://10.0.0.1:1"},
      {"--listen-client-http-urls=http://localhost:1", "a separate port"}};
  for (const auto& [flag, cause] : cases) {
    std::vector<std::string> args = {flag};
    bench::AddDefaultFlags({kHttps}, args);
    EXPECT_THAT(ParseCommandLine(args, {}).status().ToString(), HasSubstr(cause)) << flag;
  }
}

TEST_F(TlsFlags, AnAdvertisedSchemeThatNobodyListensOnIsWarnedOf) {
  const auto line = ParseCommandLine({kHttps, "--advertise-client-urls=http://h:1"}, {});
  ASSERT_TRUE(line.ok()) << line.status();
  EXPECT_THAT(line->warnings, ElementsAre(HasSubstr("-urls has http://h:1")));
  EXPECT_THAT(ParseCommandLine(
                  {"--listen-peer-urls=https://h:2", "--initial-cluster=default=http://h:1"}, {})
                  .value()
                  .warnings,
              ElementsAre(HasSubstr("has this member at http://h:1")));
}

TEST_F(TlsFlags, AnHttpsPeerUrlEnablesThePeerFlags) {
  const std::string file = dir_ + "/holdfastd.toml";
  test::ReplaceContent(file, "peer-cert-allowed-cn = ['Member A', 'b']");
  for (const char* url :
       {"--listen-peer-urls=https://h:2", "--initial-advertise-peer-urls=https://h:2",
        "--initial-cluster=default=http://h:2,b=https://b:2"}) {
    const absl::StatusOr<CommandLine> line = ParseCommandLine(
        {url, "--config-file", file, "--peer-cert-file=c", "--peer-trusted-ca-file=a",
         "--peer-client-cert-auth", "--peer-client-cert-file=dc", "--peer-client-key-file=dk",
         "--peer-crl-file=r", "--peer-cert-allowed-hostname=X",
         "--peer-skip-client-san-verification"},
        {"HOLDFAST_PEER_KEY_FILE=k\r"});
    ASSERT_TRUE(line.ok()) << line.status();
    const TlsOptions& tls = line->config.peer_tls;
    EXPECT_THAT(std::tie(tls.cert_file, tls.key_file, tls.trusted_ca_file, tls.client_cert_auth,
                         tls.client_cert_file, tls.client_key_file, tls.crl_file,
                         tls.allowed_hostnames, tls.allowed_common_names),
                testing::FieldsAre("c", "k", "a", true, "dc", "dk", "r", ElementsAre("x"),
                                   ElementsAre("Member A", "b")));
    EXPECT_THAT(ParseCommandLine({url, "--peer-cert-allowed-cn=a,,b"}, {}).status().ToString(),
                HasSubstr("a name is empty"));
  }
}

}  // namespace
}  // namespace holdfast::server
