// A member's TLS, for clients and between members (docs/internals/tls.md): opens the files, keeps
// them fresh, says what ends soon and what lies open, and screens what browsers send.
//
// Threads: all; beside an https:// URL also a timer, until it is destroyed.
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
#include "wire/http_message.h"
#include "wire/tls/tls_context.h"

namespace holdfast::server {

class MemberTls {
 public:
  static constexpr absl::Duration kReloadInterval = absl::Seconds(10);
  static constexpr absl::Duration kWarnBeforeEnd = absl::Hours(24 * 14);
  // Of a line about something that has stayed wrong.
  static constexpr absl::Duration kRepeatInterval = absl::Hours(6);

  // For every member, with TLS or without: after its ports are checked and BEFORE its data
  // directory is opened, so that a bad file shows while the disk is untouched. Only --auto-tls and
  // --peer-auto-tls write: they take the directory's lock for a moment.
  static absl::StatusOr<std::unique_ptr<MemberTls>> Open(base::Runtime* runtime,
                                                         const Config& config);

  // nullptr unless Config::ServesTls().
  std::shared_ptr<TlsContext> context() const { return clients_.context; }
  // nullptr unless Config::HasPeerTls(). One context knows both ends of a handshake.
  std::shared_ptr<TlsContext> peer_accepting() const { return peers_.context; }
  std::shared_ptr<TlsContext> peer_dialing() const { return peers_.context; }
  // This outlives the registry's last scrape.
  void RegisterMetrics(MetricsRegistry* registry, std::function<bool()> auth_enabled);
  // TLS T9. Once the store says whether auth is on.
  void WarnOfExposures(bool auth_enabled) const;

  // For each HTTP request, OPTIONS too; HTTP/2's :authority is its Host. A value is the answer.
  // What is appended to `answer_headers` goes with whatever answer follows, that one too.
  std::optional<HttpResponse> Screen(
      const HttpRequest& request,
      std::vector<std::pair<std::string, std::string>>* answer_headers) const;

  // What its timer does each kReloadInterval.
  void Refresh(absl::Time now);

 private:
  struct Side {
    std::optional<AutoTls> auto_tls;
    std::shared_ptr<TlsContext> context;
  };

  MemberTls(base::Runtime* runtime, const Config& config);
  absl::Status OpenSide(const Config& config, TlsOptions options, bool auto_tls, Side* side);
  // Each file once, though both sides may use it.
  std::vector<TlsContext::Validity> validities() const;
  void Report(const absl::Status& reload, absl::Time now);

  base::Runtime* const runtime_;
  const std::array<std::vector<Exposure>, 2> exposures_;  // with auth off, and on
  const BrowserRules browsers_;
  Side clients_;
  Side peers_;
  std::vector<const Side*> open_;  // those with a context
  std::atomic<bool> reload_failing_ = false;
  std::mutex refresh_mutex_;
  std::map<std::string, absl::Time> said_;  // what is wrong now, and when that was last logged
  std::optional<base::Ticker> ticker_;      // last: it uses all the others
};

}  // namespace holdfast::server
