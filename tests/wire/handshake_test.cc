// Tests how a connection gets from its first byte to a protocol, on ports with and without TLS
// (Wire W3).
#include <arpa/inet.h>
#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <unistd.h>

#include <array>
#include <deque>
#include <filesystem>
#include <string>

#include "bench/cluster/certificates.h"
#include "tests/eventually.h"
#include "tests/scratch_dir.h"
#include "tests/wire/frames.h"
#include "tests/wire/stepped_port.h"
#include "wire/tls/tls_context.h"

namespace holdfast::server::frames {
namespace {

using namespace std::chrono_literals;
using ::testing::HasSubstr;

constexpr std::string_view kGet = "GET /a HTTP/1.1\r\nHost: x\r\n\r\n";
constexpr std::string_view kHalfAHello = "\x16\x03\x01\x02\x01\x01";

// A client that connects over loopback TCP. Bytes may take a moment to arrive, so it polls for what
// it expects.
class LoopbackClient {
 public:
  LoopbackClient(SteppedPort* port, uint16_t number, uint32_t from = INADDR_LOOPBACK)
      : port_(port), bio_(BIO_new_socket(socket(AF_INET, SOCK_STREAM, 0), BIO_CLOSE)) {
    const int fd = BIO_get_fd(bio_, nullptr);
    const sockaddr_in here = {AF_INET, 0, {htonl(from)}, {}};
    const sockaddr_in there = {AF_INET, htons(number), {htonl(INADDR_LOOPBACK)}, {}};
    CHECK(bind(fd, reinterpret_cast<const sockaddr*>(&here), sizeof(here)) == 0);
    CHECK(connect(fd, reinterpret_cast<const sockaddr*>(&there), sizeof(there)) == 0);
    CHECK(fcntl(fd, F_SETFL, O_NONBLOCK) == 0);
  }
  ~LoopbackClient() { BIO_free_all(bio_); }
  LoopbackClient(const LoopbackClient&) = delete;
  LoopbackClient& operator=(const LoopbackClient&) = delete;

  // Sends the first message of a TLS handshake. `alpn` is a list of protocol names, each prefixed
  // with its length.
  void StartTls(const test::Credentials& as, std::string_view alpn) {
    SSL_CTX* const context = SSL_CTX_new(TLS_client_method());
    SSL_CTX_use_certificate_chain_file(context, as.cert_file.c_str());
    SSL_CTX_use_PrivateKey_file(context, as.key_file.c_str(), SSL_FILETYPE_PEM);
    SSL_CTX_set_alpn_protos(context, reinterpret_cast<const uint8_t*>(alpn.data()), alpn.size());
    ERR_clear_error();
    bio_ = BIO_push(BIO_new_ssl(context, 1), bio_);
    SSL_CTX_free(context);
    BIO_do_handshake(bio_);
  }
  void Send(std::string_view bytes) {
    EXPECT_TRUE(Eventually([&] {
      const bool over = BIO_write(bio_, bytes.data(), bytes.size()) > 0 || !BIO_should_retry(bio_);
      port_->Run();
      return over;
    }));
  }
  // Reads until `marker` arrives or the connection closes. Returns the bytes, followed by the TLS
  // alert if there was one.
  std::string ReadUntil(std::string_view marker = "nothing but the end") {
    std::string text;
    EXPECT_TRUE(Eventually([&] {
      port_->Run();
      std::array<char, kFrameBytesMax> bytes;
      int count = 0;
      while ((count = BIO_read(bio_, bytes.data(), bytes.size())) > 0)
        text.append(bytes.data(), count);
      if (const char* alert = ERR_reason_error_string(ERR_get_error())) text += alert;
      return !BIO_should_retry(bio_) || text.find(marker) != std::string::npos;
    }));
    return text;
  }

