#include "wire/net/socket.h"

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

#include "base/certificate_id.h"
#include "base/check.h"
#include "wire/tls/openssl_objects.h"
#include "wire/tls/tls_context.h"

namespace holdfast::server {
namespace {

// The limit for one call, so that a client that sends endlessly does not delay others.
constexpr size_t kDiscardBytes = size_t{64} << 10;

Socket::IoResult PlainIoResult(ssize_t result) {
  if (result > 0) return static_cast<size_t>(result);
  if (result < 0 && (errno == EAGAIN || errno == EINTR)) return 0;
  return std::nullopt;
}

int AsInt(size_t bytes) { return static_cast<int>(std::min<size_t>(bytes, INT_MAX)); }

int* DescriptorOf(BIO* bio) { return static_cast<int*>(BIO_get_data(bio)); }

int BioIoResult(BIO* bio, int direction, ssize_t result) {
  BIO_clear_retry_flags(bio);
  if (PlainIoResult(result) == 0) BIO_set_flags(bio, direction | BIO_FLAGS_SHOULD_RETRY);
  return static_cast<int>(result);
}

// OpenSSL's own BIO for sockets calls write(), which raises SIGPIPE.
BIO_METHOD* NewNoSigpipeMethod() {
  BIO_METHOD* const method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "socket");
  CHECK(method != nullptr);
  BIO_meth_set_read(method, [](BIO* bio, char* into, int size) {
    return BioIoResult(bio, BIO_FLAGS_READ, recv(*DescriptorOf(bio), into, size, 0));
  });
  BIO_meth_set_write(method, [](BIO* bio, const char* bytes, int size) {
    return BioIoResult(bio, BIO_FLAGS_WRITE, send(*DescriptorOf(bio), bytes, size, MSG_NOSIGNAL));
  });
  BIO_meth_set_ctrl(method, [](BIO* bio, int command, auto, void* out) {
    if (command == BIO_C_GET_FD && out != nullptr) *static_cast<int*>(out) = *DescriptorOf(bio);
    return command == BIO_CTRL_FLUSH ? 1L : 0L;
  });
  BIO_meth_set_destroy(method, [](BIO* bio) {
    delete DescriptorOf(bio);
    return 1;
  });
  return method;
}

std::string OnlyAlternativeName(const X509* certificate, int type) {
  auto* const names = static_cast<GENERAL_NAMES*>(
      X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr));
  std::string only;
  for (int i = 0, found = 0; i < sk_GENERAL_NAME_num(names); ++i) {
    const GENERAL_NAME* const name = sk_GENERAL_NAME_value(names, i);
    if (name->type == type) only = ++found == 1 ? openssl::Utf8Of(name->d.ia5) : "";
  }
  GENERAL_NAMES_free(names);
  return only;
}

}  // namespace

