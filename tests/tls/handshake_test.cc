// Tests which clients a TLS handshake admits, which alerts the others get, and which certificate
// and key files are accepted (TLS T2 to T6).
#include <openssl/pem.h>
#include <openssl/pkcs12.h>
#include <sys/stat.h>

#include <atomic>
#include <thread>

#include "absl/strings/escaping.h"
#include "absl/strings/str_replace.h"
#include "base/pem.h"
#include "tests/tls/tls_fixture.h"
#include "wire/tls/tls_file.h"

namespace holdfast::server {
namespace {

using test::ContentOf;
using test::ReplaceContent;
using testing::AllOf;
using testing::ElementsAre;
using testing::HasSubstr;

std::string DerOf(const std::string& pem) {
  const size_t begin = pem.find('\n');
  std::string der;
  CHECK(absl::Base64Unescape(pem.substr(begin, pem.find("-----END") - begin), &der));
  return der;
}

class Handshakes : public TlsFixture {
 protected:
  Handshakes() {
    options_.cert_file = server_.cert_file;
    options_.key_file = server_.key_file;
  }
  void Open() {
    auto context = TlsContext::Open(options_);
    CHECK_MSG(context.ok(), context.status().ToString());
    context_ = *context;
  }
  std::string OpenError() const { return TlsContext::Open(options_).status().ToString(); }
  std::string Outcome(const TlsTestClient& caller = {}) const {
    return RunHandshake(*context_, caller).outcome;
  }
  std::string Suite(int version) const {
    return SSL_get_cipher_name(RunHandshake(*context_, {.version = version}).client.get());
  }
  std::string File(const std::string& content, const std::string& name = "file") const {
    ReplaceContent(dir_ + "/" + name, content);
    return dir_ + "/" + name;
  }

  TlsOptions options_;
  std::shared_ptr<TlsContext> context_;
};

class ClientCertificates : public Handshakes, public testing::WithParamInterface<int> {
 protected:
  ClientCertificates() { options_.trusted_ca_file = ca_.ca_file(); }
  std::string OutcomeFor(const test::Credentials& credentials) const {
    return Outcome({credentials, GetParam()});
  }

