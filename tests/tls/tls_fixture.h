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
#include "wire/tls/openssl_objects.h"
#include "wire/tls/tls_context.h"

namespace holdfast::server {

// The settings of the TLS client in a test handshake.
struct Caller {
  // The certificate and key that the client presents. By default it presents none.
  test::Credentials shows = {};
  int version = TLS1_3_VERSION;
  std::string alpn = {};
  std::string suites = "ALL";  // The cipher suites for TLS 1.2.
  std::string trusts = {};  // The CA file that the client trusts. If empty, the fixture's CA.
  std::string host = "localhost";
  bool http2_offered = true;  // Whether the server offers HTTP/2.
};

struct Handshake {
  openssl::Owned<SSL> client;
  openssl::Owned<SSL> server;
  std::string outcome;  // "in" if the client was admitted, or else the client's error.
};

class TlsFixture : public testing::Test {
 protected:
  ~TlsFixture() override {
    std::error_code ignored;
    std::filesystem::remove_all(dir_, ignored);
  }

  // Runs a handshake between a server with `context` and the client that `caller` describes.
  Handshake Shake(const TlsContext& context, const Caller& caller = {}) const {
    Handshake shake{ClientOf(caller), openssl::Owned<SSL>(context.NewSession(caller.http2_offered)),
                    ""};
    BIO* near = nullptr;
    BIO* far = nullptr;
    CHECK(BIO_new_bio_pair(&near, 0, &far, 0) == 1);
    SSL_set_bio(shake.client.get(), near, near);
    SSL_set_bio(shake.server.get(), far, far);
    // A TLS 1.3 client learns that it was rejected only when it reads.
    constexpr int kFlightsMax = 10;
    for (int flight = 0; flight < kFlightsMax && shake.outcome.empty(); ++flight) {
      char byte = 0;
      if (SSL_read(shake.client.get(), &byte, 1) == 1) shake.outcome = "in";
      if (ERR_peek_error() != 0) shake.outcome = openssl::TakeError();
      if (shake.outcome.empty()) SSL_write(shake.server.get(), "x", 1);
      ERR_clear_error();
    }
    return shake;
  }

  const std::string dir_ = NewFolder();
  const test::Authority ca_{dir_};
  const test::Credentials server_ = ca_.Server();

 private:
  static std::string NewFolder() {
    std::string path = testing::TempDir() + "holdfast-tls-XXXXXX";
    CHECK(mkdtemp(path.data()) != nullptr);
    return path;
  }

  openssl::Owned<SSL> ClientOf(const Caller& caller) const {
    const openssl::Owned<SSL_CTX> context(SSL_CTX_new(TLS_client_method()));
    const std::string& trusts = caller.trusts.empty() ? ca_.ca_file() : caller.trusts;
    CHECK(SSL_CTX_load_verify_file(context.get(), trusts.c_str()) == 1);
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
    if (!caller.shows.cert_file.empty()) {
      CHECK(SSL_use_certificate_chain_file(client, caller.shows.cert_file.c_str()) == 1);
      CHECK(SSL_use_PrivateKey_file(client, caller.shows.key_file.c_str(), SSL_FILETYPE_PEM) == 1);
    }
    SSL_set_connect_state(client);
    return owned;
  }
};

}  // namespace holdfast::server
