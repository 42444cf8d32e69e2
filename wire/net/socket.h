// A non-blocking connection, with or without TLS. HTTP/1.1, HTTP/2 and the peer connections between
// members all read and write through it.
//
// No method blocks or raises a signal. Any thread may use a Socket, but only one at a time. Reads
// may continue while a partial write waits to be retried.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "wire/net/caller.h"

struct ssl_st;

namespace holdfast::server {

class TlsContext;

// Which requests the port that accepted a connection serves. A client port is kAll, unless
// --listen-client-http-urls splits the ports into kGrpc and kHttp. kMetrics is a separate port for
// metrics.
enum class PortKind { kAll, kGrpc, kHttp, kMetrics };

// The address of the other end of a connection.
struct RemoteAddress {
  // An IPv4 address, or an IPv6 address in brackets. It is empty if the connection is not TCP.
  std::string host;
  uint16_t port = 0;

  // Returns the address that the socket `fd` is connected to, or an empty one on any error.
  static RemoteAddress Of(int fd);
  std::string ToString() const;
};

class Socket {
 public:
  Socket() = default;
  // Takes ownership of `fd`, which must be non-blocking.
  explicit Socket(int fd, PortKind port_kind = PortKind::kAll) : fd_(fd), port_kind_(port_kind) {}
  ~Socket();
  Socket(Socket&& other) noexcept { *this = std::move(other); }
  Socket& operator=(Socket&& other) noexcept;

  int fd() const { return fd_; }
  PortKind port_kind() const { return port_kind_; }
  // Returns the descriptor and gives up its ownership. REQUIRES: TLS is not in use.
  int Release();

  // The number of bytes transferred. 0 means that the caller must wait for epoll, and nullopt that
  // the connection has ended.
  using IoResult = std::optional<size_t>;
  IoResult Read(std::span<char> into);
  IoResult Peek(std::span<char> into);
  // Bytes that are not accepted must be passed again before any others.
  IoResult Write(std::string_view bytes);
  // Returns OpenSSL's reason why a read or write found the connection ended, or an empty string if
  // it has none. In TLS 1.3, the connecting side learns only from its first read that its
  // certificate was rejected.
  std::string_view failure() const { return failure_; }
  // Returns whether OpenSSL has buffered bytes that were not read yet. epoll does not report those.
  bool HasPending() const;

  // Shuts down the writing side, and ends TLS. Only DiscardInput may follow. It is needed because
  // closing a socket with unread input would drop the last bytes that were written.
  void EndWriting();
  // Reads and discards input. Returns false if the connection has ended.
  bool DiscardInput() const;
  // Returns whether the other end's kernel has acknowledged everything that was written.
  bool AllAcknowledged() const;

  // Starts TLS as the server. With `offers_http2`, ALPN may select h2 as well as http/1.1. After
  // this or BeginTlsTo, call Handshake until it returns true. Returns false if memory runs out.
  bool BeginTls(std::shared_ptr<const TlsContext> context, bool offers_http2);
  // Starts TLS as the client. `host` is the host of the URL that was connected to. Returns false if
  // memory runs out or `host` is invalid.
  bool BeginTlsTo(std::shared_ptr<const TlsContext> context, const std::string& host);
  // Continues the TLS handshake. Returns true when it is complete, and false if the caller must
  // wait for epoll. Returns Cancelled if the other end has disconnected. Any other error gives the
  // cause of the TLS alert.
  absl::StatusOr<bool> Handshake();
  bool tls() const { return ssl_ != nullptr; }
  // Returns the protocol that ALPN selected, or an empty string.
  std::string_view protocol() const;
  // Returns the name in the client's verified certificate: its common name, or else its only URI,
  // or else its only DNS name (Auth I2). Returns an empty string if there is none.
  std::string CertificateName() const;
  CallerCertificates Certificates() const;
  // Returns whether the other end's certificate has been revoked. It is cheap unless the revocation
  // lists have changed since the last call.
  bool CertificateRevoked();
  // Enables OpenSSL's read-ahead, which halves the system calls. The reader must then check
  // HasPending after every read.
  void EnableReadAhead();

 private:
  void SetTlsContext(std::shared_ptr<const TlsContext> context);
  bool Attach(ssl_st* session);
  IoResult TlsIoResult(int result);

  int fd_ = -1;
  PortKind port_kind_ = PortKind::kAll;
  bool would_block_ = false;  // Whether the last read found no data in the kernel.
  ssl_st* ssl_ = nullptr;
  std::shared_ptr<const TlsContext> context_;
  uint64_t revocations_seen_ = 0;
  std::string_view failure_;  // Points to a string constant of OpenSSL.
};

}  // namespace holdfast::server
