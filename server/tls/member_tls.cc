#include "server/tls/member_tls.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/log.h"
#include "base/strings.h"
#include "server/config/data_dir.h"

namespace holdfast::server {
namespace {

// Returns an empty string if the certificate is valid and does not expire soon.
std::string DateWarning(const TlsContext::Validity& validity, absl::Time now) {
  const auto text = [&](std::string_view verb, absl::Time time, std::string_view advice) {
    return fmt::format("a certificate in {} {} at {}: {}", validity.file, verb,
                       absl::FormatTime("%Y-%m-%d %H:%M:%S UTC", time, absl::UTCTimeZone()),
                       advice);
  };
  constexpr std::string_view kReplace = "replace it; the file is reloaded without a restart";
  if (validity.end <= now) return text("expired", validity.end, kReplace);
  if (validity.begin > now) return text("only becomes valid", validity.begin, "check the clocks");
  if (validity.end <= now + MemberTls::kWarnBeforeExpiry)
    return text("expires", validity.end, kReplace);
  return "";
}

TlsOptions PeerOptionsOf(const Config& config) {
  TlsOptions options = config.peer_tls;
  options.between_members = true;
  options.min_version = config.client_tls.min_version;
  options.max_version = config.client_tls.max_version;
  options.cipher_suites = config.client_tls.cipher_suites;
  // Includes http:// URLs, so that during a move to TLS the warning comes before `member update`.
  for (const Url& url : config.initial_advertise_peer_urls) options.own_hosts.push_back(url.host);
  return options;
}

}  // namespace

MemberTls::MemberTls(base::Runtime* runtime, const Config& config)
    : runtime_(runtime),
      exposures_{ExposuresOf(config, false), ExposuresOf(config, true)},
      browsers_(config) {}

absl::StatusOr<std::unique_ptr<MemberTls>> MemberTls::Open(base::Runtime* runtime,
                                                           const Config& config) {
  std::unique_ptr<MemberTls> tls(new MemberTls(runtime, config));
  absl::Status status;
  if (config.ServesTls()) {
    status = tls->OpenSide(config, config.client_tls, config.auto_tls, &tls->clients_);
  }
  if (status.ok() && config.HasPeerTls()) {
    status = tls->OpenSide(config, PeerOptionsOf(config), config.peer_auto_tls, &tls->peers_);
  }
  if (!status.ok()) return status;
  if (!tls->active_sides_.empty()) {
    tls->LogProblems(absl::OkStatus(), runtime->WallTime());
    // Skips the first tick, which fires immediately, when the files have only just been read.
    tls->ticker_.emplace(runtime, kReloadInterval, [self = tls.get(), first = true]() mutable {
      if (!std::exchange(first, false)) self->Refresh(self->runtime_->WallTime());
    });
  }
  return tls;
}

void MemberTls::SetRevoked(const std::shared_ptr<const base::CertificateSet>& revoked) const {
  for (const Side* side : active_sides_) side->context->SetRevokedByCluster(revoked);
}

void MemberTls::WarnOfExposures(bool auth_enabled) const {
  for (const Exposure& exposure : exposures_[auth_enabled]) {
    if (!exposure.warning.empty()) LOG_WARN("{}", exposure.warning);
  }
}

absl::Status MemberTls::OpenSide(const Config& config, TlsOptions options, bool auto_tls,
                                 Side* side) {
  if (auto_tls && options.cert_file.empty() && options.key_file.empty()) {
    const absl::StatusOr<std::unique_ptr<DataDir>> held = DataDir::HoldIfOurs(config.data_dir);
    if (!held.ok()) return held.status();
    const AutoTls& own = side->auto_tls.emplace(config, options.between_members);
    if (absl::Status status = own.Renew(runtime_->WallTime()); !status.ok()) return status;
    options.cert_file = own.cert_file();
    options.key_file = own.key_file();
    options.skip_verify = options.between_members;
    if (options.skip_verify) {
      LOG_WARN(
          "--peer-auto-tls encrypts traffic but does not verify certificates: any client that "
          "reaches the peer port can act as a member");
    } else {
      LOG_WARN(
          "--auto-tls encrypts traffic, but clients can verify this member's identity only with a "
          "copy of {}",
          options.cert_file);
    }
  } else if (auto_tls) {
    LOG_WARN("--{0}auto-tls has no effect when --{0}cert-file and --{0}key-file are set",
             options.between_members ? "peer-" : "");
  }
  absl::StatusOr<std::shared_ptr<TlsContext>> context = TlsContext::Open(options);
  if (!context.ok()) return context.status();
  side->context = *std::move(context);
  active_sides_.push_back(side);
  return absl::OkStatus();
}

std::vector<TlsContext::Validity> MemberTls::validities() const {
  std::vector<TlsContext::Validity> all;
  for (const Side* side : active_sides_) {
    for (const TlsContext::Validity& one : side->context->validities()) {
      const auto same = std::ranges::find(all, one.file, &TlsContext::Validity::file);
      if (same == all.end()) {
        all.push_back(one);
      } else if (one.end < same->end) {
        *same = one;
      }
    }
  }
  return all;
}

void MemberTls::Refresh(absl::Time now) {
  const std::lock_guard lock(refresh_mutex_);
  absl::Status status;
  for (const Side* side : active_sides_) {
    if (side->auto_tls.has_value()) status.Update(side->auto_tls->Renew(now));
    status.Update(side->context->Reload(now));
  }
  if (reload_failing_.exchange(!status.ok()) && status.ok()) {
    LOG_INFO("TLS: all files are valid again");
  }
  LogProblems(status, now);
}

void MemberTls::LogProblems(const absl::Status& reload, absl::Time now) {
  const std::map<std::string, absl::Time> before = std::exchange(logged_at_, {});
  const auto log_problem = [&](base::LogLevel level, const std::string& line) {
    if (line.empty() || logged_at_.contains(line)) return;
    const auto last = before.find(line);
    const bool due =
        last == before.end() || absl::AbsDuration(now - last->second) >= kRepeatInterval;
    if (due) base::Log(level, "TLS: {}", line);
    logged_at_[line] = due ? now : last->second;
  };
  if (!reload.ok()) {
    log_problem(base::LogLevel::kError,
                fmt::format("the last valid TLS files remain in use, but only until a restart: {}",
                            base::Message(reload)));
  }
  for (const Side* side : active_sides_) {
    for (const std::string& line : side->context->Warnings())
      log_problem(base::LogLevel::kWarn, line);
  }
  if (clients_.context != nullptr && peers_.context != nullptr &&
      peers_.context->AcceptsClientsOf(*clients_.context)) {
    log_problem(
        base::LogLevel::kWarn,
        "--peer-trusted-ca-file trusts a CA that is also in --trusted-ca-file, so a client can act "
        "as a member and bypass authentication: give the members a CA of their own, or restrict "
        "them with --peer-cert-allowed-cn or --peer-cert-allowed-hostname");
  }
  for (const TlsContext::Validity& validity : validities()) {
    log_problem(base::LogLevel::kWarn, DateWarning(validity, now));
  }
}

void MemberTls::RegisterMetrics(MetricsRegistry* registry, std::function<bool()> auth_enabled) {
  const auto samples_of_exposures = [this, auth_enabled = std::move(auth_enabled)] {
    std::vector<MetricSample> exposed;
    for (const Exposure& exposure : exposures_[auth_enabled()]) {
      exposed.push_back({{{"what", exposure.what}}, exposure.warning.empty() ? 0.0 : 1.0});
    }
    return exposed;
  };
  registry->AddSamples(
      "holdfast_exposed",
      "1 if other machines can reach a port that lacks the protection named by the label.",
      MetricKind::kGauge, samples_of_exposures);
  if (active_sides_.empty()) return;
  registry->AddSamples(
      "holdfast_tls_expiry_seconds",
      "Seconds until the first certificate in use from this file expires; "
      "negative once it has expired.",
      MetricKind::kGauge, [this] {
        std::vector<MetricSample> samples;
        for (const TlsContext::Validity& validity : validities()) {
          samples.push_back({{{"file", validity.file}},
                             absl::ToDoubleSeconds(validity.end - runtime_->WallTime())});
        }
        return samples;
      });
  registry->AddSamples("holdfast_tls_revoked_certificates",
                       "Revoked certificates of this port's CAs, in the cluster or in its file.",
                       MetricKind::kGauge, [this] {
                         std::vector<MetricSample> samples;
                         for (const Side* const side : active_sides_) {
                           const std::optional<size_t> count = side->context->CountRevoked();
                           if (!count.has_value()) continue;
                           samples.push_back({{{"port", side == &peers_ ? "peer" : "client"}},
                                              static_cast<double>(*count)});
                         }
                         return samples;
                       });
  registry->AddGauge(
      "holdfast_tls_reload_failing",
      "1 while a TLS file cannot be loaded and its last valid content remains in use.",
      [this] { return reload_failing_ ? 1.0 : 0.0; });
}

std::optional<HttpResponse> MemberTls::CheckBrowserRequest(
    const HttpRequest& request,
    std::vector<std::pair<std::string, std::string>>* response_headers) const {
  return browsers_.CheckRequest(request, response_headers);
}

}  // namespace holdfast::server
