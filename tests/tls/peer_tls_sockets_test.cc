// Tests TLS between two members, with one socket that connects and one that accepts (TLS T11 and
// T12).
#include <sys/socket.h>

#include <array>

#include "absl/strings/str_cat.h"
#include "tests/tls/tls_fixture.h"
#include "wire/socket.h"

namespace holdfast::server {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;

class Dialing : public TlsFixture, public testing::WithParamInterface<TlsVersion> {
 protected:
  TlsOptions Showing(const test::Credentials& own) const {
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
  std::string Dial(const TlsOptions& from, const TlsOptions& to,
                   const std::string& host = "localhost") {
    from_ = TlsContext::Open(from).value();
    to_ = TlsContext::Open(to).value();
    return DialAgain(host);
  }

  std::string DialAgain(const std::string& host = "localhost") {
    std::array<int, 2> ends{};
    CHECK(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends.data()) == 0);
    dialer_ = Socket(ends[0]);
    port_ = Socket(ends[1]);
    if (!dialer_.BeginTlsTo(from_, host) || !port_.BeginTls(to_, false)) return "not begun";
    constexpr int kFlights = 3;
    for (int flight = 0; flight < kFlights; ++flight) {
      for (const auto& [name, end] :
           {std::pair("dialer: ", &dialer_), std::pair("port: ", &port_)}) {
        const absl::Status status = end->Handshake().status();
        if (!status.ok()) return absl::StrCat(name, status.message());
      }
    }
    const bool through = dialer_.Write("a") == 1 && port_.Write("b") == 1 &&
                         dialer_.Read(buffer_) == 1 && port_.Read(buffer_) == 1;
    return through ? "in" : "mute";
  }

  void ExpectRefusedBothWays(const TlsOptions& strict, const test::Credentials& shown,
                             const std::string& why) {
    EXPECT_EQ(Dial(strict, Showing(shown)), "dialer: " + why);
    EXPECT_EQ(Dial(Showing(shown), strict), "port: " + why);
  }

