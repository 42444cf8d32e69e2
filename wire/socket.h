// One connection, plain or under TLS: what HTTP/1.1, HTTP/2 and the links between members read from
// and write to.
//
// Nothing blocks, and nothing raises a signal. Threads: any, one at a time. Reads may go on while a
// write waits to be offered again.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"

struct ssl_st;

namespace holdfast::server {

class TlsContext;

// What the port that a connection came by is for.
enum class Serves { kAll, kGrpc, kHttp, kMetrics };

// The other end of a connection.
struct Remote {
  std::string host;  // an IPv4 address, or an IPv6 one in brackets; empty: no TCP connection
  uint16_t port = 0;

  static Remote Of(int fd);
  std::string ToString() const;
};

class Socket {
 public:
  Socket() = default;
  // Takes `fd`, which is non-blocking.
  explicit Socket(int fd, Serves serves = Serves::kAll) : fd_(fd), serves_(serves) {}
  ~Socket();
  Socket(Socket&& other) noexcept { *this = std::move(other); }
  Socket& operator=(Socket&& other) noexcept;

  int fd() const { return fd_; }
  Serves serves() const { return serves_; }
  // Gives the descriptor away. REQUIRES: plain.
  int Release();

  // How many bytes; 0: none now, wait for epoll. nullopt: the connection has ended.
  using Moved = std::optional<size_t>;
  Moved Read(std::span<char> into);
  Moved Peek(std::span<char> into);
  // What it does not take must be offered again before anything else.
  Moved Write(std::string_view bytes);
  // OpenSSL's reason why a read or write found the connection ended; empty: it has none. In TLS 1.3
  // a dialer hears only with its first read that its certificate is refused.
  std::string_view failure() const { return failure_; }
  // Bytes have left the kernel and were not read yet: epoll does not tell of them.
  bool HasPending() const;

  // Says that nothing more is written, and ends TLS. Only Discard may follow: closing with unread
  // bytes would cut off the last ones that were written.
  void EndWriting();
  // Throws away what came. False: the connection has ended.
  bool Discard() const;
  // The other end's kernel has everything that was written.
  bool Delivered() const;

  // False: out of memory.
  bool BeginTls(std::shared_ptr<const TlsContext> context, bool offers_http2);
  // As the end that dialed `host`, a Url's. False: out of memory, or that is no host.
  bool BeginTlsTo(std::shared_ptr<const TlsContext> context, const std::string& host);
  // False: wait for epoll. Cancelled: the other end left. Else the cause of the alert.
  absl::StatusOr<bool> Handshake();
  bool tls() const { return ssl_ != nullptr; }
  // What ALPN chose; empty: nothing.
  std::string_view protocol() const;
  // Auth I2: of the client's verified certificate the common name, else its only URI, else its only
  // DNS name. Empty: there is none.
  std::string CertificateName() const;
  // Cheap unless the revocation lists have changed since the last call.
  bool Revoked();
  // Halves the system calls of TLS, for a reader that minds HasPending after every read.
  void ReadAhead();

 private:
  void Use(std::shared_ptr<const TlsContext> context);
  bool Attach(ssl_st* session);
  Moved AfterTls(int result);

  int fd_ = -1;
  Serves serves_ = Serves::kAll;
  bool starved_ = false;  // the last read found the kernel empty
  ssl_st* ssl_ = nullptr;
  std::shared_ptr<const TlsContext> context_;
  uint64_t revocations_seen_ = 0;
  std::string_view failure_;  // a constant of OpenSSL
};

}  // namespace holdfast::server
