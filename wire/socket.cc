#include "wire/socket.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <linux/sockios.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <climits>
#include <utility>

#include "base/check.h"
#include "wire/tls/tls_context.h"

namespace holdfast::server {
namespace {

// In one go, so that whoever sends without end keeps nobody else waiting.
constexpr size_t kDiscardBytes = size_t{64} << 10;

Socket::Moved AfterPlain(ssize_t result) {
  if (result > 0) return static_cast<size_t>(result);
  if (result < 0 && (errno == EAGAIN || errno == EINTR)) return 0;
  return std::nullopt;
}

int AsInt(size_t bytes) { return static_cast<int>(std::min<size_t>(bytes, INT_MAX)); }

std::string Utf8Of(const ASN1_STRING* string) {
  unsigned char* text = nullptr;
  const int length = ASN1_STRING_to_UTF8(&text, string);
  if (length < 0) return "";
  std::string utf8(reinterpret_cast<const char*>(text), static_cast<size_t>(length));
  OPENSSL_free(text);
  return utf8;
}

// Of several the last, as etcd takes it.
std::string CommonNameOf(const X509* certificate) {
  const X509_NAME* const subject = X509_get_subject_name(certificate);
  std::string name;
  for (int at = -1; (at = X509_NAME_get_index_by_NID(subject, NID_commonName, at)) >= 0;) {
    name = Utf8Of(X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at)));
  }
  return name;
}

std::string OnlyAlternativeName(const X509* certificate, int type) {
  auto* const names = static_cast<GENERAL_NAMES*>(
      X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr));
  std::string only;
  for (int i = 0, found = 0; i < sk_GENERAL_NAME_num(names); ++i) {
    const GENERAL_NAME* const name = sk_GENERAL_NAME_value(names, i);
    if (name->type == type) only = ++found == 1 ? Utf8Of(name->d.ia5) : "";
  }
  GENERAL_NAMES_free(names);
  return only;
}

}  // namespace

Remote Remote::Of(int fd) {
  sockaddr_storage address{};
  socklen_t length = sizeof(address);
  if (getpeername(fd, reinterpret_cast<sockaddr*>(&address), &length) != 0) return {};
  std::array<char, INET6_ADDRSTRLEN> text{};
  const auto print = [&text](int family, const void* bytes) {
    return inet_ntop(family, bytes, text.data(), text.size());
  };
  if (address.ss_family == AF_INET) {
    const auto* v4 = reinterpret_cast<const sockaddr_in*>(&address);
    return {print(AF_INET, &v4->sin_addr), ntohs(v4->sin_port)};
  }
  if (address.ss_family != AF_INET6) return {};
  const auto* v6 = reinterpret_cast<const sockaddr_in6*>(&address);
  if (IN6_IS_ADDR_V4MAPPED(&v6->sin6_addr)) {
    return {print(AF_INET, &v6->sin6_addr.s6_addr32[3]), ntohs(v6->sin6_port)};
  }
  return {fmt::format("[{}]", print(AF_INET6, &v6->sin6_addr)), ntohs(v6->sin6_port)};
}

std::string Remote::ToString() const { return fmt::format("{}:{}", host, port); }

Socket::~Socket() {
  SSL_free(ssl_);
  if (fd_ >= 0) close(fd_);
}

Socket& Socket::operator=(Socket&& other) noexcept {
  std::swap(fd_, other.fd_);
  std::swap(serves_, other.serves_);
  std::swap(starved_, other.starved_);
  std::swap(ssl_, other.ssl_);
  std::swap(context_, other.context_);
  std::swap(revocations_seen_, other.revocations_seen_);
  return *this;
}

int Socket::Release() {
  CHECK(!tls());
  return std::exchange(fd_, -1);
}

Socket::Moved Socket::AfterTls(int result) {
  if (result > 0) return static_cast<size_t>(result);
  // Not SSL_get_error: it would blame this connection for errors that others left on the thread.
  if (result < 0 && (SSL_want_read(ssl_) || SSL_want_write(ssl_)) &&
      BIO_should_retry(SSL_get_rbio(ssl_))) {
    return 0;
  }
  ERR_clear_error();
  return std::nullopt;
}

Socket::Moved Socket::Read(std::span<char> into) {
  if (!tls()) return AfterPlain(recv(fd_, into.data(), into.size(), 0));
  errno = 0;
  const int result = SSL_read(ssl_, into.data(), AsInt(into.size()));
  // OpenSSL asks for another read after half a record and after one without data alike; only the
  // first has to wait for epoll.
  starved_ = result < 0 && errno == EAGAIN;
  return AfterTls(result);
}