  const test::Credentials alice_ = ca_.Client("alice");
  const test::Credentials bob_ = ca_.Client("bob");
};
INSTANTIATE_TEST_SUITE_P(Versions, ClientCertificates,
                         testing::Values(TLS1_2_VERSION, TLS1_3_VERSION));

TEST_P(ClientCertificates, ATrustedCaAdmitsItsClientsAndOthersGetAnAlert) {
  Open();
  EXPECT_EQ(OutcomeFor(alice_), "in");
  EXPECT_THAT(OutcomeFor({}), HasSubstr(GetParam() == TLS1_3_VERSION ? "alert certificate required"
                                                                     : "alert handshake failure"));
  EXPECT_THAT(OutcomeFor(ca_.Expired()), HasSubstr("alert certificate expired"));
  EXPECT_THAT(OutcomeFor(ca_.Issue("early", {.not_before = absl::Hours(1)})),
              HasSubstr("alert bad cert"));
  EXPECT_THAT(OutcomeFor(ca_.Issue("web", {.usage = "serverAuth"})),
              HasSubstr("alert unsupported cert"));
  EXPECT_THAT(OutcomeFor(test::Authority(dir_ + "/namesake").Client()),
              HasSubstr("alert unknown ca"));
}

TEST_P(ClientCertificates, AnIntermediateIsTrustedAloneOrRevokedWithAllBelow) {
  const test::Authority team(ca_, "team");
  const test::Credentials carol = team.Client("carol");
  options_.crl_file = ca_.Revoke({});
  Open();
  EXPECT_EQ(OutcomeFor(carol), "in");
  ca_.Revoke({team.credentials()});
  ASSERT_TRUE(context_->Reload().ok());
  EXPECT_THAT(OutcomeFor(carol), HasSubstr("alert certificate revoked"));
  options_.crl_file.clear();
  options_.trusted_ca_file = team.ca_file();
  Open();
  EXPECT_EQ(OutcomeFor(carol), "in");
  EXPECT_THAT(OutcomeFor(alice_), HasSubstr("alert unknown ca"));
}

TEST_P(ClientCertificates, RevocationListsApplyByIssuerInAnyFormatEvenIfOverdue) {
  const std::string foreign = ContentOf(test::Authority(dir_, "other").Revoke({alice_}));
  const std::string ours = ContentOf(ca_.Revoke({bob_}, "overdue", -absl::Hours(1)));
  const std::string marked = "\xEF\xBB\xBF" + ours;
  for (const std::string& lists :
       {foreign + ours, foreign + marked, DerOf(foreign) + DerOf(ours)}) {
    options_.crl_file = File(lists);
    Open();
    EXPECT_EQ(OutcomeFor(alice_), "in");
    EXPECT_THAT(OutcomeFor(bob_), HasSubstr("alert certificate revoked"));
    EXPECT_THAT(context_->Warnings(), ElementsAre(HasSubstr("a list issued by /CN=other")));
  }
  for (const std::string& lists : {foreign + ours.substr(0, 100), foreign + DerOf(ours)}) {
    File(lists);
    EXPECT_THAT(OpenError(), HasSubstr("--client-crl-file="));
  }
}

TEST_P(ClientCertificates, ARevocationReachesOpenSessionsWhateverElseIsBroken) {
  options_.crl_file = ca_.Revoke({});
  Open();
  const Handshake alice = RunHandshake(*context_, {alice_, GetParam()});
  const Handshake bob = RunHandshake(*context_, {bob_, GetParam()});
  const uint64_t version = context_->revocations_version();
  ASSERT_TRUE(context_->Reload().ok());
  EXPECT_EQ(context_->revocations_version(), version);
  EXPECT_FALSE(context_->IsRevoked(bob.server.get()));

  ReplaceContent(server_.key_file, "");
  ca_.Revoke({bob_});
  EXPECT_THAT(context_->Reload().ToString(), HasSubstr("--key-file="));
  EXPECT_NE(context_->revocations_version(), version);
  EXPECT_TRUE(context_->IsRevoked(bob.server.get()));
  EXPECT_FALSE(context_->IsRevoked(alice.server.get()));

  std::filesystem::remove(options_.crl_file);
  EXPECT_THAT(context_->Reload().ToString(), HasSubstr("--client-crl-file="));
  EXPECT_THAT(OutcomeFor(bob_), HasSubstr("revoked"));
  EXPECT_EQ(OutcomeFor(alice_), "in");
}

TEST_P(ClientCertificates, OneAllowedHostMustMatch) {
  options_.allowed_hostnames = {"alice", "a.edge.example", "10.0.0.7"};
  Open();
  EXPECT_EQ(OutcomeFor(alice_), "in");
  EXPECT_EQ(OutcomeFor(ca_.Issue("edge", {.hosts = {"*.edge.example"}})), "in");
  EXPECT_EQ(OutcomeFor(ca_.Issue("seven", {.hosts = {"10.0.0.7"}})), "in");
  EXPECT_THAT(OutcomeFor(bob_), HasSubstr("alert bad certificate"));
  EXPECT_THAT(OutcomeFor(ca_.Issue("alice", {.hosts = {}})), HasSubstr("alert bad certificate"));
}

TEST_P(ClientCertificates, TheCaIsReplacedAndNeverByNothing) {
  options_.trusted_ca_file = File(ContentOf(ca_.ca_file()));
  Open();
  File("");
  EXPECT_FALSE(context_->Reload().ok());
  EXPECT_EQ(OutcomeFor(alice_), "in");
  EXPECT_THAT(OutcomeFor({}), HasSubstr("alert"));
  const test::Authority next(dir_, "next");
  File(ContentOf(next.ca_file()));
  ASSERT_TRUE(context_->Reload().ok());
  EXPECT_EQ(OutcomeFor(next.Client()), "in");
  EXPECT_THAT(OutcomeFor(alice_), HasSubstr("alert unknown ca"));
}

TEST_P(ClientCertificates, NoSessionCanBeResumed) {
  Open();
  const Handshake handshake = RunHandshake(*context_, {alice_, GetParam()});
  ASSERT_EQ(handshake.outcome, "in");
  EXPECT_EQ(SSL_SESSION_is_resumable(SSL_get_session(handshake.client.get())), 0);
}

TEST_P(ClientCertificates, AnOversizedChainIsRejected) {
  Open();
  const std::vector<std::string> hosts(TlsContext::kClientChainBytesMax / 50, std::string(50, 'a'));
  const Handshake handshake =
      RunHandshake(*context_, {ca_.Issue("large", {.hosts = hosts}), GetParam()});
  EXPECT_EQ(SSL_is_init_finished(handshake.server.get()), 0);
}

TEST_F(Handshakes, RenegotiationIsRejected) {
  Open();
  const Handshake handshake = RunHandshake(*context_, {.version = TLS1_2_VERSION});
  ASSERT_EQ(SSL_renegotiate(handshake.client.get()), 1);
  char byte = 0;
  SSL_do_handshake(handshake.client.get());
  SSL_read(handshake.server.get(), &byte, 1);
  SSL_do_handshake(handshake.client.get());
  EXPECT_EQ(openssl::TakeError(), "no renegotiation");
}

TEST_F(Handshakes, AlpnPrefersHttp2WhereItIsOffered) {
  Open();
  const auto chosen = [this](const std::string& alpn, bool http2) {
    const Handshake handshake = RunHandshake(*context_, {.alpn = alpn, .http2_offered = http2});
    const unsigned char* name = nullptr;
    unsigned size = 0;
    SSL_get0_alpn_selected(handshake.server.get(), &name, &size);
    return handshake.outcome + " " + std::string(name, name + size);
  };
  EXPECT_EQ(chosen("\10http/1.1\2h2", true), "in h2");
  EXPECT_EQ(chosen("\2h2\10http/1.1", false), "in http/1.1");
  EXPECT_EQ(chosen("\10http/1.1", true), "in http/1.1");
  EXPECT_EQ(chosen("", true), "in ");
  EXPECT_THAT(chosen("\2h2", false), HasSubstr("alert no application protocol"));
}

TEST_F(Handshakes, Versions) {
  const auto refused = HasSubstr("alert protocol version");
  Open();
  EXPECT_THAT(Outcome({.version = TLS1_1_VERSION}), refused);
  options_.min_version = TlsVersion::kTls13;
  Open();
  EXPECT_THAT(Outcome({.version = TLS1_2_VERSION}), refused);
  EXPECT_EQ(Outcome(), "in");
  options_.max_version = TlsVersion::kTls12;
  EXPECT_THAT(OpenError(), HasSubstr("is above --tls-max-version"));
  options_.min_version = TlsVersion::kTls12;
  Open();
  EXPECT_THAT(Outcome(), refused);
  EXPECT_EQ(Outcome({.version = TLS1_2_VERSION}), "in");
}

TEST_F(Handshakes, CipherSuites) {
  Open();
  EXPECT_EQ(Suite(TLS1_2_VERSION), "ECDHE-ECDSA-AES128-GCM-SHA256");
  EXPECT_THAT(Outcome({.version = TLS1_2_VERSION, .suites = "ECDHE-ECDSA-AES128-SHA"}),
              HasSubstr("alert handshake failure"));
  options_.cipher_suites = {"TLS_AES_256_GCM_SHA384", "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305"};
  Open();
  EXPECT_EQ(Suite(TLS1_2_VERSION), "ECDHE-ECDSA-CHACHA20-POLY1305");
  EXPECT_EQ(Suite(TLS1_3_VERSION), "TLS_AES_128_GCM_SHA256");
  options_.cipher_suites.pop_back();
  Open();
  EXPECT_THAT(Outcome({.version = TLS1_2_VERSION}), HasSubstr("alert protocol version"));
  options_.cipher_suites = {"TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"};
  Open();
  EXPECT_THAT(context_->Warnings(), ElementsAre(HasSubstr("fits the EC key")));
  ca_.Issue("server", {.rsa_bits = 2048});
  Open();
  EXPECT_EQ(Suite(TLS1_2_VERSION), "ECDHE-RSA-AES256-GCM-SHA384");
  for (const char* bad : {"", "ALL", "TLS_RSA_WITH_NULL_SHA", "TLS_RSA_WITH_AES_1",
                          "TLS_ECDH_anon_WITH_AES_128_CBC_SHA"}) {
    options_.cipher_suites = {bad};
    EXPECT_THAT(OpenError(), HasSubstr("unknown or unsafe")) << bad;
  }
}

TEST_F(Handshakes, ACheckThatCannotBeMadeOpensNoPort) {
  options_.allowed_hostnames = {"alice"};
  EXPECT_THAT(OpenError(), HasSubstr("--client-cert-allowed-hostname needs --trusted-ca-file"));
  options_.crl_file = ca_.Revoke({});
  EXPECT_THAT(OpenError(), HasSubstr("--client-crl-file needs --trusted-ca-file"));
  options_.client_cert_auth = true;
  EXPECT_THAT(OpenError(), HasSubstr("--client-cert-auth needs --trusted-ca-file"));
  options_.trusted_ca_file = File("\n");
  EXPECT_THAT(OpenError(), HasSubstr("is empty"));
  options_.key_file.clear();
  EXPECT_THAT(OpenError(), HasSubstr("needs both --cert-file and --key-file"));
}

TEST_F(Handshakes, HalfARotationLeavesTheOldPair) {
  Open();
  const test::Credentials next = ca_.Issue("next", {.hosts = {"next"}});
  ReplaceContent(server_.cert_file, ContentOf(next.cert_file));
  EXPECT_THAT(context_->Reload().ToString(), HasSubstr("is not the key of"));
  EXPECT_EQ(Outcome(), "in");
  ReplaceContent(server_.key_file, ContentOf(next.key_file));
  ASSERT_TRUE(context_->Reload().ok());
  EXPECT_EQ(Outcome({.host = "next"}), "in");
}

TEST_F(Handshakes, ACertificateOutsideItsDatesNeverReplacesAValidOne) {
  Open();
  ca_.Expired("server");
  EXPECT_THAT(context_->Reload().ToString(), HasSubstr("server.crt is valid only from"));
  EXPECT_EQ(Outcome(), "in");
  ca_.Issue("server", {.not_before = absl::Hours(1)});
  EXPECT_FALSE(context_->Reload().ok());
  EXPECT_EQ(Outcome(), "in");
  EXPECT_TRUE(context_->Reload(absl::Now() + absl::Hours(2)).ok());
  EXPECT_NE(Outcome(), "in");
  ca_.Expired("server");
  EXPECT_TRUE(context_->Reload().ok());
}

TEST_P(ClientCertificates, AnExpiredCaDoesNotReplaceAValidOne) {
  options_.trusted_ca_file = File(ContentOf(ca_.ca_file()));
  Open();
  File(ContentOf(ca_.Issue("old", {.usage = "", .not_after = -absl::Hours(1)}).cert_file));
  EXPECT_THAT(context_->Reload().ToString(), HasSubstr("is valid only from"));
  EXPECT_EQ(OutcomeFor(alice_), "in");
}

TEST_F(Handshakes, SucceedWhileFilesAreReloaded) {
  options_.trusted_ca_file = ca_.ca_file();
  options_.crl_file = ca_.Revoke({});
  Open();
  const test::Credentials client = ca_.Client();
  std::atomic<bool> done = false;
  std::thread rotating([&] {
    while (!done) {
      ca_.Revoke({ca_.Server()});
      EXPECT_TRUE(context_->Reload().ok());
    }
  });
  for (int i = 0; i < 20; ++i) EXPECT_EQ(Outcome({client}), "in");
  done = true;
  rotating.join();
}

TEST_F(Handshakes, FilesAreAcceptedInAllCommonFormats) {
  options_.cert_file = File(DerOf(ContentOf(server_.cert_file)), "cert.der");
  options_.key_file = File(DerOf(ContentOf(server_.key_file)), "key.der");
  Open();
  EXPECT_EQ(Outcome(), "in");
  const test::Credentials below = test::Authority(ca_, "team").Server();
  const std::string both = ContentOf(below.key_file) + ContentOf(below.cert_file);
  for (const std::string& text :
       {"\xEF\xBB\xBF" + both, "Bag Attributes\n" + both, ContentOf(ca_.ca_file()) + both,
        absl::StrReplaceAll(both, {{"\n", "\r\n"}}), absl::StrReplaceAll(both, {{"\n", " \n\t"}}),
        absl::StrReplaceAll(both, {{"\n", ""}})}) {
    options_.cert_file = options_.key_file = File(text);
    Open();
    EXPECT_EQ(Outcome(), "in") << text;
  }
}

TEST_F(Handshakes, AnUnusableFileIsReportedWithItsCause) {
  const std::string pem = ContentOf(server_.key_file);
  const auto key = TlsFile("key-file", server_.key_file).Key();
  const auto written = [this](auto write) {
    const std::string path = File("");
    write(openssl::Owned<BIO>(BIO_new_file(path.c_str(), "w")).get());
    return ContentOf(path);
  };
  const auto encrypted = [&](auto write) {
    char password[] = "secret";
    return written([&](BIO* out) {
      write(out, key->get(), EVP_aes_128_cbc(), nullptr, 0, nullptr, password);
    });
  };
  const std::string archive = written([&](BIO* out) {
    PKCS12* made = PKCS12_create("", "", key->get(), nullptr, nullptr, 0, 0, 0, 0, 0);
    i2d_PKCS12_bio(out, made);
    PKCS12_free(made);
  });
  std::string wide = "\xFF\xFE";
  for (const char c : pem) wide += {c, '\0'};
  const std::pair<std::string, const char*> cases[] = {
      {"", "is empty"},
      {"hello", "holds no private key"},
      {wide, "UTF-16"},
      {archive, "PKCS #12"},
      {absl::Base64Escape(pem), "base64 -d"},
      {pem.substr(0, 100), "lacks a BEGIN or an END"},
      {pem.substr(0, 60) + pem.substr(100), "damaged"},
      {ContentOf(server_.cert_file), "swapped"},
      {ContentOf(ca_.Client().key_file), "is not the key of"},
      {encrypted(PEM_write_bio_PrivateKey), "encrypted key"},
      {encrypted(PEM_write_bio_PrivateKey_traditional), "encrypted key"},
      {encrypted(i2d_PKCS8PrivateKey_bio), "encrypted key"}};
  for (const auto& [content, cause] : cases) {
    options_.key_file = File(content);
    EXPECT_THAT(OpenError(), AllOf(HasSubstr("--key-file=" + options_.key_file), HasSubstr(cause)));
    EXPECT_EQ(ERR_peek_error(), 0U);
  }
  std::filesystem::resize_file(options_.key_file, base::kPemFileBytesMax + 1);
  EXPECT_THAT(OpenError(), HasSubstr("is larger than"));
  options_.key_file = dir_ + "/pipe";
  EXPECT_THAT(OpenError(), HasSubstr("No such file"));
  ASSERT_EQ(mkfifo(options_.key_file.c_str(), 0600), 0);
  EXPECT_THAT(OpenError(), HasSubstr("a pipe"));
  options_.key_file = pem;
  EXPECT_THAT(OpenError(), HasSubstr("--key-file=(PEM content instead of a file name)"));
}

TEST_F(Handshakes, ACertificateWithTrustSettingsIsReportedWithItsCure) {
  const auto chain = TlsFile("cert-file", server_.cert_file).Certificates();
  ASSERT_TRUE(chain.ok()) << chain.status();
  ASSERT_EQ(X509_add1_trust_object(chain->front().get(), OBJ_nid2obj(NID_server_auth)), 1);
  options_.cert_file = File("");
  PEM_write_bio_X509_AUX(openssl::Owned<BIO>(BIO_new_file(options_.cert_file.c_str(), "w")).get(),
                         chain->front().get());
  EXPECT_THAT(OpenError(), AllOf(HasSubstr("TRUSTED CERTIFICATE"), HasSubstr("openssl x509")));
}

TEST_F(Handshakes, LikelyMistakesAreWarnedOf) {
  Open();
  EXPECT_THAT(context_->Warnings(), ElementsAre());
  ca_.Client("server");
  ASSERT_EQ(chmod(server_.key_file.c_str(), 0644), 0);
  Open();
  EXPECT_THAT(context_->Warnings(), ElementsAre(HasSubstr("chmod o-r"), HasSubstr("serverAuth")));
}

}  // namespace
}  // namespace holdfast::server
