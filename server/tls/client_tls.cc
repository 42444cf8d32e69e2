#include "server/tls/client_tls.h"

#include <fmt/format.h>

#include "absl/time/clock.h"
#include "base/log.h"
#include "base/strings.h"
#include "server/config/data_dir.h"

namespace holdfast::server {
namespace {

// Empty: there is time.
std::string DateWarning(const TlsContext::Validity& validity, absl::Time now) {
  const auto text = [&](std::string_view verb, absl::Time time, std::string_view advice) {
    return fmt::format("a certificate in {} {} at {}: {}", validity.file, verb,
                       absl::FormatTime("%Y-%m-%d %H:%M:%S UTC", time, absl::UTCTimeZone()),
                       advice);
  };
  constexpr std::string_view kReplace = "replace it; the file is read again without a restart";
  if (validity.end <= now) return text("ended", validity.end, kReplace);
  if (validity.begin > now) return text("begins only", validity.begin, "check the clocks");
  if (validity.end <= now + ClientTls::kWarnBeforeEnd) return text("ends", validity.end, kReplace);
  return "";
}

}  // namespace

ClientTls::ClientTls(const Config& config)
    : exposures_{ExposuresOf(config, false), ExposuresOf(config, true)}, browsers_(config) {}

absl::StatusOr<std::unique_ptr<ClientTls>> ClientTls::Open(const Config& config) {
  std::unique_ptr<ClientTls> tls(new ClientTls(config));
  if (config.ServesTls()) {
    if (absl::Status status = tls->OpenContext(config); !status.ok()) return status;
    tls->Report(absl::OkStatus(), absl::Now());
    // The first tick comes at once, and the files have only just been read.
    tls->ticker_.emplace(kReloadInterval, [self = tls.get(), first = true]() mutable {
      if (!std::exchange(first, false)) self->Refresh(absl::Now());
    });
  }
  return tls;
}

void ClientTls::WarnOfExposures(bool auth_enabled) const {
  for (const Exposure& exposure : exposures_[auth_enabled]) {
    if (!exposure.warning.empty()) LOG_WARN("{}", exposure.warning);
  }
}

absl::Status ClientTls::OpenContext(const Config& config) {
  TlsOptions options = config.client_tls;
  if (config.auto_tls && options.cert_file.empty() && options.key_file.empty()) {
    const absl::StatusOr<std::unique_ptr<DataDir>> held = DataDir::HoldIfOurs(config.data_dir);
    if (!held.ok()) return held.status();
    const AutoTls& own = auto_tls_.emplace(config);
    if (absl::Status status = own.Renew(absl::Now()); !status.ok()) return status;
    options.cert_file = own.cert_file();
    options.key_file = own.key_file();
    LOG_WARN(
        "--auto-tls encrypts, and proves this member's identity to nobody who has no copy of {}",
        options.cert_file);
  } else if (config.auto_tls) {
    LOG_WARN("--auto-tls has no effect beside --cert-file and --key-file");
  }
  absl::StatusOr<std::shared_ptr<TlsContext>> context = TlsContext::Open(options);
  if (!context.ok()) return context.status();
  context_ = *std::move(context);
  return absl::OkStatus();
}

void ClientTls::Refresh(absl::Time now) {
  const std::lock_guard lock(refresh_mutex_);
  absl::Status status = auto_tls_.has_value() ? auto_tls_->Renew(now) : absl::OkStatus();
  status.Update(context_->Reload());
  if (reload_failing_.exchange(!status.ok()) && status.ok()) {
    LOG_INFO("TLS: all files are good again");
  }
  Report(status, now);
}

void ClientTls::Report(const absl::Status& reload, absl::Time now) {
  const std::map<std::string, absl::Time> before = std::exchange(said_, {});
  const auto say = [&](base::LogLevel level, const std::string& line) {
    if (line.empty()) return;
    const auto last = before.find(line);
    const bool due =
        last == before.end() || absl::AbsDuration(now - last->second) >= kRepeatInterval;
    if (due) base::Log(level, "TLS: {}", line);
    said_[line] = due ? now : last->second;
  };
  if (!reload.ok()) {
    say(base::LogLevel::kError,
        fmt::format("what was last read well stays in use, but a restart would fail: {}",
                    base::Message(reload)));
  }
  for (const std::string& warning : context_->Warnings()) say(base::LogLevel::kWarn, warning);
  for (const TlsContext::Validity& validity : context_->validities()) {
    say(base::LogLevel::kWarn, DateWarning(validity, now));
  }
}

void ClientTls::RegisterMetrics(MetricsRegistry* registry, std::function<bool()> auth_enabled) {
  const auto samples_of_exposures = [this, auth_enabled = std::move(auth_enabled)] {
    std::vector<MetricSample> exposed;
    for (const Exposure& exposure : exposures_[auth_enabled()]) {
      exposed.push_back({{{"what", exposure.what}}, exposure.warning.empty() ? 0.0 : 1.0});
    }
    return exposed;
  };
  registry->AddSamples("holdfast_exposed", "1 if this lies open to other machines.",
                       MetricKind::kGauge, samples_of_exposures);
  if (context_ == nullptr) return;
  registry->AddSamples("holdfast_tls_expiry_seconds",
                       "Seconds until the first of the certificates in use from this file ends; "
                       "below 0 once it has.",
                       MetricKind::kGauge, [this] {
                         std::vector<MetricSample> samples;
                         for (const TlsContext::Validity& validity : context_->validities()) {
                           samples.push_back({{{"file", validity.file}},
                                              absl::ToDoubleSeconds(validity.end - absl::Now())});
                         }
                         return samples;
                       });
  registry->AddGauge("holdfast_tls_reload_failing",
                     "1 while a file of TLS cannot be used, and its last good content serves.",
                     [this] { return reload_failing_ ? 1.0 : 0.0; });
}

std::optional<HttpResponse> ClientTls::Screen(
    const HttpRequest& request,
    std::vector<std::pair<std::string, std::string>>* answer_headers) const {
  if (context_ == nullptr) return std::nullopt;  // TLS T1
  return browsers_.Screen(request, answer_headers);
}

}  // namespace holdfast::server
