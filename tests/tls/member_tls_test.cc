// Tests a member's TLS setup (TLS T7 to T14), and the logs and metrics about its certificates.
#include "server/tls/member_tls.h"
#include "bench/cluster/default_flags.h"

#include "absl/time/clock.h"
#include "base/log.h"
#include "server/config/data_dir.h"
#include "server/config/flags.h"
#include "tests/tls/tls_fixture.h"

namespace holdfast::server {
namespace {

using testing::Contains;
using testing::HasSubstr;
using testing::Pair;

constexpr absl::Duration kDay = absl::Hours(24);
constexpr char kPeerHttps[] = "--listen-peer-urls=https://localhost:2";

class TlsOfMember : public TlsFixture {
 protected:
  static void SetUpTestSuite() { CHECK_OK(base::SetUpLog("info", "")); }

  absl::Status Start(std::vector<std::string> args) {
    bench::AddDefaultFlags({"--data-dir=" + data_, "--listen-client-urls=https://localhost:1"},
                           args);
    const absl::StatusOr<CommandLine> line = ParseCommandLine(args, {});
    CHECK_MSG(line.ok(), line.status().ToString());
    tls_.reset();
    auto tls = MemberTls::Open(base::Runtime::System(), line->config);
    if (tls.ok()) tls_ = std::move(*tls);
    return tls.status();
  }
  void StartWithFiles(std::vector<std::string> args = {}) {
    bench::AddDefaultFlags({"--cert-file=" + server_.cert_file, "--key-file=" + server_.key_file},
                           args);
    CHECK_OK(Start(std::move(args)));
  }
  // Starts with TLS on the peer port, and returns what the start logs.
  std::string StartAsPeer(const test::Credentials& own, std::vector<std::string> args = {}) {
    bench::AddDefaultFlags(
        {kPeerHttps, "--peer-cert-file=" + own.cert_file, "--peer-key-file=" + own.key_file,
         "--peer-trusted-ca-file=" + ca_.ca_file()},
        args);
    base::FlushLog();
    testing::internal::CaptureStderr();
    StartWithFiles(std::move(args));
    base::FlushLog();
    return testing::internal::GetCapturedStderr();
  }
  double Metric(const std::string& name) const {
    MetricsRegistry registry;
    tls_->RegisterMetrics(&registry, [] { return false; });
    const std::string page = registry.Scrape();
    const size_t at = page.find("\n" + name + " ");
    CHECK_MSG(at != std::string::npos, page);
    EXPECT_EQ(at, page.rfind("\n" + name + " ")) << "it stands twice";
    return std::stod(page.substr(at + 1 + name.size()));
  }
  std::string LogOfRefreshIn(absl::Duration time) {
    testing::internal::CaptureStderr();
    tls_->Refresh(absl::Now() + time);
    base::FlushLog();
    return testing::internal::GetCapturedStderr();
  }
  // Checks a request against the rules for browsers. A status of 0 means that the request is
  // allowed through.
  HttpResponse CheckRequest(const std::string& method, const std::string& host,
                            const std::string& origin = "", bool tls = false,
                            const std::string& path = "/v3/kv/put") const {
    HttpRequest request;
    request.method = method;
    request.path = path;
    request.tls = tls;
    request.headers = {
        {"host", host}, {"origin", origin}, {"access-control-request-headers", "a, b"}};
    HttpResponse added{.status = 0, .body = ""};
    std::optional<HttpResponse> response = tls_->CheckBrowserRequest(request, &added.headers);
    if (!response.has_value()) return added;
    response->headers.insert(response->headers.end(), added.headers.begin(), added.headers.end());
    return *response;
  }

