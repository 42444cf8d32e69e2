// Tests the library's TLS: how it reads its files, and its calls to a server in this process.
#include <sys/stat.h>

#include <gmock/gmock.h>
#include <grpcpp/security/server_credentials.h>
#include <openssl/err.h>

#include "absl/strings/escaping.h"
#include "absl/strings/str_replace.h"
#include "base/clock.h"
#include "base/pem.h"
#include "client/call/server_check.h"
#include "client/config/config_json.h"
#include "client/config/endpoint.h"
#include "client/config/tls_files.h"
#include "holdfast/client.h"
#include "tests/client/fake_server.h"
#include "tests/client/silent_server.h"
#include "tests/client/tls_fixture.h"

namespace holdfast::test {
namespace {

using internal::TlsFiles;
using ::testing::AllOf;
using ::testing::HasSubstr;
using ::testing::Not;

std::string DerOf(const std::string& pem) {
  const size_t begin = pem.find('\n');
  std::string der;
  EXPECT_TRUE(absl::Base64Unescape(pem.substr(begin, pem.find("-----END") - begin), &der));
  return der;
}

using TlsFilesTest = WithTlsFiles;

TEST_F(TlsFilesTest, TheSchemeOrElseTheFilesDecideOnTls) {
  const auto files = std::make_shared<TlsFiles>(tls_);
  EXPECT_EQ(internal::ParseEndpoint("a:1", files)->tls, files);
  EXPECT_EQ(internal::ParseEndpoint("https://a:1", files)->tls, files);
  EXPECT_EQ(internal::ParseEndpoint("http://a:1", files)->tls, nullptr);
  EXPECT_EQ(internal::ParseEndpoint("a:1")->tls, nullptr);
  EXPECT_NE(internal::ParseEndpoint(" HTTPS://a:1/")->tls, nullptr);
}

TEST_F(TlsFilesTest, OptionsThatMakeNoSenseAreRejected) {
  const auto open_error = [](const char* endpoint, const TlsOptions& tls) {
    return Client::Open({.endpoints = {endpoint}, .tls = tls}).status().ToString();
  };
  EXPECT_THAT(open_error("http://a:1", tls_), HasSubstr("write https://"));
  EXPECT_THAT(open_error("a:1", {.cert_file = "c"}), HasSubstr("the key file is missing"));
  EXPECT_THAT(open_error("a:1", {.ca_file = "ca\r"}), HasSubstr("Windows line ends"));
  EXPECT_THAT(open_error("a:1", {.ca_file = dir_ + "/none"}), HasSubstr("no such file"));
  EXPECT_THAT(open_error("a:1", {.cert_file = "c", .key_file = ContentOf(own_.key_file)}),
              AllOf(HasSubstr("not its content"), Not(HasSubstr("PRIVATE"))));
  ASSERT_EQ(mkfifo((dir_ + "/fifo").c_str(), 0600), 0);
  EXPECT_THAT(open_error("a:1", {.ca_file = dir_ + "/fifo"}), HasSubstr("a pipe"));
  EXPECT_THAT(internal::ParseClientConfig(R"({"tls": {"ca_file": ""}})").status().ToString(),
              HasSubstr("tls.ca_file is empty"));
  EXPECT_FALSE(internal::ParseClientConfig(R"({"tls": {"cacert": "x"}})").ok());
}

TEST_F(TlsFilesTest, CommonVariantsOfAFileAreReadAlike) {
  TlsFiles files(tls_);
  const auto clean = files.Read().material;
  ASSERT_NE(clean, nullptr);
  const std::string key = ContentOf(own_.key_file);
  for (const std::string& path : {tls_.ca_file, tls_.cert_file, tls_.key_file}) {
    const std::string pem = ContentOf(path);
    const std::string unended = pem.substr(0, pem.size() - 1);
    for (const std::string& saved :
         {"\xEF\xBB\xBF" + pem, absl::StrReplaceAll(pem, {{"\n", "\r\n"}}), "Subject: x\n" + pem,
          absl::StrReplaceAll(pem, {{"\n", "\n\n  "}}), unended, unended + key, DerOf(pem)}) {
      ReplaceContent(path, saved);
      EXPECT_EQ(files.Read().problem, absl::OkStatus()) << saved;
      EXPECT_EQ(files.last().material, clean);
    }
  }
  EXPECT_EQ(ERR_peek_error(), 0U);
}

TEST_F(TlsFilesTest, TheOwnCertificateMayComeLastInItsChain) {
  const std::string own = ContentOf(own_.cert_file);
  const std::string ca = ContentOf(tls_.ca_file);
  ReplaceContent(tls_.cert_file, ca + own);
  const auto state = TlsFiles(tls_).Read();
  ASSERT_EQ(state.problem, absl::OkStatus());
  EXPECT_THAT(state.material->identity->chain, testing::StartsWith(own));
  EXPECT_EQ(ERR_peek_error(), 0U);
}

TEST_F(TlsFilesTest, ABadFileNamesItsCauseAndLeavesTheLastValidOnes) {
  TlsFiles files(tls_);
  const auto good = files.Read().material;
  const std::string cert = ContentOf(own_.cert_file);
  const std::string key = ContentOf(own_.key_file);
  const std::vector<std::array<std::string, 3>> cases = {
      {tls_.ca_file, "", "it is empty"},
      {tls_.ca_file, cert + cert.substr(0, 200), "truncated"},
      {tls_.ca_file, absl::StrReplaceAll(cert, {{"CERTIFICATE", "TRUSTED CERTIFICATE"}}),
       "openssl x509"},
      {tls_.ca_file, "<html>", "holds no certificate"},
      {tls_.ca_file, std::string(base::kPemFileBytesMax + 1, 'x'), "larger than"},
      {tls_.cert_file, std::string("\xFF\xFE-\0-\0", 6), "UTF-16"},
      {tls_.cert_file, key, "swapped"},
      {tls_.cert_file, DerOf(key), "not a certificate"},
      {tls_.cert_file, ContentOf(ca_.Client("next").cert_file), "not the key of"},
      {tls_.key_file, cert, "swapped"},
      {tls_.key_file, key.substr(0, 100), "truncated"},
      {tls_.key_file, absl::StrReplaceAll(cert, {{"CERTIFICATE", "ENCRYPTED PRIVATE KEY"}}),
       "it is encrypted"}};
  for (const auto& [path, content, cause] : cases) {
    const std::string before = ContentOf(path);
    ReplaceContent(path, content);
    EXPECT_THAT(files.Read().problem.ToString(), AllOf(HasSubstr(path), HasSubstr(cause)));
    EXPECT_EQ(files.last().material, good) << cause;
    EXPECT_EQ(TlsFiles(tls_).Read().material, nullptr) << cause;
    ReplaceContent(path, before);
  }
  ca_.Issue("client", {.rsa_bits = 1024});
  EXPECT_THAT(files.Read().problem.ToString(), HasSubstr("too weak"));
}

TEST_F(TlsFilesTest, ACertificateOutsideItsDatesDoesNotReplaceAValidOne) {
  TlsFiles files(tls_);
  const auto good = files.Read().material;
  ca_.Expired("client");
  EXPECT_THAT(files.Read().problem.ToString(), HasSubstr("it has expired"));
  ca_.Issue("client", {.not_before = absl::Hours(1)});
  EXPECT_THAT(files.Read().problem.ToString(), HasSubstr("not valid yet"));
  EXPECT_EQ(files.last().material, good);
  ca_.Client("client");
  EXPECT_EQ(files.Read().problem, absl::OkStatus());
  EXPECT_NE(files.last().material, good);
}

TEST_F(TlsFilesTest, TheOwnCheckOfAServerAcceptsShortWildcardsAndNothingElseNew) {
  const auto check = [this](const Credentials& server, const std::string& host) {
    return internal::CheckServer(ContentOf(ca_.ca_file()), ContentOf(server.cert_file), host)
        .ToString();
  };
  const test::CertificateSpec spec = {.hosts = {"*.etcd"}};
  EXPECT_EQ(check(ca_.Issue("s", spec), "a.etcd"), "OK");
  EXPECT_EQ(check(Authority(ca_, "below").Issue("s", spec), "a.etcd"), "OK");
  EXPECT_EQ(check(ca_.Issue("a.etcd", {.hosts = {}}), "a.etcd"), "OK");
  EXPECT_THAT(check(ca_.Issue("a.other", spec), "a.other"), HasSubstr("is not in peer"));
  EXPECT_THAT(check(ca_.Issue("10.0.0.1", {.hosts = {}}), "10.0.0.1"), HasSubstr("is not in peer"));
  for (const Credentials& bad : {Authority(dir_ + "/twin").Issue("s", spec), ca_.Expired(),
                                 ca_.Client("localhost"), ca_.Issue("weak", {.rsa_bits = 1024})}) {
    EXPECT_THAT(check(bad, "localhost"), HasSubstr("verify failed")) << bad.cert_file;
  }
  EXPECT_FALSE(internal::CheckServer(ContentOf(ca_.ca_file()), "", "localhost").ok());
}

// The parameter selects whether the client uses the batch stream.
class TlsCallTest : public WithTlsFiles, public ::testing::WithParamInterface<bool> {
 protected:
  void Serve(const Credentials& as) {
    grpc::SslServerCredentialsOptions options(
        GRPC_SSL_REQUEST_AND_REQUIRE_CLIENT_CERTIFICATE_AND_VERIFY);
    options.pem_root_certs = ContentOf(ca_.ca_file());
    options.pem_key_cert_pairs = {{ContentOf(as.key_file), ContentOf(as.cert_file)}};
    server_ = std::make_unique<FakeServer>(FakeServer::Sessions::kNo,
                                           grpc::SslServerCredentials(options));
  }
  std::unique_ptr<Client> Open(const std::string& scheme = "https://") {
    return Client::Open({.endpoints = {scheme + server_->endpoint()},
                         .retry = {.max_attempts = 1},
                         .exactly_once = false,
                         .batch_stream = GetParam(),
                         .clock = clock_,
                         .tls = tls_})
        .value();
  }
  static absl::Status Write(Client& client) { return client.Put("k", "v").status(); }
  // Sends a write that must fail with the certainty that it had no effect, and returns the error.
  std::string WriteError(Client& client) {
    const absl::Status status = Write(client);
    EXPECT_TRUE(absl::IsUnavailable(status)) << status;
    EXPECT_FALSE(MaybeCommitted(status)) << status;
    EXPECT_EQ(server_->calls(), 0);
    return status.ToString();
  }

