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

absl::StatusOr<std::unique_ptr<LoginTown>> LoginTown::Start(DrillRun& run, bool etcd,
                                                            double calls_per_second) {
  // etcd hashes the password at every login. At the default bcrypt cost, that would take a core
  // from the other rows.
  auto store = StartAuthStore(run, {.etcd = etcd, .args = {kCheapHashesFlag}}, {kStartingService});
  if (!store.ok()) return store.status();
  std::unique_ptr<LoginTown> town(new LoginTown());
  town->store_ = *std::move(store);
  const std::vector<std::string> endpoints = town->store_->direct();
  town->any_age_track_ = run.timeline().AddTrack("logins");
  if (!etcd) {
    town->any_age_ = std::make_unique<Caller>(
        calls_per_second, town->any_age_track_,
        [endpoints, &restarted = town->restarted_](int64_t) {
          const bool before = restarted;
          const absl::Status status =
              StartAndRead(endpoints, kStartingService, EtcdReader::kDeadline);
          // A call that waited for the members to restart was not served during the outage.
          return restarted == before ? status : absl::UnavailableError("all servers were down");
        });
    return town;
  }
  const auto start = [&](Track* track, bool serializable) {
    return std::make_unique<Caller>(
        calls_per_second, track,
        [endpoints, serializable](int64_t) { return LogInToEtcd(endpoints, serializable); },
        ServedOrFailed);
  };
  town->linearizable_track_ = run.timeline().AddTrack("logins");
  town->any_age_ = start(town->any_age_track_, true);
  town->linearizable_ = start(town->linearizable_track_, false);
  return town;
}

void LoginTown::Stop() {
  any_age_->Stop();
  if (linearizable_ != nullptr) linearizable_->Stop();
}

absl::Status LoginTown::Restart() {
  restarted_ = true;
  return store_->Revive();
}

}  // namespace holdfast::bench