  const std::string data_ = dir_ + "/data";
  const std::string own_ = data_ + "/fixtures/client/cert.pem";
  std::unique_ptr<MemberTls> tls_;
};

TEST_F(TlsOfMember, WithoutHttpsNothingIsOpenedOrMade) {
  ASSERT_TRUE(Start({"--listen-client-urls=http://localhost:1", "--cors=http://a"}).ok());
  EXPECT_EQ(tls_->context(), nullptr);
  EXPECT_EQ(tls_->peer_connecting(), nullptr);
  EXPECT_FALSE(std::filesystem::exists(data_));
}

TEST_F(TlsOfMember, WithoutHttpsBrowsersAreCheckedAndProgramsMayUseAnyHost) {
  const std::string plain = "--listen-client-urls=http://localhost:1";
  ASSERT_TRUE(Start({plain, "--cors=http://a"}).ok());
  EXPECT_EQ(CheckRequest("POST", "strange").status, 0);
  EXPECT_EQ(CheckRequest("POST", "localhost:1", "http://localhost:1").status, 0);
  EXPECT_EQ(CheckRequest("POST", "localhost:1", "http://a").status, 0);
  EXPECT_THAT(CheckRequest("POST", "localhost:1", "http://b").body, HasSubstr("--cors"));
  EXPECT_THAT(CheckRequest("POST", "strange", "http://strange").body,
              HasSubstr("--host-whitelist"));
  ASSERT_TRUE(Start({plain, "--host-whitelist=balancer"}).ok());
  EXPECT_EQ(CheckRequest("POST", "balancer", "http://balancer").status, 0);
  EXPECT_EQ(CheckRequest("POST", "strange").status, 403);
}

TEST_F(TlsOfMember, ExpiryHasAMetricAndRateLimitedWarnings) {
  ca_.Issue("server", {.not_after = 20 * kDay});
  StartWithFiles();
  const std::string metric = "holdfast_tls_expiry_seconds{file=\"" + server_.cert_file + "\"}";
  EXPECT_NEAR(Metric(metric) / absl::ToDoubleSeconds(kDay), 20, 0.5);
  EXPECT_EQ(LogOfRefreshIn(5 * kDay), "");
  EXPECT_THAT(LogOfRefreshIn(7 * kDay), HasSubstr("server.crt expires at"));
  EXPECT_EQ(LogOfRefreshIn(7 * kDay + absl::Hours(1)), "");
  EXPECT_THAT(LogOfRefreshIn(8 * kDay), HasSubstr("server.crt expires at"));
  EXPECT_THAT(LogOfRefreshIn(21 * kDay), HasSubstr("server.crt expired at"));
  EXPECT_THAT(LogOfRefreshIn(-3 * kDay), HasSubstr("only becomes valid"));
  ca_.Expired("server");
  StartWithFiles();
  EXPECT_LT(Metric(metric), 0);
}

TEST_F(TlsOfMember, ABadFileIsReportedUntilItIsFixed) {
  StartWithFiles();
  test::ReplaceContent(server_.cert_file, "");
  EXPECT_THAT(LogOfRefreshIn({}), HasSubstr("server.crt is empty"));
  EXPECT_EQ(Metric("holdfast_tls_reload_failing"), 1);
  ca_.Server();
  EXPECT_THAT(LogOfRefreshIn({}), HasSubstr("valid again"));
  EXPECT_EQ(Metric("holdfast_tls_reload_failing"), 0);
}

TEST_F(TlsOfMember, AutoTlsKeepsItsCertificateWhileItIsUsable) {
  ASSERT_TRUE(Start({"--auto-tls"}).ok());
  const std::string first = test::ContentOf(own_);
  EXPECT_TRUE(tls_->context()->Warnings().empty());
  ASSERT_TRUE(Start({"--auto-tls"}).ok());
  EXPECT_EQ(LogOfRefreshIn(334 * kDay), "");
  EXPECT_EQ(test::ContentOf(own_), first);
  EXPECT_THAT(LogOfRefreshIn(336 * kDay), HasSubstr("has changed, and is in use"));

  ASSERT_TRUE(Start({"--auto-tls"}).ok());
  ASSERT_TRUE(Start({"--auto-tls", "--advertise-client-urls=https://a.example:1"}).ok());
  EXPECT_EQ(RunHandshake(*tls_->context(), {.trusted_ca_file = own_, .host = "a.example"}).outcome,
            "in");
  test::ReplaceContent(own_, first);  // As after a crash between the writes of the two files.
  ASSERT_TRUE(Start({"--auto-tls"}).ok());
  EXPECT_EQ(RunHandshake(*tls_->context(), {.trusted_ca_file = own_, .host = "127.0.0.1"}).outcome,
            "in");
}

TEST_F(TlsOfMember, AutoTlsBootstrapsNoMemberAndWritesToNoForeignDirectory) {
  StartWithFiles({"--auto-tls"});
  EXPECT_FALSE(std::filesystem::exists(data_));
  ASSERT_TRUE(Start({"--auto-tls"}).ok());
  EXPECT_FALSE(DataDir::IsInUse(data_));
  const auto member = DataDir::Open(base::Runtime::System(), data_,
                                    {.cluster_id = 1, .member_id = NodeId{2}, .name = "a"});
  ASSERT_TRUE(member.ok()) << member.status();
  EXPECT_TRUE((*member)->created());
  EXPECT_THAT(Start({"--auto-tls"}).ToString(), HasSubstr("in use by another process"));
  EXPECT_THAT(Start({"--auto-tls", "--data-dir", dir_}).ToString(), HasSubstr("is not empty"));
  EXPECT_FALSE(std::filesystem::exists(dir_ + "/fixtures"));
}

TEST_F(TlsOfMember, UnprotectedPortsAreReportedInMetrics) {
  const auto open = [this](std::vector<std::string> args) {
    bench::AddDefaultFlags({"--listen-metrics-urls=https://localhost:3"}, args);  // For the files.
    StartWithFiles(std::move(args));
    return std::pair(Metric("holdfast_exposed{what=\"clients_without_auth\"}"),
                     Metric("holdfast_exposed{what=\"plain_peers\"}"));
  };
  const std::string ca = "--trusted-ca-file=" + ca_.ca_file();
  EXPECT_THAT(open({"--listen-client-urls=http://127.0.0.2:1,http://[::1]:1"}), Pair(0, 0));
  EXPECT_THAT(open({"--listen-client-urls=http://127.example:1", ca}), Pair(1, 0));
  EXPECT_THAT(open({"--listen-client-urls=https://h:1"}), Pair(1, 0));
  EXPECT_THAT(open({"--listen-client-urls=https://h:1", ca}), Pair(0, 0));
  EXPECT_THAT(open({"--listen-client-urls=https://h:1,http://h:2", ca}), Pair(1, 0));
  EXPECT_THAT(open({"--listen-client-http-urls=http://h:2", ca}), Pair(1, 0));
  EXPECT_THAT(open({"--listen-metrics-urls=http://h:2", "--listen-peer-urls=http://h:3"}),
              Pair(0, 1));
}

TEST_F(TlsOfMember, PlainHttpRequiresAKnownHostName) {
  StartWithFiles({"--host-whitelist=Balancer", "--advertise-client-urls=https://a.example:1"});
  for (const char* host : {"", "localhost:1", "10.0.0.1", "[::1]:1", "balancer", "A.example.:9"}) {
    EXPECT_EQ(CheckRequest("POST", host).status, 0) << host;
  }
  for (const std::string host : {"strange", "localhost.example", "10.0.0.1.example:1"}) {
    EXPECT_THAT(CheckRequest("POST", host, "http://" + host).body, HasSubstr("--host-whitelist"));
    EXPECT_EQ(CheckRequest("GET", host).status, 403);
    EXPECT_EQ(CheckRequest("POST", host, "", true).status, 0);
    EXPECT_EQ(CheckRequest("GET", host, "", false, "/metrics").status, 0);
    EXPECT_EQ(CheckRequest("HEAD", host, "", false, "/readyz/data_corruption").status, 0);
  }
  StartWithFiles({"--host-whitelist=*"});
  EXPECT_EQ(CheckRequest("POST", "strange").status, 0);
}

TEST_F(TlsOfMember, BehindAProxyThatRewritesHostSecFetchSiteDecides) {
  StartWithFiles();
  const auto is_served = [this](const char* host, const char* site) {
    HttpRequest request;
    request.method = "POST";
    request.headers = {{"host", host}, {"origin", "https://public"}, {"sec-fetch-site", site}};
    HttpHeaders added;
    return !tls_->CheckBrowserRequest(request, &added).has_value();
  };
  EXPECT_TRUE(is_served("10.0.0.1:2379", "same-origin"));
  for (const char* site : {"same-site", "cross-site", ""}) {
    EXPECT_FALSE(is_served("10.0.0.1:2379", site)) << site;
  }
  EXPECT_FALSE(is_served("strange", "same-origin"));
}

TEST_F(TlsOfMember, AProbeMayHaveAnyOriginButOnlyAListedOneCanReadIt) {
  StartWithFiles({"--cors=https://ui"});
  for (const bool tls : {false, true}) {
    for (const char* path :
         {"/health", "/livez", "/readyz", "/readyz/data_corruption", "/metrics", "/version"}) {
      for (const char* method : {"GET", "HEAD"}) {
        const HttpResponse passed = CheckRequest(method, "strange", "https://other", tls, path);
        EXPECT_EQ(passed.status, 0) << method << " " << path;
        EXPECT_TRUE(passed.headers.empty()) << method << " " << path;
      }
      EXPECT_EQ(CheckRequest("POST", "localhost", "https://other", tls, path).status, 403) << path;
      EXPECT_THAT(CheckRequest("GET", "localhost", "https://ui", tls, path).headers,
                  Contains(Pair("Access-Control-Allow-Origin", "https://ui")));
    }
    for (const char* path : {"/v3/kv/range", "/healthy"}) {
      EXPECT_EQ(CheckRequest("GET", "localhost", "https://other", tls, path).status, 403) << path;
    }
  }
}

TEST_F(TlsOfMember, AnOriginMustBeTheSameOrListed) {
  StartWithFiles({"--cors=https://ui"});
  EXPECT_EQ(CheckRequest("POST", "h:1", "https://h:1", true).status, 0);
  for (const char* origin :
       {"null", "http://h:1", "https://h:2", "https://ui.example", "http://ui"}) {
    EXPECT_THAT(CheckRequest("POST", "h:1", origin, true).body, HasSubstr("--cors")) << origin;
    EXPECT_EQ(CheckRequest("OPTIONS", "h:1", origin, true).status, 403);
  }
  const HttpResponse call = CheckRequest("POST", "h:1", "https://ui", true);
  EXPECT_EQ(call.status, 0);
  EXPECT_THAT(call.headers, Contains(Pair("Access-Control-Allow-Origin", "https://ui")));
  const HttpResponse preflight = CheckRequest("OPTIONS", "h:1", "https://ui", true);
  EXPECT_EQ(preflight.status, 200);
  EXPECT_THAT(preflight.headers, Contains(Pair("Access-Control-Allow-Headers", "a, b")));
  StartWithFiles({"--cors=*"});
  EXPECT_THAT(
      CheckRequest("POST", "h:1", "https://any", true).headers,
      testing::ElementsAre(Pair("Access-Control-Allow-Origin", "*"), Pair("Vary", "Origin")));
}

TEST_F(TlsOfMember, APeerPortThatWouldCheckLessThanItSeemsToDoesNotOpen) {
  const std::string cert = "--peer-cert-file=" + server_.cert_file;
  const std::string key = "--peer-key-file=" + server_.key_file;
  const std::string ca = "--peer-trusted-ca-file=" + ca_.ca_file();
  const std::pair<std::vector<std::string>, const char*> cases[] = {
      {{ca}, "needs both --peer-cert-file and --peer-key-file"},
      {{cert, key}, "needs --peer-trusted-ca-file"},
      {{cert, key, "--peer-auto-tls"}, "needs --peer-trusted-ca-file"},
      {{"--peer-auto-tls", ca}, "--peer-trusted-ca-file requires"},
      {{"--peer-auto-tls", "--peer-cert-allowed-cn=a"}, "--peer-cert-allowed-cn requires"},
      {{cert, key, ca, "--peer-client-key-file=k"}, "both or neither"},
      {{cert, key, ca, "--peer-crl-file=/nowhere"}, "--peer-crl-file=/nowhere cannot be read"},
      {{cert, ca, "--peer-key-file=" + ca_.Client().key_file}, "not the key of --peer-cert-file"},
      {{cert, key, ca, "--cipher-suites=NONE"}, "unknown or unsafe"},
      {{cert, key, ca, "--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"}, "is above"}};
  for (auto [args, cause] : cases) {
    args.insert(args.end(), {kPeerHttps, "--listen-client-urls=http://localhost:1"});
    EXPECT_THAT(Start(args).ToString(), HasSubstr(cause));
  }
}

TEST_F(TlsOfMember, APeerCertificateThatTheOthersWillRejectIsWarnedOf) {
  EXPECT_EQ(StartAsPeer(test::Authority(ca_, "below").Server("peer")), "");
  EXPECT_THAT(StartAsPeer(ca_.Client("localhost")), HasSubstr("needs the usage serverAuth"));
  EXPECT_THAT(StartAsPeer(server_, {"--listen-peer-urls=https://h:2"}),
              HasSubstr("it needs h in subjectAltName"));
  EXPECT_THAT(StartAsPeer(server_, {"--peer-cert-allowed-cn=a"}),
              HasSubstr("(--peer-cert-allowed-cn)"));
  EXPECT_THAT(StartAsPeer(test::Authority(dir_, "other").Server("peer")),
              HasSubstr("peer.crt: unable to get local issuer"));
}

TEST_F(TlsOfMember, ClientsThatCouldActAsPeersAreWarnedOf) {
  for (const std::string& ca : {ca_.ca_file(), test::Authority(ca_, "below").ca_file()}) {
    EXPECT_THAT(StartAsPeer(server_, {"--trusted-ca-file", ca}),
                HasSubstr("a client can act as a member"));
    EXPECT_EQ(StartAsPeer(server_, {"--trusted-ca-file", ca, "--peer-cert-allowed-cn=server"}), "");
  }
  EXPECT_EQ(StartAsPeer(server_, {"--trusted-ca-file", test::Authority(dir_, "other").ca_file()}),
            "");
}

TEST_F(TlsOfMember, PeerFilesAreKeptFreshWithoutTlsForClients) {
  const test::Credentials own = ca_.Expired("peer");
  EXPECT_THAT(
      StartAsPeer(own, {"--listen-client-urls=http://localhost:1", "--cert-file=", "--key-file="}),
      HasSubstr("peer.crt expired at"));
  EXPECT_EQ(CheckRequest("POST", "strange").status, 0);
  ca_.Server("peer");
  EXPECT_THAT(LogOfRefreshIn({}), HasSubstr("peer.crt has changed"));
  EXPECT_GT(Metric("holdfast_tls_expiry_seconds{file=\"" + own.cert_file + "\"}"), 0);
  test::ReplaceContent(own.key_file, "");
  EXPECT_THAT(LogOfRefreshIn({}), HasSubstr("--peer-key-file="));
  EXPECT_EQ(Metric("holdfast_tls_reload_failing"), 1);
}

TEST_F(TlsOfMember, APeerPortIsExposedUnlessEveryUrlRequiresACaCertificate) {
  const std::string exposed = "holdfast_exposed{what=\"plain_peers\"}";
  StartAsPeer(server_, {"--listen-peer-urls=https://h:2"});
  EXPECT_EQ(Metric(exposed), 0);
  EXPECT_GT(Metric("holdfast_tls_expiry_seconds{file=\"" + server_.cert_file + "\"}"), 0);
  StartAsPeer(server_, {"--listen-peer-urls=https://h:2,http://h:3"});
  EXPECT_EQ(Metric(exposed), 1);
  ASSERT_TRUE(Start({"--listen-peer-urls=https://h:2", "--peer-auto-tls", "--auto-tls"}).ok());
  EXPECT_EQ(Metric(exposed), 1);
  EXPECT_EQ(
      RunHandshake(*tls_->peer_accepting(), {.credentials = server_,
                                             .trusted_ca_file = data_ + "/fixtures/peer/cert.pem",
                                             .host = "h"})
          .outcome,
      "in");
}

}  // namespace
}  // namespace holdfast::server
