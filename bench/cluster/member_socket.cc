#include "bench/cluster/member_socket.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>

#include "base/check.h"
#include "base/endpoint.h"
#include "bench/cluster/connect.h"
#include "bench/cluster/monotonic.h"

namespace holdfast::bench {
namespace {

constexpr int kPieceBytes = 16 * 1024;

// Unreadable files are not reported here. They make the handshake fail.
SSL* NewTlsClient(const TlsOptions& files) {
  SSL_CTX* const context = SSL_CTX_new(TLS_client_method());
  CHECK(context != nullptr);
  SSL_CTX_set_verify(context, SSL_VERIFY_PEER, nullptr);
  SSL_CTX_load_verify_file(context, files.ca_file.c_str());
  SSL_CTX_use_certificate_chain_file(context, files.cert_file.c_str());
  SSL_CTX_use_PrivateKey_file(context, files.key_file.c_str(), SSL_FILETYPE_PEM);
  SSL* const tls = SSL_new(context);
  SSL_CTX_free(context);
  CHECK(tls != nullptr);
  SSL_set1_host(tls, "127.0.0.1");
  SSL_set_bio(tls, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
  SSL_set_connect_state(tls);
  return tls;
}

}  // namespace

MemberSocket::MemberSocket(const std::string& endpoint)
    : fd_(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0)) {
  const int on = 1;
  setsockopt(fd_, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
  sockaddr_in address = {};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  address.sin_port = htons(base::ParsePort(base::SplitEndpoint(endpoint).value().port).value());
  (void)!connect(fd_, reinterpret_cast<const sockaddr*>(&address), sizeof(address));
  if (endpoint.starts_with(kHttps)) tls_ = NewTlsClient(TlsOf(endpoint));
}

MemberSocket::~MemberSocket() {
  SSL_free(tls_);
  close(fd_);
}

bool MemberSocket::Send(std::string_view bytes, absl::Duration timeout) {
  const int64_t until_ns = MonotonicNs() + absl::ToInt64Nanoseconds(timeout);
  if (tls_ == nullptr) return SendRaw(bytes, until_ns);
  while (true) {
    ERR_clear_error();
    const int written = SSL_write(tls_, bytes.data(), int(bytes.size()));
    if (written > 0) return SendRecords(until_ns);
    if (ExchangeRecords(written, until_ns) != Received::kBytes) return false;
  }
}

MemberSocket::Received MemberSocket::Receive(std::string* bytes, absl::Duration timeout) {
  const int64_t until_ns = MonotonicNs() + absl::ToInt64Nanoseconds(timeout);
  if (tls_ == nullptr) return ReceiveRaw(bytes, until_ns);
  while (true) {
    char piece[kPieceBytes];
    ERR_clear_error();
    const int got = SSL_read(tls_, piece, kPieceBytes);
    if (got > 0) {
      bytes->append(piece, size_t(got));
      return Received::kBytes;
    }
    const Received received = ExchangeRecords(got, until_ns);
    if (received != Received::kBytes) return received;
  }
}

bool MemberSocket::Wait(short events, int64_t until_ns) const {
  while (true) {
    pollfd one = {.fd = fd_, .events = events, .revents = 0};
    const int64_t left_ms = std::max<int64_t>(0, (until_ns - MonotonicNs()) / 1'000'000);
    const int ready = poll(&one, 1, int(left_ms));
    if (ready >= 0 || errno != EINTR) return ready == 1;
  }
}

bool MemberSocket::SendRaw(std::string_view bytes, int64_t until_ns) const {
  while (!bytes.empty()) {
    if (!Wait(POLLOUT, until_ns)) return false;
    const ssize_t sent = send(fd_, bytes.data(), bytes.size(), MSG_NOSIGNAL);
    if (sent <= 0) return false;
    bytes.remove_prefix(size_t(sent));
  }
  return true;
}

MemberSocket::Received MemberSocket::ReceiveRaw(std::string* bytes, int64_t until_ns) const {
  if (!Wait(POLLIN, until_ns)) return Received::kFailure;
  char piece[kPieceBytes];
  const ssize_t got = recv(fd_, piece, sizeof(piece), 0);
  if (got <= 0) return got == 0 ? Received::kEnd : Received::kFailure;
  bytes->append(piece, size_t(got));
  return Received::kBytes;
}

bool MemberSocket::SendRecords(int64_t until_ns) {
  BIO* const waiting = SSL_get_wbio(tls_);
  std::string records(BIO_ctrl_pending(waiting), '\0');
  BIO_read(waiting, records.data(), int(records.size()));
  return SendRaw(records, until_ns);
}

MemberSocket::Received MemberSocket::ExchangeRecords(int result, int64_t until_ns) {
  const int error = SSL_get_error(tls_, result);
  ERR_clear_error();  // Otherwise gRPC on this thread would mistake these errors for its own.
  if (error == SSL_ERROR_ZERO_RETURN) return Received::kEnd;
  if (error != SSL_ERROR_WANT_READ || !SendRecords(until_ns)) return Received::kFailure;
  std::string records;
  const Received received = ReceiveRaw(&records, until_ns);
  BIO_write(SSL_get_rbio(tls_), records.data(), int(records.size()));
  return received;
}

}  // namespace holdfast::bench
