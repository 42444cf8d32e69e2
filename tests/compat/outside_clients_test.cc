// Runs third-party clients, each with its own HTTP/2 implementation, against a real holdfastd. Each
// runs in plain text, and with TLS and a client certificate. The checks for Node and Python are in
// clients/.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <csignal>
#include <filesystem>
#include <memory>
#include <string>
#include <vector>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "bench/cluster/connect.h"
#include "bench/cluster/local_cluster.h"
#include "program.h"
#include "tests/outside_programs.h"
#include "tests/source_path.h"
#include "tests/test_cluster.h"

namespace holdfast::compat {
namespace {

using testing::AllOf;
using testing::EndsWith;
using testing::HasSubstr;
using testing::Not;
using Words = std::vector<std::string>;

constexpr absl::Duration kGiveUp = absl::Seconds(60);
constexpr char kFuture[] = "etcdserver: mvcc: required revision is a future revision";
constexpr char kDenied[] = "etcdserver: permission denied";
constexpr char kWrongPassword[] = "etcdserver: authentication failed";

Words Joined(Words first, const Words& second) {
  first.insert(first.end(), second.begin(), second.end());
  return first;
}

// Returns a value of about 1 MiB in which no two parts are alike.
std::string Megabyte() {
  std::string value;
  while (value.size() < (size_t{1} << 20)) value += std::to_string(value.size()) + ",";
  return value;
}

std::string OutputOf(const Words& command, const std::string& input = "", bool succeeds = true) {
  Program program(command);
  program.Type(input);
  program.CloseInput();
  std::string output = program.ReadAll(kGiveUp);
  EXPECT_EQ(program.Wait() == 0, succeeds) << command[0] << ": " << output.substr(0, 10'000);
  return output;
}

std::string NextLine(Program& program) {
  std::string line;
  EXPECT_TRUE(program.ReadLine(kGiveUp, &line));
  return line;
}

class OutsideClientsTest : public testing::TestWithParam<bool> {
 protected:
  void SetUp() override {
    std::signal(SIGPIPE, SIG_IGN);  // A client may exit before it has read its input.
    bench::LocalClusterOptions options;
    options.binary = bench::BinaryBesideOwn("holdfastd");
    options.members = 1;
    options.tls = tls();
    options.extra_args = {"--bcrypt-cost=4"};
    auto cluster = StartTestCluster(options);
    ASSERT_TRUE(cluster.ok()) << cluster.status();
    cluster_ = *std::move(cluster);
    url_ = (tls() ? "" : "http://") + cluster_->endpoint(0);
  }

  void TearDown() override {
    if (cluster_ == nullptr) return;
    EXPECT_TRUE(cluster_->Running(0)) << cluster_->LogTail(0);
  }

  static bool tls() { return GetParam(); }

  Words Etcdctl(const Words& words) const {
    return Joined(
        Joined({"etcdctl", "--endpoints=" + url_, "--dial-timeout=60s", "--command-timeout=60s"},
               bench::TlsFlagsOf(url_)),
        words);
  }

  void ExpectScriptPasses(Words command) const {
    command.push_back("--endpoint=" + url_);
    EXPECT_THAT(OutputOf(Joined(command, bench::TlsFlagsOf(url_))), HasSubstr("\nOK\n"));
  }

  // Returns a curl command that prints " STATUS VERSION" after the body.
  Words Curl(const std::string& protocol, const std::string& path, bool certificate = true) const {
    Words words = {
        "curl",   "-q",       "-sSN", "--noproxy", "*", "-w", " %{http_code} %{http_version}",
        protocol, url_ + path};
    const TlsOptions files = bench::TlsOf(url_);
    if (tls()) words = Joined(words, {"--cacert", files.ca_file});
    if (tls() && certificate)
      words = Joined(words, {"--cert", files.cert_file, "--key", files.key_file});
    return words;
  }

  void ExpectCurlIsServed(const std::string& protocol, const std::string& version) const {
    const auto post = [&](const std::string& path, const std::string& body) {
      return OutputOf(Joined(Curl(protocol, path), {"--data-binary", "@-"}), body);
    };
    const auto responds_with = [&](const std::string& status, const std::string& text) {
      return AllOf(HasSubstr(text), EndsWith(" " + status + " " + version));
    };
    ASSERT_THAT(OutputOf(Curl(protocol, "/health")), responds_with("200", R"("health":"true")"));
    EXPECT_THAT(OutputOf(Curl(protocol, "/metrics")),
                responds_with("200", "etcd_server_has_leader 1"));
    EXPECT_THAT(OutputOf(Curl(protocol, "/unknown")), responds_with("404", ""));

    Program watch(
        Joined(Curl(protocol, "/v3/watch"), {"-d", R"({"create_request":{"key":"aw=="}})"}));
    ASSERT_THAT(NextLine(watch), HasSubstr(R"("created":true)"));
    for (const std::string& value : {std::string("v"), Megabyte()}) {
      const std::string field = R"("value":")" + absl::Base64Escape(value) + '"';
      EXPECT_THAT(post("/v3/kv/put", R"({"key":"aw==",)" + field + "}"),
                  responds_with("200", "revision"));
      EXPECT_NE(post("/v3/kv/range", R"({"key":"aw=="})").find(field), std::string::npos);
      EXPECT_NE(NextLine(watch).find(field), std::string::npos);
    }

    const auto lease = responds_with("200", R"("ID":"7","TTL":"600")");
    EXPECT_THAT(post("/v3/lease/grant", R"({"ID":7,"TTL":600})"), lease);
    EXPECT_THAT(post("/v3/lease/keepalive", R"({"ID":7})"), lease);
    EXPECT_THAT(post("/v3/kv/range", R"({"key":"aw==","revision":1000})"),
                AllOf(responds_with("400", kFuture), HasSubstr(R"("code":11)")));
    if (!tls()) return;
    EXPECT_THAT(OutputOf(Curl(protocol, "/health", /*certificate=*/false), "", /*succeeds=*/false),
                Not(HasSubstr("true")));
  }

  // Enables auth, with a user "ann" who may read and write the key "k". With TLS, the client
  // certificate names a user who does not exist.
  void EnableAuth() const {
    for (const char* line :
         {"user add root:root-pw", "user add ann:ann-pw", "role add app",
          "role grant-permission app readwrite k", "user grant-role ann app", "auth enable"}) {
      OutputOf(Etcdctl(SplitCommand(line)));
    }
  }
  static const char* ErrorWithoutLogin() {
    return tls() ? kDenied : "etcdserver: user name is empty";
  }

 private:
  std::unique_ptr<bench::LocalCluster> cluster_;
  std::string url_;
};

TEST_P(OutsideClientsTest, Etcdctl) {
  Program watch(Etcdctl({"watch", "k", "--rev=1"}));
  for (const std::string& value : {std::string("v"), Megabyte()}) {
    ASSERT_EQ(OutputOf(Etcdctl({"put", "k"}), value), "OK\n");
    EXPECT_TRUE(OutputOf(Etcdctl({"get", "k"})) == "k\n" + value + "\n");
    ASSERT_EQ(NextLine(watch), "PUT");
    EXPECT_EQ(NextLine(watch), "k");
    EXPECT_TRUE(NextLine(watch) == value);
  }
  // For this call, etcdctl sends the whole URL as its :authority, which HTTP/2 does not allow.
  EXPECT_THAT(OutputOf(Etcdctl({"endpoint", "status"})), HasSubstr(", true, false, "));
  const std::string lease = SplitCommand(OutputOf(Etcdctl({"lease", "grant", "600"}))).at(1);
  Program keeper(Etcdctl({"lease", "keep-alive", lease}));
  EXPECT_EQ(NextLine(keeper), "lease " + lease + " keepalived with TTL(600)");
  EXPECT_THAT(OutputOf(Etcdctl({"get", "k", "--rev=1000"}), "", /*succeeds=*/false),
              AllOf(HasSubstr("code = OutOfRange"), HasSubstr(kFuture)));
}

TEST_P(OutsideClientsTest, NodesEtcd3) {
  const std::string etcd3 = bench::BinaryBesideOwn("../tools/node/node_modules/etcd3");
  if (!std::filesystem::exists(etcd3)) GTEST_SKIP() << "there is no etcd3: ./dev setup gets it";
  ExpectScriptPasses({"node", SourcePath("tests/compat/clients/node_client.js"), etcd3});
}

TEST_P(OutsideClientsTest, PythonsGrpcio) {
  // This must be Debian's own Python, for which python3-grpcio is installed.
  ExpectScriptPasses({kPythonPath, "-B", SourcePath("tests/compat/clients/python_client.py")});
}

TEST_P(OutsideClientsTest, CurlWithHttp1) { ExpectCurlIsServed("--http1.1", "1.1"); }

TEST_P(OutsideClientsTest, CurlWithHttp2) {
  ExpectCurlIsServed(tls() ? "--http2" : "--http2-prior-knowledge", "2");
}

TEST_P(OutsideClientsTest, EtcdctlLogsIn) {
  EnableAuth();
  Program watch(Etcdctl({"--user=ann:ann-pw", "watch", "k", "--rev=1"}));
  ASSERT_EQ(OutputOf(Etcdctl({"--user=ann:ann-pw", "put", "k", "v"})), "OK\n");
  for (const char* line : {"PUT", "k", "v"}) ASSERT_EQ(NextLine(watch), line);
  // Changing the password ends the watch's token and its stream. etcdctl then logs in again and
  // misses no event.
  OutputOf(Etcdctl({"--user=root:root-pw", "user", "passwd", "ann", "--interactive=false"}),
           "ann-pw\n");
  OutputOf(Etcdctl({"--user=ann:ann-pw", "put", "k", "w"}));
  for (const char* line : {"PUT", "k", "w"}) ASSERT_EQ(NextLine(watch), line);

  const auto refusal = [&](const Words& words) {
    return OutputOf(Etcdctl(words), "", /*succeeds=*/false);
  };
  EXPECT_THAT(refusal({"--user=ann:ann-pw", "get", "other"}), HasSubstr(kDenied));
  EXPECT_THAT(refusal({"--user=ann:wrong", "get", "k"}), HasSubstr(kWrongPassword));
  EXPECT_THAT(refusal({"get", "k"}), HasSubstr(ErrorWithoutLogin()));
}

TEST_P(OutsideClientsTest, PythonsEtcd3LogsIn) {
  if (!tls()) GTEST_SKIP() << "its grpcio sends no call credentials in plain text";
  if (std::system(fmt::format("'{}' -c 'import etcd3' 2>/dev/null", kPythonPath).c_str()) != 0) {
    GTEST_SKIP() << "Python's etcd3 is not installed";
  }
  EnableAuth();
  ExpectScriptPasses({kPythonPath, "-B", SourcePath("tests/compat/clients/python_login.py")});
}

TEST_P(OutsideClientsTest, CurlLogsIn) {
  EnableAuth();
  for (const char* protocol : {"--http1.1", tls() ? "--http2" : "--http2-prior-knowledge"}) {
    // curl leaves out a header without a value.
    const auto post = [&](const char* path, const char* body, const std::string& token = "") {
      return OutputOf(Joined(Curl(protocol, path), {"-d", body, "-H", "Authorization:" + token}));
    };
    EXPECT_THAT(post("/v3/auth/authenticate", R"({"name":"ann","password":"wrong"})"),
                HasSubstr(kWrongPassword));
    const std::string login =
        post("/v3/auth/authenticate", R"({"name":"ann","password":"ann-pw"})");
    const std::string token =
        nlohmann::json::parse(login.substr(0, login.rfind('}') + 1)).at("token");
    const char* const key = R"({"key":"aw=="})";
    EXPECT_THAT(post("/v3/kv/put", key, token), HasSubstr(" 200 "));
    EXPECT_THAT(post("/v3/kv/range", key, "Bearer " + token), HasSubstr(R"("count":"1")"));
    EXPECT_THAT(post("/v3/kv/range", R"({"key":"bA=="})", token), HasSubstr(" 403 "));
    EXPECT_THAT(post("/v3/kv/range", key, token.substr(0, token.size() - 1)), HasSubstr(" 401 "));
    EXPECT_THAT(post("/v3/kv/range", key), HasSubstr(ErrorWithoutLogin()));
    EXPECT_THAT(OutputOf(Curl(protocol, "/health")), HasSubstr(R"("health":"true")"));
  }
}

INSTANTIATE_TEST_SUITE_P(, OutsideClientsTest, testing::Bool(),
                         [](const auto& tls) { return tls.param ? "Tls" : "Plain"; });

}  // namespace
}  // namespace holdfast::compat
