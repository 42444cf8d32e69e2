// Tests TLS between two members, with one socket that connects and one that accepts (TLS T11 and
// T12).
#include <sys/socket.h>

#include <array>

#include "absl/strings/str_cat.h"
#include "tests/tls/tls_fixture.h"
#include "wire/net/socket.h"

namespace holdfast::server {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;

class PeerTlsSockets : public TlsFixture, public testing::WithParamInterface<TlsVersion> {
 protected:
  TlsOptions Presenting(const test::Credentials& own) const {
    TlsOptions options;
    options.between_members = true;
    options.cert_file = own.cert_file;
    options.key_file = own.key_file;
    options.trusted_ca_file = ca_.ca_file();
    options.max_version = GetParam();
    return options;
  }

  // Returns "in" if one byte gets through in each direction. Otherwise returns which end failed
  // first, and why.
  std::string Connect(const TlsOptions& from, const TlsOptions& to,
                      const std::string& host = "localhost") {
    from_ = TlsContext::Open(from).value();
    to_ = TlsContext::Open(to).value();
    return Reconnect(host);
  }

  std::string Reconnect(const std::string& host = "localhost") {
    std::array<int, 2> ends{};
    CHECK(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends.data()) == 0);
    initiator_ = Socket(ends[0]);
    port_ = Socket(ends[1]);
    if (!initiator_.BeginTlsTo(from_, host) || !port_.BeginTls(to_, false)) return "not begun";
    constexpr int kFlights = 3;
    for (int flight = 0; flight < kFlights; ++flight) {
      for (const auto& [name, end] :
           {std::pair("dialer: ", &initiator_), std::pair("port: ", &port_)}) {
        const absl::Status status = end->Handshake().status();
        if (!status.ok()) return absl::StrCat(name, status.message());
      }
    }
    const bool through = initiator_.Write("a") == 1 && port_.Write("b") == 1 &&
                         initiator_.Read(buffer_) == 1 && port_.Read(buffer_) == 1;
    return through ? "in" : "mute";
  }

  void ExpectRejectedBothWays(const TlsOptions& strict, const test::Credentials& presented,
                              const std::string& why) {
    EXPECT_EQ(Connect(strict, Presenting(presented)), "dialer: " + why);
    EXPECT_EQ(Connect(Presenting(presented), strict), "port: " + why);
  }

  const TlsOptions good_ = Presenting(server_);
  const test::Credentials foreign_ = test::Authority(dir_ + "/other", "other").Server();
  std::shared_ptr<TlsContext> from_, to_;
  Socket initiator_, port_;
  std::array<char, 4096> buffer_{};
};

INSTANTIATE_TEST_SUITE_P(Versions, PeerTlsSockets,
                         testing::Values(TlsVersion::kTls12, TlsVersion::kTls13));

TEST_P(PeerTlsSockets, ThePortMustBeCertifiedForTheRequestedHost) {
  const TlsOptions port =
      Presenting(ca_.Issue("b", {.hosts = {"b.example", "*.pods.example", "10.0.0.2", "fe80::2"}}));
  for (const char* host : {"b.example", "B.Example.", "x.pods.example", "10.0.0.2", "fe80::2%1"}) {
    EXPECT_EQ(Connect(good_, port, host), "in") << host;
  }
  EXPECT_EQ(initiator_.protocol(), "");
  EXPECT_EQ(Reconnect("c.example"), "dialer: hostname mismatch");
  EXPECT_EQ(Reconnect("10.0.0.3"), "dialer: IP address mismatch");
  EXPECT_EQ(Reconnect(""), "not begun");
  EXPECT_EQ(Reconnect(".example"), "not begun");
  EXPECT_EQ(Connect(good_, Presenting(ca_.Issue("c", {.hosts = {"10.0.0.3"}})), "c"),
            "dialer: hostname mismatch");
  EXPECT_EQ(Connect(port, good_), "in") << "nobody asks where a dialer comes from";
}

TEST_P(PeerTlsSockets, AWildcardCoversOneLabelAsInGo) {
  const TlsOptions port =
      Presenting(ca_.Issue("b", {.hosts = {"*.etcd", "*.my_pods.example", "*"}}));
  for (const char* host : {"b.etcd", "B.ETCD", "etcd_0.etcd", "b.my_pods.example"}) {
    EXPECT_EQ(Connect(good_, port, host), "in") << host;
  }
  for (const char* host : {"etcd", "a.b.etcd", "b.etcd.example", "betcd", "b"}) {
    EXPECT_EQ(Connect(good_, port, host), "dialer: hostname mismatch") << host;
  }
}