  const std::shared_ptr<base::FakeClock> clock_ = std::make_shared<base::FakeClock>();
  std::unique_ptr<FakeServer> server_ = std::make_unique<FakeServer>();
};
INSTANTIATE_TEST_SUITE_P(UnaryAndBatchStream, TlsCallTest, ::testing::Bool());

TEST_P(TlsCallTest, CertificateChainsAreSentAndVerified) {
  const Authority below(ca_, "below");
  below.Client("client");
  Serve(below.Server());
  EXPECT_EQ(Write(*Open()), absl::OkStatus());
  EXPECT_EQ(Write(*Open("")), absl::OkStatus());
}

TEST_P(TlsCallTest, NeverFallsBackToPlainText) {
  EXPECT_THAT(WriteError(*Open("")), HasSubstr("does not speak TLS"));
  tls_ = {};
  EXPECT_THAT(WriteError(*Open()), HasSubstr("does not speak TLS"));
  Serve(ca_.Server());
  EXPECT_THAT(WriteError(*Open("")), HasSubstr("write https://"));
}

TEST_P(TlsCallTest, TheServerIsVerifiedUnlessToldOtherwise) {
  Serve(Authority(dir_, "other").Server());
  EXPECT_THAT(WriteError(*Open()), HasSubstr("not signed by a CA in " + tls_.ca_file));
  Serve(ca_.Expired());
  EXPECT_THAT(WriteError(*Open()), HasSubstr("is expired"));
  Serve(ca_.Issue("server", {.hosts = {"elsewhere.example"}}));
  EXPECT_THAT(WriteError(*Open()), HasSubstr("is not valid for 127.0.0.1"));
  tls_.ca_file = "";
  EXPECT_THAT(WriteError(*Open()), HasSubstr("a CA of this system"));
  tls_.insecure_skip_verify = true;
  EXPECT_EQ(Write(*Open()), absl::OkStatus());
}

TEST_P(TlsCallTest, TwoCasOfOneNameAreBothTrustedAndAThirdIsNot) {
  const Authority second(dir_ + "/second");
  tls_.ca_file = dir_ + "/both";
  ReplaceContent(tls_.ca_file, ContentOf(ca_.ca_file()) + ContentOf(second.ca_file()));
  Serve(Authority(dir_ + "/third").Server());
  EXPECT_THAT(WriteError(*Open()), HasSubstr("not signed by a CA in " + tls_.ca_file));
  Serve(second.Issue("server", {.hosts = {"elsewhere.example"}}));
  EXPECT_THAT(WriteError(*Open()), HasSubstr("is not valid for 127.0.0.1"));
  Serve(Authority(second, "below").Server());
  EXPECT_EQ(Write(*Open()), absl::OkStatus());
}

TEST_P(TlsCallTest, ARejectedCertificateIsNamed) {
  Serve(ca_.Server());
  Authority(dir_, "other").Client("client");
  EXPECT_THAT(WriteError(*Open()), HasSubstr("another CA"));
  ca_.Issue("client", {.usage = "serverAuth"});
  EXPECT_THAT(WriteError(*Open()), HasSubstr("clientAuth"));
  ca_.Issue("client", {.not_before = absl::Hours(1)});
  EXPECT_THAT(WriteError(*Open()), HasSubstr("not valid before"));
  tls_ = {.ca_file = ca_.ca_file()};
  EXPECT_THAT(WriteError(*Open()), HasSubstr("none is configured"));
}

TEST_P(TlsCallTest, ASlowHandshakeIsNotBlamedOnTheCertificate) {
  const SilentServer silent;
  const auto client = Client::Open({.endpoints = {"https://" + silent.endpoint()},
                                    .retry = {.max_attempts = 1},
                                    .exactly_once = false,
                                    .batch_stream = GetParam(),
                                    .tls = tls_});
  const absl::Status status = (*client)->Put("k", "v", {.deadline = absl::Minutes(1)}).status();
  EXPECT_THAT(status.ToString(), HasSubstr("handshake timed out"));
  EXPECT_THAT(status.ToString(), ::testing::Not(HasSubstr("certificate")));
}

TEST_P(TlsCallTest, ARenewalEndsALongOutageAtOnce) {
  Serve(ca_.Server());
  ca_.Expired("client");
  const auto client = Open();
  EXPECT_THAT(WriteError(*client), HasSubstr("renew it"));
  clock_->Advance(absl::Hours(1));
  EXPECT_THAT(WriteError(*client), HasSubstr("renew it"));
  EXPECT_THAT(WriteError(*client), HasSubstr("renew it"));  // During the endpoint's backoff.
  EXPECT_THAT(client->Dump(), HasSubstr("renew it"));
  EXPECT_THAT(client->Metrics(), HasSubstr("holdfast_client_tls_expiry_seconds -"));
  ca_.Client("client");
  clock_->Advance(absl::Seconds(1));
  EXPECT_EQ(Write(*client), absl::OkStatus());
}

TEST_P(TlsCallTest, ANewCaIsUsedWhileTheKeyPairIsHalfReplaced) {
  const Authority next(dir_, "next");
  Serve(next.Server());
  const auto client = Open();
  EXPECT_THAT(WriteError(*client), HasSubstr("not signed by"));
  ReplaceContent(tls_.ca_file, ContentOf(tls_.ca_file) + ContentOf(next.ca_file()));
  ReplaceContent(tls_.cert_file, ContentOf(next.Client("half").cert_file));
  clock_->Advance(absl::Seconds(1));
  EXPECT_EQ(Write(*client), absl::OkStatus());
  EXPECT_THAT(client->Metrics(), HasSubstr("\nholdfast_client_tls_files_ok 0"));
}

TEST_P(TlsCallTest, AWriteThatWasSentStaysUnknown) {
  Serve(ca_.Server());
  // A proxy could return this error after the write had been sent.
  server_->Always(Answer::Error(grpc::StatusCode::UNAVAILABLE,
                                "failed to connect to all addresses; Socket closed"));
  EXPECT_TRUE(MaybeCommitted(Write(*Open())));
}

}  // namespace
}  // namespace holdfast::test
