// Manages a member's TLS, for clients and between members (docs/internals/tls.md). It loads and
// reloads the certificate files, warns about expiring certificates and unprotected ports, and
// checks requests from browsers.
//
// Thread-safe. If the member has an https:// URL, a timer runs until this object is destroyed.
#pragma once

#include <array>
#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "base/timer.h"
#include "server/config/config.h"
#include "server/metrics/metrics.h"
#include "server/tls/auto_tls.h"
#include "server/tls/browser_rules.h"
#include "server/tls/exposure.h"
#include "wire/http/http_message.h"
#include "wire/tls/tls_context.h"

namespace holdfast::server {

class MemberTls {
 public:
  static constexpr absl::Duration kReloadInterval = absl::Seconds(10);
  static constexpr absl::Duration kWarnBeforeExpiry = absl::Hours(24 * 14);
  // A warning about a problem that persists is logged again after this time.
  static constexpr absl::Duration kRepeatInterval = absl::Hours(6);

  // Every member calls this, with or without TLS. Call it after the ports are checked and before
  // the data directory is opened, so that a bad file is reported while the disk is still untouched.
  // Only --auto-tls and --peer-auto-tls write files, for which they briefly lock the directory.
  static absl::StatusOr<std::unique_ptr<MemberTls>> Open(base::Runtime* runtime,
                                                         const Config& config);

  // Returns the context for client ports, or nullptr unless Config::ServesTls().
  std::shared_ptr<TlsContext> context() const { return clients_.context; }
  // Return the context for incoming and outgoing peer connections, or nullptr unless
  // Config::HasPeerTls(). One context serves both directions.
  std::shared_ptr<TlsContext> peer_accepting() const { return peers_.context; }
  std::shared_ptr<TlsContext> peer_connecting() const { return peers_.context; }
  // Makes both sides reject the certificates that the cluster has revoked.
  void SetRevoked(const std::shared_ptr<const base::CertificateSet>& revoked) const;
  // This object must outlive the registry's last scrape. `auth_enabled` returns whether auth is
  // currently enabled, for the metric of unprotected ports.
  void RegisterMetrics(MetricsRegistry* registry, std::function<bool()> auth_enabled);
  // Logs a warning for each unprotected port (TLS T9). Call it once the store shows whether auth is
  // enabled.
  void WarnOfExposures(bool auth_enabled) const;

  // Rejects cross-site and DNS rebinding requests, and implements CORS (BrowserRules). Call it for
  // every HTTP request, including OPTIONS, with HTTP/2's :authority as the Host. If it returns a
  // response, send that instead of handling the request. Headers appended to `response_headers`
  // belong on the response in either case.
  std::optional<HttpResponse> CheckBrowserRequest(
      const HttpRequest& request,
      std::vector<std::pair<std::string, std::string>>* response_headers) const;

  // Renews self-signed certificates, reloads the files and logs problems. The timer calls this
  // every kReloadInterval.
  void Refresh(absl::Time now);

 private:
  struct Side {
    std::optional<AutoTls> auto_tls;
    std::shared_ptr<TlsContext> context;
  };

  MemberTls(base::Runtime* runtime, const Config& config);
  absl::Status OpenSide(const Config& config, TlsOptions options, bool auto_tls, Side* side);
  // Returns one entry per file, even if both the client and the peer side use it.
  std::vector<TlsContext::Validity> validities() const;
  void LogProblems(const absl::Status& reload, absl::Time now);

  base::Runtime* const runtime_;
  const std::array<std::vector<Exposure>, 2> exposures_;  // Indexed by whether auth is enabled.
  const BrowserRules browsers_;
  Side clients_;
  Side peers_;
  std::vector<const Side*> active_sides_;  // The sides that have a context.
  std::atomic<bool> reload_failing_ = false;
  std::mutex refresh_mutex_;
  // The current problems, and when each was last logged.
  std::map<std::string, absl::Time> logged_at_;
  std::optional<base::Ticker> ticker_;  // Declared last, because it uses the members above.
};

}  // namespace holdfast::server
