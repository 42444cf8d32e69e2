// Tests the library, holdfastctl and the Python binding (and with it the C interface) against real
// members that require a client certificate.
#include <gmock/gmock.h>

#include "holdfast/client.h"
#include "tests/client/ctl_shell.h"
#include "tests/client/tls_fixture.h"
#include "tests/test_cluster.h"

namespace holdfast::test {
namespace {

using ::testing::HasSubstr;

constexpr absl::Duration kPatience = absl::Seconds(60);

// A cluster whose members keep and advertise their plain-text address, and serve TLS on a second
// address.
class PlainAndTlsCluster {
 public:
  explicit PlainAndTlsCluster(const Authority& ca, int members = 1)
      : cluster_(StartTestCluster({.binary = bench::BinaryBesideOwn("holdfastd"),
                                   .members = members,
                                   .root = {},
                                   .extra_args = {}})
                     .value()) {
    const Credentials server = ca.Issue("server", {.hosts = {"127.0.0.2"}});
    for (int i = 0; i < members; ++i) {
      EXPECT_EQ(cluster_->Kill(i), absl::OkStatus());
      EXPECT_EQ(
          cluster_->Restart(i, {fmt::format("--listen-client-urls={},{}", https(i), http(i)),
                                "--cert-file=" + server.cert_file, "--key-file=" + server.key_file,
                                "--trusted-ca-file=" + ca.ca_file(), "--client-cert-auth=true"}),
          absl::OkStatus());
    }
    EXPECT_EQ(cluster_->WaitForLeader(kPatience), absl::OkStatus());
  }
  std::string http(int i = 0) const { return "http://" + cluster_->endpoint(i); }
  std::string https(int i = 0) const {
    return fmt::format("https://127.0.0.2:{}", cluster_->client_port(i));
  }
  int Leader() { return cluster_->Leader().value(); }

 private:
  const std::unique_ptr<bench::LocalCluster> cluster_;
};

class TlsMemberTest : public WithTlsFiles {
 protected:
  absl::StatusOr<std::unique_ptr<Client>> OpenService(const std::string& endpoint,
                                                      const TlsOptions& tls,
                                                      absl::Duration wait = kPatience) {
    return Client::Open({.endpoints = {endpoint},
                         .prefixes = {{"/c/", Policy::FailStatic().StartupWait(wait)}},
                         .disk_dir = dir_ + "/cache",
                         .tls = tls});
  }
  CtlShell::Result Shell(const std::string& line) {
    return shell_.Run(
        fmt::format("export HOLDFAST_CACERT='{}' HOLDFAST_CERT='{}' HOLDFAST_KEY='{}'; {}",
                    tls_.ca_file, tls_.cert_file, tls_.key_file, line));
  }
  void Expect(const std::string& line, int exit_code, const std::string& text = "") {
    const CtlShell::Result end = Shell(line);
    EXPECT_EQ(end.exit_code, exit_code) << line << "\n" << end.err;
    EXPECT_THAT(end.out + end.err, HasSubstr(text)) << line;
  }