 private:
  SteppedPort* const port_;
  BIO* bio_;
};

class Handshakes : public testing::Test {
 protected:
  Handshakes() {
    const test::Credentials server = ca_.Server();
    TlsOptions options;
    options.cert_file = server.cert_file;
    options.key_file = server.key_file;
    options.trusted_ca_file = ca_.ca_file();
    options.crl_file = ca_.Revoke({});
    tls_ = TlsContext::Open(options).value();
    number_ = port_.Listen({.max_undecided = 8, .max_handshakes = 4}, tls_);
  }
  const std::string dir_ = NewScratchDir();
  const test::Authority ca_{dir_};
  const test::Credentials alice_ = ca_.Client("alice");
  std::shared_ptr<TlsContext> tls_;
  SteppedPort port_;
  uint16_t number_ = 0;
};

TEST_F(Handshakes, AlpnDecidesOrElseTheFirstBytes) {
  const std::string large = std::string(900'000, 'v') + "end";
  for (const char* alpn : {"\10http/1.1\2h2", ""}) {
    LoopbackClient client(&port_, number_);
    client.StartTls(alice_, alpn);
    client.Send(ClientPreface() + EchoRequest(1, large));
    ReceivedFrames received;
    received.Add(client.ReadUntil("vend"));
    EXPECT_TRUE(received.streams[1].body == Message(large));
    EXPECT_EQ(port_.seen.certificate_name, "alice");
  }
  for (const char* alpn : {"\10http/1.1", ""}) {
    LoopbackClient client(&port_, number_);
    client.StartTls(alice_, alpn);
    client.Send(kGet);
    EXPECT_THAT(client.ReadUntil("]"), HasSubstr("GET https://x/a []"));
    client.Send("POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 900003\r\n\r\n" + large);
    EXPECT_TRUE(client.ReadUntil("]").ends_with(large + "]"));
  }
}

TEST_F(Handshakes, TheWrongProtocolGetsAnExplanation) {
  LoopbackClient http1(&port_, number_), http2(&port_, number_);
  http1.Send(kGet);
  EXPECT_THAT(http1.ReadUntil(), HasSubstr("\r\n\r\nClient sent an HTTP request to an HTTPS"));
  http2.Send(ClientPreface() + EchoRequest(1, ""));
  ReceivedFrames received;
  received.Add(http2.ReadUntil());
  EXPECT_THAT(received.goaway, HasSubstr("0 INADEQUATE_SECURITY Client sent"));
  EXPECT_EQ(port_.refused(Rejections::kHandshake), 2u);

  SteppedPort plain;
  LoopbackClient tls(&plain, plain.Listen({}, nullptr));
  tls.Send(kHalfAHello);
  EXPECT_THAT(tls.ReadUntil(), HasSubstr("Client sent an HTTPS request to an HTTP server"));
}

TEST_F(Handshakes, ABadCertificateGetsItsAlertEvenAfterSendingData) {
  for (const auto& [who, alert] : {std::pair{ca_.Expired(), "certificate expired"},
                                   {test::Credentials(), "certificate required"}}) {
    LoopbackClient client(&port_, number_);
    client.StartTls(who, "\2h2");
    client.Send(ClientPreface() + EchoRequest(1, ""));
    EXPECT_THAT(client.ReadUntil(), HasSubstr(alert));
  }
  EXPECT_EQ(port_.seen.begun, 0);
}

TEST_F(Handshakes, AFloodOfIncompleteHandshakesEvictsOnlyItself) {
  LoopbackClient honest(&port_, number_);
  honest.StartTls(alice_, "");
  std::deque<LoopbackClient> flood;
  for (int i = 0; i < 40; ++i) {
    flood.emplace_back(&port_, number_, INADDR_LOOPBACK + 1);
    i < 20 ? port_.Run() : flood.back().Send(kHalfAHello);
    EXPECT_LE(port_.undecided(), 8u);
  }
  EXPECT_EQ(flood[36].ReadUntil(), "") << "four handshakes at most";
  honest.Send(kGet);
  EXPECT_THAT(honest.ReadUntil("]"), HasSubstr("200 OK"));
  port_.Run(10s);
  EXPECT_EQ(port_.undecided(), 0u);
  EXPECT_EQ(port_.refused(Rejections::kTime), 3u);
}

TEST_F(Handshakes, ABurstOfClientsLosesNoHandshake) {
  std::deque<LoopbackClient> herd;
  for (uint32_t i = 0; i < 20; ++i) {
    herd.emplace_back(&port_, number_, INADDR_LOOPBACK + i).StartTls(alice_, "");
    port_.Run();
    if (i < 4) continue;
    herd[i - 4].Send(kGet);
    EXPECT_THAT(herd[i - 4].ReadUntil("]"), HasSubstr("200 OK"));
    port_.Run(100ms);
  }
  EXPECT_EQ(port_.refused(Rejections::kHandshake), 0u);
}

TEST_F(Handshakes, ARevocationEndsConnectionsThatAreOpen) {
  LoopbackClient http1(&port_, number_), http2(&port_, number_), bob(&port_, number_);
  http1.StartTls(alice_, "");
  http1.Send(kGet);
  http1.ReadUntil("]");
  http2.StartTls(alice_, "\2h2");
  bob.StartTls(ca_.Client("bob"), "\2h2");
  for (LoopbackClient* client : {&http2, &bob}) {
    client->Send(ClientPreface() + Call(1, "Chat") + Data(1, Message("open"), false));
    client->ReadUntil("open");
  }
  port_.Run(5s);
  ca_.Revoke({alice_});
  static_cast<void>(tls_->Reload());
  port_.Run(10s);
  EXPECT_THAT(http2.ReadUntil(), HasSubstr("certificate_revoked"));
  http1.ReadUntil();
  bob.Send(Data(1, Message("still")));
  EXPECT_THAT(bob.ReadUntil("still"), HasSubstr("still"));
}

}  // namespace
}  // namespace holdfast::server::frames
