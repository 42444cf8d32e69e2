// The TLS configuration of a port, or of a member that connects to its peers: the certificate that
// it presents, and the certificates that it accepts (docs/internals/tls.md).
//
// All checks happen inside the handshake, so that a rejected client gets an alert with the reason.
// Sessions are never resumed or renegotiated, so each connection is verified once, in full (TLS
// T3).
//
// The context is thread-safe. Only one thread at a time may use a session, which is OpenSSL's SSL
// object for one connection, and the context must outlive the session's handshake. Errors are
// InvalidArgument, and name the flag, the file and what to do.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/clock.h"
#include "absl/time/time.h"
#include "base/certificate_id.h"
#include "base/log_limit.h"
#include "wire/tls/tls_options.h"

struct ssl_st;
struct x509_store_ctx_st;

namespace holdfast::server {

class TlsContext {
 public:
  // These limit how much an unauthenticated client can make a handshake store and verify: the
  // size of its certificate chain, and the intermediate CAs in it. Beyond them, the handshake
  // fails.
  static constexpr int kClientChainBytesMax = 32 << 10;
  static constexpr int kIntermediatesMax = 8;
  // If there are at most this many trusted CAs, their names are sent to the client, so that it can
  // choose its certificate.
  static constexpr size_t kNamedAuthoritiesMax = 32;

  // Validates the options, and reads the files that they name. It fails if a file is missing or
  // bad.
  static absl::StatusOr<std::shared_ptr<TlsContext>> Open(const TlsOptions& options);

  // Returns a server session in accept state and without a BIO, or nullptr if memory runs out. The
  // caller frees it, and may use its app data. ALPN selects h2 if both sides offer it, and http/1.1
  // otherwise.
  ssl_st* NewSession(bool offers_http2) const;
  // Like NewSession, but returns a client session in connect state, without ALPN. The server must
  // pass the same checks as a client, and its certificate must match `host`. Also returns nullptr
  // if `host` is invalid.
  ssl_st* NewSessionTo(const std::string& host) const;

  // OnRejected sets a callback for each certificate that a handshake rejects. The callback runs on
  // the handshake's thread, and must be set before the first session. `fd` is the connection's
  // descriptor, or -1.
  struct Rejected {
    int fd;
    std::string subject;
    std::string issuer;
    std::string why;
  };
  void OnRejected(std::function<void(const Rejected&)> callback) {
    on_rejected_ = std::move(callback);
  }

  // Like OnRejected, for every certificate that is checked. The session keeps the result alive.
  struct Presented {
    int fd;
    std::string name;
    absl::Time end;
    std::string rejection;  // Empty if it is accepted.
  };
  using PresentedCallback = std::function<std::shared_ptr<void>(const Presented&)>;
  void OnPresented(PresentedCallback callback) { on_presented_ = std::move(callback); }

  // Reads the files again. The certificate with its key, the CAs and the revocation lists are
  // updated independently. If one of them is bad, its last good version stays in use, and the error
  // says so (TLS T5). `now` is the time at which the certificates are checked.
  absl::Status Reload(absl::Time now = absl::Now());

  // Also rejects these certificates, in place of those of the last call (TLS T16).
  void SetRevokedByCluster(std::shared_ptr<const base::CertificateSet> revoked);
  // Accepts only certificates that match one of these, or any if there are none. That replaces
  // TlsOptions::allowed_hostnames, and an open connection that no longer matches counts as revoked.
  void SetAllowedHostnames(const std::vector<std::string>& hostnames);
  const TlsOptions& options() const { return options_; }
  // Returns the entries of the lists in the file. The pointer changes only with the file.
  std::shared_ptr<const base::CertificateSet> revoked_by_file() const;
  // Returns the certificates that this side presents, and the trusted CAs that have issued them.
  base::CertificateSet OwnCertificates() const;

  // Returns a number that changes when the revoked certificates do. It costs one atomic load.
  uint64_t revocations_version() const { return revocations_version_.load(); }
  // Returns whether a certificate in the other end's chain is revoked. Call
  // it when revocations_version() has changed, and after a handshake during which it changed.
  bool IsRevoked(const ssl_st* session) const;
  // Returns the number of certificates that are on the file's lists, or that the cluster has
  // revoked and a trusted CA has issued. Returns nullopt if this side checks no certificates.
  std::optional<size_t> CountRevoked() const;

  // The period in which all certificates that are in use from one file are valid.
  struct Validity {
    std::string file;
    absl::Time begin = absl::InfinitePast();
    absl::Time end = absl::InfiniteFuture();
  };
  // Returns an entry for each file of this side's own certificates, and one for the trusted CAs.
  std::vector<Validity> validities() const;
  // Returns warnings about the parts of the current configuration that look like mistakes.
  std::vector<std::string> Warnings() const;
  // Returns whether there is a CA that `other` trusts and whose clients this context accepts too.
  bool AcceptsClientsOf(const TlsContext& other) const;

 private:
  struct State;

  TlsContext(TlsOptions options, std::string tls12_suites);
  std::shared_ptr<const State> state() const;
  std::shared_ptr<const base::CertificateSet> revoked_by_cluster() const;
  std::vector<std::string> allowed_hostnames() const;
  // Each of these leaves `state` unchanged if it fails.
  absl::Status LoadIdentity(size_t index, absl::Time now, State* state) const;
  absl::Status LoadAuthorities(absl::Time now, State* state) const;
  absl::Status LoadRevocations(State* state) const;
  absl::Status Rebuild(State next, State* state) const;
  static int VerifyOtherEnd(x509_store_ctx_st* verification, void* context);

  const TlsOptions options_;
  const std::string tls12_suites_;
  // Held while files are read. It is separate from mutex_, so that no handshake waits for a disk.
  std::mutex reload_mutex_;
  mutable std::mutex mutex_;
  std::shared_ptr<const State> state_;  // Guarded by mutex_, like the next two fields.
  std::shared_ptr<const base::CertificateSet> revoked_by_cluster_ =
      std::make_shared<base::CertificateSet>();
  std::vector<std::string> allowed_hostnames_ = options_.allowed_hostnames;
  std::atomic<uint64_t> revocations_version_ = 0;
  base::LogLimit rejection_log_limit_;
  std::function<void(const Rejected&)> on_rejected_;
  PresentedCallback on_presented_;
};

}  // namespace holdfast::server