  PlainAndTlsCluster store_{ca_};
  const CtlShell shell_{store_.https()};
};

TEST_F(TlsMemberTest, TheDiskCacheSurvivesTheMoveToTlsAndBadFiles) {
  Expect("ctl put /c/k plain", 0);
  ASSERT_EQ(OpenService(store_.http(), {}).status(), absl::OkStatus());
  std::string before = "plain";
  for (const std::string cause : {"renew it", "no such file"}) {
    const auto written =
        Client::Open({.endpoints = {store_.https()}, .tls = tls_}).value()->Put("/c/k", cause);
    ASSERT_EQ(written.status(), absl::OkStatus());
    ca_.Expired("client");
    if (cause == "no such file") std::filesystem::remove(tls_.key_file);

    const auto service = OpenService(store_.https(), tls_).value();
    const Mirror& mirror = *service->mirror("/c/");
    EXPECT_EQ(mirror.Get("/c/k").value().value.value_or(Entry()).value, before);
    const absl::Status refused = service->Put("k", "v").status();
    EXPECT_THAT(refused.ToString(), HasSubstr(cause));
    EXPECT_FALSE(MaybeCommitted(refused));

    ca_.Client("client");
    ASSERT_EQ(mirror.WaitFor(written->token, kPatience), absl::OkStatus());
    EXPECT_EQ(mirror.Get("/c/k").value().value.value_or(Entry()).value, cause);
    before = cause;
  }
}

TEST_F(TlsMemberTest, AServiceWithoutADiskCacheGetsTheCause) {
  ca_.Expired("client");
  EXPECT_THAT(OpenService(store_.https(), tls_, absl::Seconds(3)).status().ToString(),
              HasSubstr("renew it"));
}

TEST_F(TlsMemberTest, EveryCommandConnectsOrSaysWhyNot) {
  const std::vector<std::string> commands = {
      "put k v",      "get k",
      "txn < script", "del k",
      "status",       "clients",
      "member list",  "snapshot save file",
      "backup dir",   "member add d --learner --peer-urls " + store_.http()};
  shell_.Write("script", "\nput a b\n");
  for (const std::string& command : commands) Expect("ctl " + command, 0);
  // The watch exits at the first event that it cannot print.
  Expect("ctl watch k --rev 1 > full", 5, "standard output");
  Expect(
      "export GRPC_DEFAULT_SSL_ROOTS_FILE_PATH=$HOLDFAST_CACERT; unset HOLDFAST_CACERT; ctl get a",
      0, "b");  // The CA is trusted as one of the system's CAs.
  Expect("unset HOLDFAST_CACERT; ctl --insecure-skip-tls-verify get a", 0, "b");

  ca_.Expired("client");
  for (const std::string& command : commands) Expect("ctl --timeout 2s " + command, 3, "renew it");
  Expect("ctl --timeout 1s watch k", 3, "renew it");
  Expect("ctl move-leader 1", 3, "renew it");

  Expect("ctl --key none status", 2, "no such file");
  Expect("ctl --cacert '' status", 2, "it is empty");
  Expect("ctl watch k --endpoints " + store_.http(), 2, "write https://");
  Expect("ctl --key none snapshot status file && ctl --key none backup list dir", 0);
}

TEST_F(TlsMemberTest, ALongRunningCommandPicksUpNewFiles) {
  Expect("ctl put k v", 0);
  const Credentials next = ca_.Client("next");
  ca_.Expired("client");
  // The files are replaced once holdfastctl has reported that it was rejected.
  Expect(fmt::format("ctl watch k --rev 1 2>&1 > full | {{ read -r refused; mv '{}' '{}'; mv '{}' "
                     "'{}'; cat; }}",
                     next.cert_file, tls_.cert_file, next.key_file, tls_.key_file),
         0, "standard output");
}

TEST_F(TlsMemberTest, TheSourceOfAMigrationHasFilesOfItsOwn) {
  const Authority other(dir_ + "/other");
  const PlainAndTlsCluster source(other);
  const Credentials there = other.Client();
  ASSERT_EQ(shell_.Run("ctl put k moved --endpoints " + source.http()).exit_code, 0);
  const std::string migrate = "ctl migrate --until-caught-up --verify --from " + source.https();
  Expect(migrate, 3, "a CA of this system");
  Expect(fmt::format("{} --from-cacert '{}' --from-cert '{}' --from-key '{}'", migrate,
                     other.ca_file(), there.cert_file, there.key_file),
         0);
  Expect("ctl get k", 0, "moved");
}

TEST_F(TlsMemberTest, MoveLeaderFollowsNoPlainAddress) {
  PlainAndTlsCluster three(ca_, 3);
  const int leader = three.Leader();
  const std::string follower = three.https((leader + 1) % 3);
  const std::string move = fmt::format(
      R"(ctl move-leader $(ctl status -w json --endpoints {} | sed 's/.*"member_id_hex":"//; s/".*//') --endpoints )",
      follower);
  EXPECT_THAT(Shell(move + follower).err, HasSubstr("no https:// client address"));
  Expect(move + three.https(leader), 0, "transferred");
}

TEST_F(TlsMemberTest, PythonConnectsOnBothSidesOfAFork) {
  shell_.Write("service.py", R"(
import os, pathlib, sys
import holdfast

def use(value, **more):
    tls = {field + "_file": pathlib.Path(os.environ["HOLDFAST_" + variable])
           for field, variable in (("ca", "CACERT"), ("cert", "CERT"), ("key", "KEY"))}
    with holdfast.Client(endpoints=[os.environ["HOLDFAST_ENDPOINTS"]], tls=tls | more,
                         prefixes=[{"prefix": "/c/", "memory_only": True}]) as client:
        client.put("/c/k", value)
        print(client.get("/c/k").value.decode(), flush=True)

use("parent")
use("unverified", insecure_skip_verify=True)
if os.fork() == 0:
    use("child")
else:
    sys.exit(os.wait()[1] != 0)
)");
  Expect(HOLDFAST_RUN_PYTHON " service.py", 0, "parent\nunverified\nchild\n");
}

}  // namespace
}  // namespace holdfast::test
