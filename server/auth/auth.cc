#include "server/auth/auth.h"

#include <utility>

#include "server/auth/auth_service.h"
#include "server/metrics/metrics.h"

namespace holdfast::server {

Auth::Auth(AuthHost host, const Options& options)
    : host_(std::move(host)),
      identities_(host_, options.identities),
      pool_(host_.runtime, {.cost = options.bcrypt_cost}),
      handler_(&host_, &pool_, options.password_min_length),
      revocations_(&host_, options.tls),
      readers_(&host_, options.tls.clients),
      auth_service_(NewAuthService(&handler_, &logins_)),
      access_service_(
          NewAccessService(&handler_, identities_.ended_tokens(), &revocations_, &readers_)),
      deny_file_(options.data_dir),
      maintenance_(&host_, &blocking_calls_, options.root_hash),
      recovery_(&host_, &blocking_calls_, options.data_dir) {
  ReloadDenyFile();  // The deny list must be in effect before the first call.
  deny_ticker_.emplace(host_.runtime, kPollInterval, [this] {
    ReloadDenyFile();
    identities_.ReloadJwtKeys();
  });
}

void Auth::OnServing(const std::vector<Url>&, const std::shared_ptr<LocalChannel>&) {
  background_ticker_.emplace(host_.runtime, kPollInterval, [this] { RunBackgroundTasks(); });
}

void Auth::RunBackgroundTasks() {
  maintenance_.Step();
  recovery_.ProcessRequest();
  recovery_.LogCompletedRecovery();
  revocations_.AddFromFiles();
}

void Auth::ReloadDenyFile() {
  const auto may_be_user = [tables = host_.machine->auth()](std::string_view name) {
    return !tables->enabled() || tables->FindUser(name) != nullptr;
  };
  if (auto names = deny_file_.ReadIfChanged(may_be_user)) {
    host_.Audit("deny-users-changed", {});
    host_.admission->SetDeniedUsers(*std::move(names));
  }
  deny_file_failing_ = deny_file_.failing();
}

void Auth::RegisterMetrics(MetricsRegistry* registry) {
  const auto number = [](uint64_t value) { return static_cast<double>(value); };
  registry->AddGauge("holdfast_auth_enabled", "1 if authentication is enabled, 0 otherwise.",
                     [=, this] { return number(host_.machine->auth()->enabled()); });
  registry->AddGauge("etcd_debugging_auth_revision", "The current revision of auth store.",
                     [=, this] { return number(host_.machine->auth()->state.revision()); });
  registry->AddSamples("holdfast_auth_logins_total", "Login attempts, by result.",
                       MetricKind::kCounter, [=, this] {
                         const Logins::Counts& counts = logins_.counts();
                         return std::vector<MetricSample>{
                             {{{"outcome", "hashed"}}, number(counts.hashed.value())},
                             {{{"outcome", "proof"}}, number(counts.reauthenticated.value())},
                             {{{"outcome", "failed"}}, number(counts.failed.value())}};
                       });
  registry->AddCounterOf("holdfast_auth_hashes_total", "Password hashes computed.",
                         [=, this] { return number(pool_.hashes()); });
  registry->AddGauge("holdfast_auth_checks_waiting", "Requests waiting for a password hash.",
                     [=, this] { return number(pool_.waiting()); });
  registry->AddGauge("holdfast_auth_deny_file_failing",
                     "1 while the deny-users file cannot be read.",
                     [=, this] { return number(deny_file_failing_); });
  registry->AddGauge("holdfast_auth_jwt_keys_failing",
                     "1 while the key files of --auth-token cannot be used.",
                     [=, this] { return number(identities_.jwt_keys_failing()); });
  registry->AddGauge("holdfast_auth_token_key_age_seconds",
                     "Age of the token signing key, by the time recorded in the Raft log.",
                     [=, this] { return number(TokenKeyAgeMs(*host_.machine) / 1000); });
  registry->AddCounterOf(
      "holdfast_auth_root_recoveries_total",
      "Number of times that a majority of the members has reset root's password.",
      [=, this] { return number(host_.machine->auth()->state.recoveries()); });
  const AuditLog* const audit = host_.audit;
  registry->AddGauge("holdfast_audit_failing", "1 while the audit log cannot be written.",
                     [=] { return number(audit != nullptr && audit->failing()); });
  registry->AddCounterOf("holdfast_audit_lost_total", "Audit log lines that were dropped.",
                         [=] { return number(audit != nullptr ? audit->lost() : 0); });
}

void Auth::Stop() {
  if (deny_ticker_.has_value()) deny_ticker_->Stop();
  blocking_calls_.Stop();
  revocations_.Stop();
  if (background_ticker_.has_value()) background_ticker_->Stop();
  recovery_.LogCompletedRecovery();
  pool_.Stop();
  logins_.Stop();
  handler_.Stop();
}

}  // namespace holdfast::server
