// What a port or a dialing member shows in a TLS handshake, and whom it lets in
// (docs/internals/tls.md).
//
// Everything is decided inside the handshake, so that a client is told why by an alert. No session
// is resumed or renegotiated: each connection is verified once, in full (TLS T3).
//
// Threads: all. A session is one thread's at a time, and the context outlives its handshake.
// Errors: InvalidArgument, with the flag, the file and what to do.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/clock.h"
#include "absl/time/time.h"
#include "base/log_limit.h"
#include "wire/tls/tls_options.h"

struct ssl_st;
struct x509_store_ctx_st;

namespace holdfast::server {

class TlsContext {
 public:
  // What a stranger can make a handshake keep and verify.
  static constexpr int kClientChainBytesMax = 32 << 10;
  static constexpr int kIntermediatesMax = 8;
  // Up to so many trusted CAs are named to a client, for it to choose its certificate by.
  static constexpr size_t kNamedAuthoritiesMax = 32;

  static absl::StatusOr<std::shared_ptr<TlsContext>> Open(const TlsOptions& options);

  // In accept state and without a BIO; the caller frees it. nullptr: no memory. ALPN chooses h2 if
  // both offer it, else http/1.1. The session's app data is the caller's.
  ssl_st* NewSession(bool offers_http2) const;
  // The same in connect state, without ALPN. The other end must pass what a client must, and be
  // `host`. nullptr also if that is no host.
  ssl_st* NewSessionTo(const std::string& host) const;

  // Hears of each certificate that a handshake refuses, on that one's thread. Before the first
  // session. `fd`: its connection, or -1.
  struct Refused {
    int fd;
    std::string subject;
    std::string issuer;
    std::string why;
  };
  void OnRefused(std::function<void(const Refused&)> hear) { on_refused_ = std::move(hear); }

  // Reads the files again. Certificate with key, CAs and revocation lists are taken each by
  // themselves; of one that is bad the last good state stays, and the error says so (TLS T5).
  absl::Status Reload(absl::Time now = absl::Now());

  // Changes when the revocation lists do. One atomic load.
  uint64_t revocations_version() const { return revocations_version_.load(); }
  // A certificate of the other end's chain is on the lists of now. Ask when the version has
  // changed, and when a handshake ends during which it did.
  bool IsRevoked(const ssl_st* session) const;

  // Of the certificates in use from one file: when all of them are valid.
  struct Validity {
    std::string file;
    absl::Time begin = absl::InfinitePast();
    absl::Time end = absl::InfiniteFuture();
  };
  std::vector<Validity> validities() const;
  // What is in use and looks like a mistake.
  std::vector<std::string> Warnings() const;
  // Whoever has a certificate of some CA that `other` trusts gets in here too.
  bool LetsInClientsOf(const TlsContext& other) const;

 private:
  struct State;

  TlsContext(TlsOptions options, std::string tls12_suites);
  std::shared_ptr<const State> state() const;
  // Each leaves `state` as it was if it fails.
  absl::Status LoadIdentity(size_t index, absl::Time now, State* state) const;
  absl::Status LoadAuthorities(absl::Time now, State* state) const;
  absl::Status LoadRevocations(State* state) const;
  absl::Status Rebuild(State next, State* state) const;
  static int VerifyOtherEnd(x509_store_ctx_st* verification, void* context);

  const TlsOptions options_;
  const std::string tls12_suites_;
  std::mutex reload_mutex_;  // held while files are read: no handshake waits for a disk
  mutable std::mutex mutex_;
  std::shared_ptr<const State> state_;  // under mutex_
  std::atomic<uint64_t> revocations_version_ = 0;
  base::LogLimit refusals_;
  std::function<void(const Refused&)> on_refused_;
};

}  // namespace holdfast::server
