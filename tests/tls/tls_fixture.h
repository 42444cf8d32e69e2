// A fixture for TLS tests. It has a temporary directory with a CA and a server certificate, and
// runs handshakes in memory.
#pragma once

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <string>

#include "base/check.h"
#include "bench/cluster/certificates.h"
#include "tests/scratch_dir.h"
#include "wire/tls/openssl_objects.h"
#include "wire/tls/tls_context.h"

namespace holdfast::server {

// The settings of the TLS client in a test handshake.
struct TlsTestClient {
  // The certificate and key that the client presents. By default it presents none.
  test::Credentials credentials = {};
  int version = TLS1_3_VERSION;  // The only version that the client offers.
  // The protocols that it offers, each preceded by its length in one byte. If empty, no ALPN.
  std::string alpn = {};
  std::string suites = "ALL";  // The cipher suites for TLS 1.2.
  // The CA file that the client trusts. If empty, the fixture's CA.
  std::string trusted_ca_file = {};
  std::string host = "localhost";  // The name that the server's certificate must have.
  bool http2_offered = true;       // Whether the server offers HTTP/2.
};

struct Handshake {
  openssl::Owned<SSL> client;
  openssl::Owned<SSL> server;
  // "in" if the client was admitted, or else the client's error. Empty if the handshake stalled.
  std::string outcome;
};

class TlsFixture : public testing::Test {
 protected:
  // Runs a handshake between a server with `context` and the client that `caller` describes.
  Handshake RunHandshake(const TlsContext& context, const TlsTestClient& caller = {}) const {
    Handshake handshake{ClientOf(caller),
                        openssl::Owned<SSL>(context.NewSession(caller.http2_offered)), ""};
    BIO* client_bio = nullptr;
    BIO* server_bio = nullptr;
    CHECK(BIO_new_bio_pair(&client_bio, 0, &server_bio, 0) == 1);
    SSL_set_bio(handshake.client.get(), client_bio, client_bio);
    SSL_set_bio(handshake.server.get(), server_bio, server_bio);
    // A TLS 1.3 client learns that it was rejected only when it reads.
    constexpr int kFlightsMax = 10;
    for (int flight = 0; flight < kFlightsMax && handshake.outcome.empty(); ++flight) {
      char byte = 0;
      if (SSL_read(handshake.client.get(), &byte, 1) == 1) handshake.outcome = "in";
      if (ERR_peek_error() != 0) handshake.outcome = openssl::TakeError();
      if (handshake.outcome.empty()) SSL_write(handshake.server.get(), "x", 1);
      ERR_clear_error();
    }
    return handshake;
  }

  const std::string dir_ = NewScratchDir();
  const test::Authority ca_{dir_};
  const test::Credentials server_ = ca_.Server();

 private:
  openssl::Owned<SSL> ClientOf(const TlsTestClient& caller) const {
    const openssl::Owned<SSL_CTX> context(SSL_CTX_new(TLS_client_method()));
    const std::string& trusted_ca_file =
        caller.trusted_ca_file.empty() ? ca_.ca_file() : caller.trusted_ca_file;
    CHECK(SSL_CTX_load_verify_file(context.get(), trusted_ca_file.c_str()) == 1);
    openssl::Owned<SSL> owned(SSL_new(context.get()));
    SSL* client = owned.get();
    // The client allows everything, so any rejection is the server's.
    SSL_set_security_level(client, 0);
    SSL_set_verify(client, SSL_VERIFY_PEER, nullptr);
    SSL_set1_host(client, caller.host.c_str());
    SSL_set_min_proto_version(client, caller.version);
    SSL_set_max_proto_version(client, caller.version);
    CHECK(SSL_set_cipher_list(client, caller.suites.c_str()) == 1);
    SSL_set_alpn_protos(client, reinterpret_cast<const unsigned char*>(caller.alpn.data()),
                        caller.alpn.size());
    if (!caller.credentials.cert_file.empty()) {
      CHECK(SSL_use_certificate_chain_file(client, caller.credentials.cert_file.c_str()) == 1);
      CHECK(SSL_use_PrivateKey_file(client, caller.credentials.key_file.c_str(),
                                    SSL_FILETYPE_PEM) == 1);
    }
    SSL_set_connect_state(client);
    return owned;
  }
};

}  // namespace holdfast::server