RemoteAddress RemoteAddress::Of(int fd) {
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

std::string RemoteAddress::ToString() const { return fmt::format("{}:{}", host, port); }

Socket::~Socket() {
  SSL_free(ssl_);
  if (fd_ >= 0) close(fd_);
}

Socket& Socket::operator=(Socket&& other) noexcept {
  std::swap(fd_, other.fd_);
  std::swap(port_kind_, other.port_kind_);
  std::swap(would_block_, other.would_block_);
  std::swap(ssl_, other.ssl_);
  std::swap(context_, other.context_);
  std::swap(revocations_seen_, other.revocations_seen_);
  std::swap(failure_, other.failure_);
  return *this;
}

int Socket::Release() {
  CHECK(!tls());
  return std::exchange(fd_, -1);
}

Socket::IoResult Socket::TlsIoResult(int result) {
  if (result > 0) return static_cast<size_t>(result);
  // SSL_get_error is not used, because it would attribute errors that other connections left on
  // this thread to this one.
  if (result < 0 && (SSL_want_read(ssl_) || SSL_want_write(ssl_)) &&
      BIO_should_retry(SSL_get_rbio(ssl_))) {
    return 0;
  }
  if (const auto error = ERR_peek_last_error();
      failure_.empty() && ERR_GET_LIB(error) == ERR_LIB_SSL) {
    if (const char* const reason = ERR_reason_error_string(error)) failure_ = reason;
  }
  ERR_clear_error();
  return std::nullopt;
}

Socket::IoResult Socket::Read(std::span<char> into) {
  if (!tls()) return PlainIoResult(recv(fd_, into.data(), into.size(), 0));
  errno = 0;
  const int result = SSL_read(ssl_, into.data(), AsInt(into.size()));
  // OpenSSL asks for another read both after half a record and after a record without data. Only
  // the first case has to wait for epoll.
  would_block_ = result < 0 && errno == EAGAIN;
  return TlsIoResult(result);
}

Socket::IoResult Socket::Peek(std::span<char> into) {
  return tls() ? TlsIoResult(SSL_peek(ssl_, into.data(), AsInt(into.size())))
               : PlainIoResult(recv(fd_, into.data(), into.size(), MSG_PEEK));
}

Socket::IoResult Socket::Write(std::string_view bytes) {
  size_t written = 0;
  while (written < bytes.size()) {
    const std::string_view rest = bytes.substr(written);
    const IoResult count = tls() ? TlsIoResult(SSL_write(ssl_, rest.data(), AsInt(rest.size())))
                                 : PlainIoResult(send(fd_, rest.data(), rest.size(), MSG_NOSIGNAL));
    if (!count.has_value()) return std::nullopt;
    if (*count == 0) break;
    written += *count;
  }
  return written;
}

bool Socket::HasPending() const { return tls() && !would_block_ && SSL_has_pending(ssl_) != 0; }

void Socket::EndWriting() {
  if (tls()) {
    if (SSL_is_init_finished(ssl_) != 0) SSL_shutdown(ssl_);
    ERR_clear_error();
    SSL_free(std::exchange(ssl_, nullptr));
  }
  shutdown(fd_, SHUT_WR);
}

bool Socket::DiscardInput() const {
  std::array<char, kDiscardBytes> bytes;
  return PlainIoResult(recv(fd_, bytes.data(), bytes.size(), 0)).has_value();
}

bool Socket::AllAcknowledged() const {
  int unacknowledged = 0;
  return ioctl(fd_, SIOCOUTQ, &unacknowledged) != 0 || unacknowledged == 0;
}

bool Socket::BeginTls(std::shared_ptr<const TlsContext> context, bool offers_http2) {
  SetTlsContext(std::move(context));
  return Attach(context_->NewSession(offers_http2));
}

bool Socket::BeginTlsTo(std::shared_ptr<const TlsContext> context, const std::string& host) {
  SetTlsContext(std::move(context));
  return Attach(context_->NewSessionTo(host));
}

void Socket::SetTlsContext(std::shared_ptr<const TlsContext> context) {
  context_ = std::move(context);
  // Read the version before the session is created, so that a list that arrives during the
  // handshake is checked afterwards.
  revocations_seen_ = context_->revocations_version();
}

bool Socket::Attach(ssl_st* session) {
  ssl_ = session;
  if (ssl_ == nullptr) return false;
  SSL_set_mode(ssl_, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER |
                         SSL_MODE_RELEASE_BUFFERS);
  // Otherwise one read would continue for as long as the other end sends records without data.
  SSL_clear_mode(ssl_, SSL_MODE_AUTO_RETRY);
  static const BIO_METHOD* const method = NewNoSigpipeMethod();
  BIO* const bio = BIO_new(method);
  if (bio == nullptr) return false;
  BIO_set_data(bio, new int(fd_));
  SSL_set_bio(ssl_, bio, bio);
  return true;
}

absl::StatusOr<bool> Socket::Handshake() {
  ERR_clear_error();
  const int result = SSL_do_handshake(ssl_);
  if (result == 1) return true;
  const int kind = SSL_get_error(ssl_, result);
  if (kind == SSL_ERROR_WANT_READ || kind == SSL_ERROR_WANT_WRITE) return false;
  const auto error = ERR_peek_last_error();
  ERR_clear_error();
  if (kind != SSL_ERROR_SSL) {
    return absl::CancelledError(
        SSL_is_server(ssl_) == 1
            ? "the client disconnected"
            : "the connection closed during the handshake: does that port use TLS?");
  }
  if (const auto verify_result = SSL_get_verify_result(ssl_); verify_result != X509_V_OK) {
    return absl::PermissionDeniedError(X509_verify_cert_error_string(verify_result));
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
  std::string name = openssl::CommonNameOf(certificate);
  if (name.empty()) name = OnlyAlternativeName(certificate, GEN_URI);
  if (name.empty()) name = OnlyAlternativeName(certificate, GEN_DNS);
  return name;
}

CallerCertificates Socket::Certificates() const {
  const STACK_OF(X509)* const chain = tls() ? SSL_get0_verified_chain(ssl_) : nullptr;
  const auto number_at = [chain](int depth) {
    return base::NumberOfCertificate(base::CertificateId(sk_X509_value(chain, depth)));
  };
  const int length = sk_X509_num(chain);
  if (length <= 0) return {};
  return {
      .own = number_at(0),
      .intermediate = length > 2 ? number_at(1) : 0,
      .own_end = absl::ToUnixSeconds(openssl::TimeOf(X509_get0_notAfter(sk_X509_value(chain, 0))))};
}

bool Socket::CertificateRevoked() {
  if (!tls()) return false;
  const uint64_t version = context_->revocations_version();
  if (version == revocations_seen_) return false;
  if (context_->IsRevoked(ssl_)) return true;
  revocations_seen_ = version;
  return false;
}

void Socket::EnableReadAhead() {
  if (tls()) SSL_set_read_ahead(ssl_, 1);
}

}  // namespace holdfast::server