Socket::Moved Socket::Peek(std::span<char> into) {
  return tls() ? AfterTls(SSL_peek(ssl_, into.data(), AsInt(into.size())))
               : AfterPlain(recv(fd_, into.data(), into.size(), MSG_PEEK));
}

Socket::Moved Socket::Write(std::string_view bytes) {
  size_t written = 0;
  while (written < bytes.size()) {
    const std::string_view rest = bytes.substr(written);
    const Moved moved = tls() ? AfterTls(SSL_write(ssl_, rest.data(), AsInt(rest.size())))
                              : AfterPlain(send(fd_, rest.data(), rest.size(), MSG_NOSIGNAL));
    if (!moved.has_value()) return std::nullopt;
    if (*moved == 0) break;
    written += *moved;
  }
  return written;
}

bool Socket::HasPending() const { return tls() && !starved_ && SSL_has_pending(ssl_) != 0; }

void Socket::EndWriting() {
  if (tls()) {
    if (SSL_is_init_finished(ssl_) != 0) SSL_shutdown(ssl_);
    ERR_clear_error();
    SSL_free(std::exchange(ssl_, nullptr));
  }
  shutdown(fd_, SHUT_WR);
}

bool Socket::Discard() const {
  std::array<char, kDiscardBytes> bytes;
  return AfterPlain(recv(fd_, bytes.data(), bytes.size(), 0)).has_value();
}

bool Socket::Delivered() const {
  int unacknowledged = 0;
  return ioctl(fd_, SIOCOUTQ, &unacknowledged) != 0 || unacknowledged == 0;
}

bool Socket::BeginTls(std::shared_ptr<const TlsContext> context, bool offers_http2) {
  context_ = std::move(context);
  // Before the session is made: a list that comes during the handshake is looked at afterwards.
  revocations_seen_ = context_->revocations_version();
  ssl_ = context_->NewSession(offers_http2);
  if (ssl_ == nullptr) return false;
  SSL_set_mode(ssl_, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER |
                         SSL_MODE_RELEASE_BUFFERS);
  // Else one read goes on for as long as the other end sends records that hold no data.
  SSL_clear_mode(ssl_, SSL_MODE_AUTO_RETRY);
  return SSL_set_fd(ssl_, fd_) == 1;
}

absl::StatusOr<bool> Socket::Handshake() {
  ERR_clear_error();
  const int result = SSL_do_handshake(ssl_);
  if (result == 1) return true;
  const int kind = SSL_get_error(ssl_, result);
  if (kind == SSL_ERROR_WANT_READ || kind == SSL_ERROR_WANT_WRITE) return false;
  const auto error = ERR_peek_last_error();
  ERR_clear_error();
  if (kind != SSL_ERROR_SSL || ERR_GET_REASON(error) == SSL_R_UNEXPECTED_EOF_WHILE_READING) {
    return absl::CancelledError("the client left");
  }
  if (const auto verdict = SSL_get_verify_result(ssl_); verdict != X509_V_OK) {
    return absl::PermissionDeniedError(X509_verify_cert_error_string(verdict));
  }
  const char* const reason = ERR_reason_error_string(error);
  return absl::InvalidArgumentError(reason != nullptr ? reason : "not TLS");
}

std::string_view Socket::protocol() const {
  const unsigned char* name = nullptr;
  unsigned length = 0;
  if (tls()) SSL_get0_alpn_selected(ssl_, &name, &length);
  return {reinterpret_cast<const char*>(name), length};
}

std::string Socket::CertificateName() const {
  const X509* const certificate = tls() ? SSL_get0_peer_certificate(ssl_) : nullptr;
  if (certificate == nullptr || SSL_get_verify_result(ssl_) != X509_V_OK) return "";
  std::string name = CommonNameOf(certificate);
  if (name.empty()) name = OnlyAlternativeName(certificate, GEN_URI);
  if (name.empty()) name = OnlyAlternativeName(certificate, GEN_DNS);
  return name;
}

bool Socket::Revoked() {
  if (!tls()) return false;
  const uint64_t version = context_->revocations_version();
  if (version == revocations_seen_) return false;
  if (context_->IsRevoked(ssl_)) return true;
  revocations_seen_ = version;
  return false;
}

void Socket::ReadAhead() {
  if (tls()) SSL_set_read_ahead(ssl_, 1);
}

}  // namespace holdfast::server