  const TlsOptions good_ = Showing(server_);
  const test::Credentials foreign_ = test::Authority(dir_ + "/other", "other").Server();
  std::shared_ptr<TlsContext> from_, to_;
  Socket dialer_, port_;
  std::array<char, 4096> buffer_{};
};

INSTANTIATE_TEST_SUITE_P(Versions, Dialing,
                         testing::Values(TlsVersion::kTls12, TlsVersion::kTls13));

TEST_P(Dialing, ThePortMustBeTheHostThatWasDialed) {
  const TlsOptions port =
      Showing(ca_.Issue("b", {.hosts = {"b.example", "*.pods.example", "10.0.0.2", "fe80::2"}}));
  for (const char* host : {"b.example", "B.Example.", "x.pods.example", "10.0.0.2", "fe80::2%1"}) {
    EXPECT_EQ(Dial(good_, port, host), "in") << host;
  }
  EXPECT_EQ(dialer_.protocol(), "");
  EXPECT_EQ(DialAgain("c.example"), "dialer: hostname mismatch");
  EXPECT_EQ(DialAgain("10.0.0.3"), "dialer: IP address mismatch");
  EXPECT_EQ(DialAgain(""), "not begun");
  EXPECT_EQ(DialAgain(".example"), "not begun");
  EXPECT_EQ(Dial(good_, Showing(ca_.Issue("c", {.hosts = {"10.0.0.3"}})), "c"),
            "dialer: hostname mismatch");
  EXPECT_EQ(Dial(port, good_), "in") << "nobody asks where a dialer comes from";
}

TEST_P(Dialing, AWildcardCoversOneLabelAsInGo) {
  const TlsOptions port = Showing(ca_.Issue("b", {.hosts = {"*.etcd", "*.my_pods.example", "*"}}));
  for (const char* host : {"b.etcd", "B.ETCD", "etcd_0.etcd", "b.my_pods.example"}) {
    EXPECT_EQ(Dial(good_, port, host), "in") << host;
  }
  for (const char* host : {"etcd", "a.b.etcd", "b.etcd.example", "betcd", "b"}) {
    EXPECT_EQ(Dial(good_, port, host), "dialer: hostname mismatch") << host;
  }
}

TEST_P(Dialing, BothEndsMakeTheSameChecks) {
  ExpectRefusedBothWays(good_, foreign_, "unable to get local issuer certificate");
  ExpectRefusedBothWays(good_, ca_.Ended(), "certificate has expired");
  TlsOptions strict = good_;
  strict.allowed_common_names = {"other", "server"};
  strict.allowed_hostnames = {"::1"};
  const test::Credentials revoked = ca_.Server("revoked");
  strict.crl_file = ca_.Revoke({revoked});
  ExpectRefusedBothWays(strict, revoked, "certificate revoked");
  ExpectRefusedBothWays(strict, ca_.Server("server2"), "certificate rejected");
  ExpectRefusedBothWays(strict, ca_.Issue("other", {.hosts = {"localhost"}}), "hostname mismatch");
  EXPECT_EQ(Dial(strict, strict), "in");
  EXPECT_NE(Shake(*to_, {.version = TLS1_2_VERSION}).outcome, "in") << "it shows none";
}

TEST_P(Dialing, ARefusedDialerReadsWhy) {
  ASSERT_THAT(Dial(Showing(foreign_), good_), HasSubstr("port: "));
  EXPECT_EQ(dialer_.Read(buffer_), std::nullopt);
  EXPECT_THAT(std::string(dialer_.failure()), HasSubstr("unknown ca"));
}

TEST_P(Dialing, AnEndThatLeftIsNoFailureAndRaisesNoSignal) {
  ASSERT_EQ(Dial(good_, good_), "in");
  port_ = Socket();
  EXPECT_EQ(dialer_.Write("x"), std::nullopt);
  EXPECT_EQ(dialer_.Read(buffer_), std::nullopt);
  EXPECT_EQ(dialer_.failure(), "");
}

TEST_P(Dialing, ReadsGoOnWhileAWriteWaits) {
  ASSERT_EQ(Dial(good_, good_), "in");
  std::string sent, received;
  while (sent.size() < size_t{2} << 20) absl::StrAppend(&sent, sent.size());
  size_t written = dialer_.Write(sent).value_or(sent.size());
  ASSERT_LT(written, sent.size());
  while (received.size() < sent.size()) {
    ASSERT_EQ(dialer_.Read(buffer_), 0);
    ASSERT_EQ(port_.Write("x"), 1);
    ASSERT_EQ(dialer_.Read(buffer_), 1);
    written += dialer_.Write(sent.substr(written)).value_or(0);
    const size_t count = port_.Read(buffer_).value_or(0);
    ASSERT_GT(count, 0U);
    received.append(buffer_.data(), count);
  }
  EXPECT_TRUE(received == sent);
}

TEST_P(Dialing, ARevocationReachesBothEndsOfAConnectionThatStands) {
  TlsOptions options = good_;
  options.crl_file = ca_.Revoke({});
  ASSERT_EQ(Dial(options, options), "in");
  for (const bool revoked : {false, true}) {
    ca_.Revoke({revoked ? server_ : ca_.Client()});
    ASSERT_TRUE(from_->Reload().ok() && to_->Reload().ok());
    EXPECT_EQ(dialer_.Revoked(), revoked);
    EXPECT_EQ(port_.Revoked(), revoked);
  }
}

TEST_P(Dialing, APairOfItsOwnForDialingIsShownAndRenewed) {
  TlsOptions options = Showing(ca_.Issue("port", {.usage = "serverAuth"}));
  EXPECT_THAT(Dial(options, good_), HasSubstr("purpose"));
  EXPECT_THAT(from_->Warnings(), ElementsAre(HasSubstr("port.crt: it needs the usage clientAuth")));
  const test::Credentials own = ca_.Ended("dialer");
  options.dialing_cert_file = own.cert_file;
  options.dialing_key_file = own.key_file;
  EXPECT_EQ(Dial(options, options), "port: certificate has expired");
  ca_.Client("dialer");
  ASSERT_TRUE(from_->Reload().ok());
  EXPECT_EQ(DialAgain(), "in");
  EXPECT_EQ(port_.CertificateName(), "dialer");
  EXPECT_EQ(dialer_.CertificateName(), "port");
  EXPECT_THAT(from_->Warnings(), IsEmpty());
  EXPECT_EQ(from_->validities().size(), 3U);
}

TEST_P(Dialing, ANewCaCountsOnBothEndsWithoutARestart) {
  ASSERT_NE(Dial(Showing(foreign_), Showing(foreign_)), "in");
  test::ReplaceContent(ca_.ca_file(),
                       test::ContentOf(ca_.ca_file()) + test::ContentOf(dir_ + "/other/other.crt"));
  ASSERT_TRUE(from_->Reload().ok() && to_->Reload().ok());
  EXPECT_EQ(DialAgain(), "in");
}

TEST_P(Dialing, WithoutACaNobodyIsTrustedUnlessAnybodyIs) {
  TlsOptions options = Showing(foreign_);
  options.trusted_ca_file = "";
  options.trusts_anybody = true;
  EXPECT_EQ(Dial(options, options, "elsewhere"), "in");
  options.trusts_anybody = options.between_members = false;
  EXPECT_THAT(Dial(options, options), HasSubstr("dialer: "));
}

}  // namespace
}  // namespace holdfast::server
