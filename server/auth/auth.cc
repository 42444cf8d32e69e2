#include "server/auth/auth.h"

#include <utility>

#include "server/auth/auth_service.h"
#include "server/metrics/metrics.h"

namespace holdfast::server {

Auth::Auth(AuthHost host, const Options& options)
    : host_(std::move(host)),
      identities_(host_, options.identities),
      pool_(host_.runtime, {.cost = options.bcrypt_cost}),
      desk_(&host_, &pool_, options.password_min_length),
      auth_(NewAuthService(&desk_, &logins_)),
      access_(NewAccessService(&desk_)),
      deny_file_(options.data_dir),
      upkeep_(&host_, &errands_, options.root_hash),
      recovery_(&host_, &errands_, options.data_dir) {
  LookAtDenyFile();  // The deny list must be in effect before the first call.
  deny_ticker_.emplace(host_.runtime, kLookInterval, [this] {
    LookAtDenyFile();
    identities_.ReloadJwtKeys();
  });
}

void Auth::OnServing(const std::vector<Url>&, const std::shared_ptr<LocalChannel>&) {
  errands_ticker_.emplace(host_.runtime, kLookInterval, [this] { RunErrands(); });
}

void Auth::RunErrands() {
  upkeep_.Step();
  recovery_.TakeRequest();
  recovery_.TellOfRecovery();
}

void Auth::LookAtDenyFile() {
  if (auto names = deny_file_.Look(*host_.machine->auth())) {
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
  registry->AddSamples(
      "holdfast_auth_logins_total", "Login attempts, by result.", MetricKind::kCounter, [=, this] {
        const Logins::Counts& counts = logins_.counts();
        return std::vector<MetricSample>{{{{"outcome", "hashed"}}, number(counts.hashed.value())},
                                         {{{"outcome", "proof"}}, number(counts.proof.value())},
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
  errands_.Stop();
  if (errands_ticker_.has_value()) errands_ticker_->Stop();
  recovery_.TellOfRecovery();
  pool_.Stop();
  logins_.Stop();
  desk_.Stop();
}

}  // namespace holdfast::server
