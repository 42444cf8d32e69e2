#include "bench/drills/june_12_logins.h"

#include <utility>
#include <vector>

#include "bench/drills/etcd_reader.h"

namespace holdfast::bench {
namespace {

constexpr char kStartingService[] = "starting-service";

// Tries each endpoint once, as an EtcdReader does.
absl::Status LogInToEtcd(const std::vector<std::string>& endpoints, bool serializable) {
  absl::Status status;
  for (const std::string& endpoint : endpoints) {
    UserCalls calls(endpoint, "", EtcdReader::kTryTimeout);
    status = calls.LogIn(kStartingService);
    if (status.ok()) status = calls.Get(kConfigKey, serializable);
    if (status.ok()) break;
  }
  return status;
}

}  // namespace

absl::StatusOr<std::unique_ptr<StartingServices>> StartingServices::Start(DrillRun& run, bool etcd,
                                                                          double calls_per_second) {
  // etcd hashes the password at every login. At the default bcrypt cost, that would take a core
  // from the other rows.
  auto store = StartAuthStore(run, {.etcd = etcd, .args = {kCheapHashesFlag}}, {kStartingService});
  if (!store.ok()) return store.status();
  std::unique_ptr<StartingServices> services(new StartingServices());
  services->store_ = *std::move(store);
  const std::vector<std::string> endpoints = services->store_->direct();
  services->any_age_track_ = run.timeline().AddTrack("logins");
  if (!etcd) {
    services->any_age_ = std::make_unique<Caller>(
        calls_per_second, services->any_age_track_,
        [endpoints, &restarted = services->restarted_](int64_t) {
          const bool before = restarted;
          const absl::Status status =
              ReadWithNewClient(endpoints, kStartingService, EtcdReader::kDeadline);
          // A call that waited for the members to restart was not served during the outage.
          return restarted == before ? status : absl::UnavailableError("all servers were down");
        });
    return services;
  }
  const auto start = [&](Track* track, bool serializable) {
    return std::make_unique<Caller>(
        calls_per_second, track,
        [endpoints, serializable](int64_t) { return LogInToEtcd(endpoints, serializable); },
        ServedOrFailed);
  };
  services->linearizable_track_ = run.timeline().AddTrack("logins");
  services->any_age_ = start(services->any_age_track_, true);
  services->linearizable_ = start(services->linearizable_track_, false);
  return services;
}

void StartingServices::Stop() {
  any_age_->Stop();
  if (linearizable_ != nullptr) linearizable_->Stop();
}

absl::Status StartingServices::Restart() {
  restarted_ = true;
  return store_->Revive();
}

}  // namespace holdfast::bench