TEST_P(PeerTlsSockets, BothEndsMakeTheSameChecks) {
  ExpectRejectedBothWays(good_, foreign_, "unable to get local issuer certificate");
  ExpectRejectedBothWays(good_, ca_.Expired(), "certificate has expired");
  TlsOptions strict = good_;
  strict.allowed_common_names = {"other", "server"};
  strict.allowed_hostnames = {"::1"};
  const test::Credentials revoked = ca_.Server("revoked");
  strict.crl_file = ca_.Revoke({revoked});
  ExpectRejectedBothWays(strict, revoked, "certificate revoked");
  ExpectRejectedBothWays(strict, ca_.Server("server2"), "certificate rejected");
  ExpectRejectedBothWays(strict, ca_.Issue("other", {.hosts = {"localhost"}}), "hostname mismatch");
  EXPECT_EQ(Connect(strict, strict), "in");
  EXPECT_NE(RunHandshake(*to_, {.version = TLS1_2_VERSION}).outcome, "in") << "it shows none";
}

TEST_P(PeerTlsSockets, ARejectedInitiatorReadsTheAlert) {
  ASSERT_THAT(Connect(Presenting(foreign_), good_), HasSubstr("port: "));
  EXPECT_EQ(initiator_.Read(buffer_), std::nullopt);
  EXPECT_THAT(std::string(initiator_.failure()), HasSubstr("unknown ca"));
}

TEST_P(PeerTlsSockets, AnEndThatLeftIsNoFailureAndRaisesNoSignal) {
  ASSERT_EQ(Connect(good_, good_), "in");
  port_ = Socket();
  EXPECT_EQ(initiator_.Write("x"), std::nullopt);
  EXPECT_EQ(initiator_.Read(buffer_), std::nullopt);
  EXPECT_EQ(initiator_.failure(), "");
}

TEST_P(PeerTlsSockets, ReadsContinueWhileAWriteIsBlocked) {
  ASSERT_EQ(Connect(good_, good_), "in");
  std::string sent, received;
  while (sent.size() < size_t{2} << 20) absl::StrAppend(&sent, sent.size());
  size_t written = initiator_.Write(sent).value_or(sent.size());
  ASSERT_LT(written, sent.size());
  while (received.size() < sent.size()) {
    ASSERT_EQ(initiator_.Read(buffer_), 0);
    ASSERT_EQ(port_.Write("x"), 1);
    ASSERT_EQ(initiator_.Read(buffer_), 1);
    written += initiator_.Write(sent.substr(written)).value_or(0);
    const size_t count = port_.Read(buffer_).value_or(0);
    ASSERT_GT(count, 0U);
    received.append(buffer_.data(), count);
  }
  EXPECT_TRUE(received == sent);
}

TEST_P(PeerTlsSockets, ARevocationReachesBothEndsOfAnOpenConnection) {
  TlsOptions options = good_;
  options.crl_file = ca_.Revoke({});
  ASSERT_EQ(Connect(options, options), "in");
  for (const bool revoked : {false, true}) {
    ca_.Revoke({revoked ? server_ : ca_.Client()});
    ASSERT_TRUE(from_->Reload().ok() && to_->Reload().ok());
    EXPECT_EQ(initiator_.CertificateRevoked(), revoked);
    EXPECT_EQ(port_.CertificateRevoked(), revoked);
  }
}

TEST_P(PeerTlsSockets, APairOfItsOwnForConnectingIsPresentedAndRenewed) {
  TlsOptions options = Presenting(ca_.Issue("port", {.usage = "serverAuth"}));
  EXPECT_THAT(Connect(options, good_), HasSubstr("purpose"));
  EXPECT_THAT(from_->Warnings(), ElementsAre(HasSubstr("port.crt: it needs the usage clientAuth")));
  const test::Credentials own = ca_.Expired("dialer");
  options.client_cert_file = own.cert_file;
  options.client_key_file = own.key_file;
  EXPECT_EQ(Connect(options, options), "port: certificate has expired");
  ca_.Client("dialer");
  ASSERT_TRUE(from_->Reload().ok());
  EXPECT_EQ(Reconnect(), "in");
  EXPECT_EQ(port_.CertificateName(), "dialer");
  EXPECT_EQ(initiator_.CertificateName(), "port");
  EXPECT_THAT(from_->Warnings(), IsEmpty());
  EXPECT_EQ(from_->validities().size(), 3U);
}

TEST_P(PeerTlsSockets, ANewCaAppliesOnBothEndsWithoutARestart) {
  ASSERT_NE(Connect(Presenting(foreign_), Presenting(foreign_)), "in");
  test::ReplaceContent(ca_.ca_file(),
                       test::ContentOf(ca_.ca_file()) + test::ContentOf(dir_ + "/other/other.crt"));
  ASSERT_TRUE(from_->Reload().ok() && to_->Reload().ok());
  EXPECT_EQ(Reconnect(), "in");
}

TEST_P(PeerTlsSockets, WithoutACaNoPeerIsTrustedUnlessVerificationIsSkipped) {
  TlsOptions options = Presenting(foreign_);
  options.trusted_ca_file = "";
  options.skip_verify = true;
  EXPECT_EQ(Connect(options, options, "elsewhere"), "in");
  options.skip_verify = options.between_members = false;
  EXPECT_THAT(Connect(options, options), HasSubstr("dialer: "));
}

}  // namespace
}  // namespace holdfast::server
