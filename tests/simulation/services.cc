// Steps that run services with a mirror and disturb them, and the checks that those services make
// as they read.
//
// There are four kinds of service. An application uses /config/app/, and the run's kind of bad
// value harms it. An idle service and a short job mirror the same prefix without using it. A
// gateway mirrors credentials with a fail-closed policy.
#include <unistd.h>

#include <algorithm>
#include <ranges>
#include <utility>

#include "base/strings.h"
#include "client/disk/cache_directory.h"
#include "client/disk/change_log.h"
#include "client/process/orderly_exit.h"
#include "holdfast/client.h"
#include "tests/simulation/steps.h"
#include "tests/simulation/values.h"
#include "tests/simulation/world.h"

namespace holdfast::simulation {
namespace {

constexpr absl::Duration kRequestInterval = absl::Milliseconds(250);
// Reads that show nothing new are recorded only this often.
constexpr absl::Duration kRecordInterval = absl::Seconds(2);
// A service keeps calling MarkBad for this long after its last error.
constexpr absl::Duration kErrorMemory = absl::Seconds(5);
constexpr absl::Duration kHeartbeatWithin = absl::Seconds(2);
constexpr absl::Duration kHangNoticedAfter = absl::Seconds(60);
constexpr absl::Duration kTrialAgeMax = absl::Seconds(75);
constexpr absl::Duration kGatewayAgeMax = absl::Seconds(15);
// The library waits this long to send its farewell, which reports an orderly exit. It does not wait
// while another client is open.
constexpr absl::Duration kFarewellTime = absl::Milliseconds(250);

// The number of cache files that the services ask for.
constexpr int kCacheFiles = 3;
// An operator would call it a crash loop if a value crashes a service again within this time, or
// more than kRetriesMax more times without ever longer pauses.
constexpr absl::Duration kCrashLoopTime = absl::Seconds(55);
constexpr int kRetriesMax = 3;
constexpr int kCrashed = 134;
constexpr char kOverriddenKey[] = "/config/free/k0";

const State kTrialServed("a mirror serves a trial");
const State kOverrideServed("a mirror serves an override");
const State kStartsFromChangeLog("a service starts from a disk cache with a change log");
const State kStartsFromDisk("a service starts from its disk cache");
const State kUpdateRejected("a mirror holds back an update");
const State kGatewayFailsClosed("a fail-closed mirror refuses a read");

// Returns how many retries fit into `time` if the pause before each is doubled, up to an hour.
int RetriesWithin(absl::Duration time) {
  int retries = 0;
  for (absl::Duration pause = kCrashLoopTime; time >= pause; ++retries) {
    time -= pause;
    pause = std::min(2 * pause, absl::Hours(1));
  }
  return retries;
}

// Returns true if a key that had changed by the revision `from` was written again by `to`.
bool IsConfigRewritten(const Timeline& timeline, int64_t from, int64_t to) {
  return std::ranges::any_of(std::views::keys(timeline.keys()), [&](const std::string& key) {
    const Version* const before = timeline.Find(key, from);
    return key.starts_with(kConfig) && before != nullptr && timeline.Find(key, to) != before;
  });
}

class ServiceProcess {
 public:
  ServiceProcess(World& world, Service& service, Dice dice)
      : world_(world), service_(service), dice_(dice) {}

  int Run() {
    absl::StatusOr<std::unique_ptr<Client>> opened = Client::Open(Options());
    if (service_.kind != Service::Kind::kGateway) {
      Judge<"G16/service-cannot-start">()
          .Unless(!service_.has_data, "it has never had valid data")
          .When(!world_.seen.harms.empty(), "after-harm")
          .Expect(opened.ok(), "{}", opened.status().ToString());
    }
    if (!opened.ok()) return 1;
    client_ = *std::move(opened);
    const Moment job_ends =
        service_.kind == Service::Kind::kJob ? Now() + dice_.Seconds(1, 6) : kNever;
    for (; service_.order == Service::Order::kNone && Now() < job_ends; Sleep(kRequestInterval)) {
      service_.kind == Service::Kind::kGateway ? CheckCredential() : ReadConfiguration();
    }
    if (service_.order == Service::Order::kExitWithoutClose) {
      // This imitates exit(0). The real call would end all simulated processes.
      internal::PrepareOrderlyExit();
      _exit(0);
    }
    if (Now() >= job_ends && dice_.OneIn(2)) {
      LogStory("fails for its own reasons");
      world_.seen.incidents.push_back({Incident::Kind::kFailedJob, name_, Now()});
      _exit(1);
    }
    if (Now() >= job_ends)
      world_.seen.incidents.push_back({Incident::Kind::kRestart, name_, Now()});
    client_.reset();
    Sleep(kFarewellTime);
    return 0;
  }

 private:
  ClientOptions Options() {
    ClientOptions options = world_.LibraryOptions();
    options.name = name_.substr(0, name_.find_first_of("0123456789"));
    if (service_.kind == Service::Kind::kGateway) {
      const Policy closed = Policy::FailClosedAfter(kGatewayAgeMax, min_proof_);
      options.prefixes.push_back({kCredentials, Policy(closed).Validate(std::bind_front(
                                                    &ServiceProcess::Validate, this))});
      // The gateway has started too late for `rule set` to reject the prefix.
      if (world_.is_staged) options.prefixes.push_back({kAppConfig, closed});
      return options;
    }
    Policy policy = Policy::Latest();
    if (world_.settings.has_guards()) {
      policy = Policy::FailStatic()
                   .Probation(world_.settings.probation)
                   .Disk(options.disk_dir, kCacheFiles);
    }
    if (service_.kind == Service::Kind::kApplication)
      policy.Validate(std::bind_front(&ServiceProcess::Validate, this));
    if (!service_.takes_trials) policy.NoTrials();
    options.prefixes.push_back({kConfig, policy});
    return options;
  }

  absl::Status Validate(const MirrorSnapshot&, const MirrorSnapshot& after) {
    for (const Entry& entry : after.Entries()) {
      if (!entry.value.starts_with("invalid")) continue;
      const bool is_committed =
          std::ranges::any_of(world_.cluster.store().timeline.VersionsOf(entry.key),
                              [&](const Version& version) { return version.value == entry.value; });
      RecordHarm(entry.value, /*on_trial=*/!is_committed);
      return absl::InvalidArgumentError(entry.value);
    }
    return absl::OkStatus();
  }

  void RecordHarm(const std::string& value, bool on_trial) {
    if (service_.kind != Service::Kind::kApplication || !harmed_by_.insert(value).second) return;
    LogStory("is harmed by {}{}", value, on_trial ? ", on trial" : "");
    world_.seen.harms.push_back({value, ThisProcess()->id, on_trial, Now()});
  }

  ObservedRead ReadingOf(const std::string& range, const std::string& mirror,
                         const Freshness& fresh) const {
    if (fresh.source() == Source::kDisk) kStartsFromDisk.Reach();
    if (fresh.superseded()) kUpdateRejected.Reach();
    return {.user = fmt::format("the mirror of {} in process {} of {}", mirror, ThisProcess()->id,
                                name_),
            .path = name_,
            .range = range,
            .began = Now(),
            .ended = Now(),
            .revision = static_cast<int64_t>(fresh.revision()),
            .from_mirror = true,
            .age = fresh.proof() == Proof::kProven ? fresh.MaxAge() : absl::InfiniteDuration()};
  }

  void ReadConfiguration() {
    Mirror& mirror = *client_->mirror(kConfig);
    if (service_.kind == Service::Kind::kApplication) mirror.Heartbeat(kHeartbeatWithin);
    if (service_.lifts_quarantine) mirror.MarkAccepted(mirror.status().refused_revision);
    const Result<MirrorSnapshot> read = mirror.Snapshot();
    if (!Judge<"G16/mirror-fails-read">().Expect(read.ok(), "{}", read.status().ToString())) return;
    service_.has_data =
        service_.has_data || (harmed_by_.empty() && Now() - first_read_at_ > kCachingTime);
    if (first_read_at_ == kNever) {
      first_read_at_ = Now();
      const internal::CachePlace place = {name_ + "/cache", internal::CacheStem(kConfig)};
      const auto files = internal::ListCacheFiles(place.dir, place.stem);
      if (read->fresh.source() == Source::kDisk && files.ok()) {
        auto log = internal::ChangeLog::Open(place, files->NewestNumber());
        if (log.ok() && log->ReadOn().ok() && log->steps().size() > 1) kStartsFromChangeLog.Reach();
      }
    }
    ObservedRead reading = ReadingOf(kConfig, kConfig, read->fresh);
    for (const Entry& entry : read->value.Entries())
      reading.values[entry.key] = AbbreviateValue(entry.value);
    trial_since_ = read->fresh.trial() ? std::min(trial_since_, Now()) : kNever;
    if (read->fresh.trial()) {
      last_trial_at_ = Now();
      MarkTrial(mirror, reading);
    }
    const auto overridden = reading.values.find(kOverriddenKey);
    if (overridden != reading.values.end() && overridden->second.starts_with("override") &&
        mirror.status().overridden) {
      kOverrideServed.Reach();
      reading.marked.insert(kOverriddenKey);
      Judge<"G4/override-has-an-age">().Expect(reading.age == absl::InfiniteDuration(), "{}",
                                               SecondsText(reading.age));
    }
    if (began_ > service_.overridden_since && previous_ == nullptr) {
      Judge<"G11/override-is-ignored">()
          .Unless(world_.overrides.count() > 1, "another command may have cleared it")
          .When(!world_.seen.harms.empty() || world_.guarded.count() > 0, "after-rejection")
          .Expect(reading.marked.contains(kOverriddenKey), "by the first read");
    }
    const bool is_new = previous_ == nullptr || previous_->values != reading.values;
    if (is_new && service_.kind == Service::Kind::kApplication)
      LogStory("serves {}", Summary(reading.values));
    if (is_new || Now() - previous_->ended >= kRecordInterval) {
      if (previous_ != nullptr) CheckDirection(reading);
      service_.last_read = previous_ = &world_.seen.reads.emplace_back(reading);
    }
    if (service_.kind == Service::Kind::kApplication && !service_.lifts_quarantine)
      UseConfiguration(reading);
  }

  // Marks the keys of the read that come from a trial. A trial may show only what its rollout
  // proposes.
  void MarkTrial(const Mirror& mirror, ObservedRead& reading) const {
    kTrialServed.Reach();
    Judge<"G9/trial-outlives-the-quorum">()
        .Unless(reading.age == absl::InfiniteDuration(), "the read has no proven age")
        .Expect(std::min(reading.age, Now() - trial_since_) <= kTrialAgeMax,
                "it served a trial on data that was {} old", SecondsText(reading.age));
    const Timeline& timeline = world_.cluster.store().timeline;
    const std::string set = fmt::format("holdfast/sets/{}/", mirror.status().trial);
    // A mirror that rejects the stored data tries the change together with that data.
    if (const auto rejected = static_cast<int64_t>(mirror.status().refused_revision)) {
      Values keys = timeline.ValuesAt(kConfig, reading.revision);
      keys.insert(reading.values.begin(), reading.values.end());
      for (const auto& [key, value] : keys) {
        const Version* const newest = timeline.Find(key, rejected);
        if (newest != nullptr && newest->revision > reading.revision) reading.marked.insert(key);
      }
    }
    for (const Command& command : world_.seen.commands) {
      for (const auto& [key, desired_value] : command.desired) {
        const auto shown = reading.values.find(key);
        if (desired_value !=
            (shown == reading.values.end() ? std::nullopt : std::optional(shown->second)))
          continue;
        const std::vector<Version>& proposed = timeline.VersionsOf(set + key);
        const bool is_of_trial =
            !proposed.empty() &&
            proposed.front().value == (desired_value.has_value() ? "+" + *desired_value : "-");
        // The timeline may lack the proposal after a recovery or a compaction, or not have it yet.
        const bool is_unknown = world_.StoreDuring(trial_since_ - reading.age, Now()) == nullptr ||
                                timeline.NextChange(set, 0) == nullptr;
        if (is_of_trial || is_unknown) reading.marked.insert(key);
      }
    }
  }

  // Checks the read against the previous one. Within one process and one store, a mirror must
  // not return to older data (G5).
  void CheckDirection(const ObservedRead& reading) const {
    // After a full sync, an approval also covers the later changes that were compacted with it.
    const bool may_be_approved = world_.has_approved && world_.compactions.Overlap(-kNever, Now());
    const bool is_one_store =
        world_.StoreOf(reading) != nullptr && world_.StoreOf(reading) == world_.StoreOf(*previous_);
    if (world_.settings.has_guards() && world_.guarded.count() > 0) {
      Judge<"G9/guard-lets-deletion-pass">()
          .Unless(!is_one_store, kBetweenStores)
          .When(may_be_approved, "after-approval-and-compaction")
          .Expect(!reading.values.empty() || previous_->values.empty(), "it served no keys");
      Judge<"G9/guard-lets-growth-pass">()
          .Unless(!is_one_store, kBetweenStores)
          .Unless(world_.growth_approved_at != kNever, "the operator has approved it")
          .Expect(!reading.values.contains(kLargeKey) || previous_->values.contains(kLargeKey),
                  "it served {}", kLargeKey);
    }
    Judge<"G5/mirror-goes-back">()
        .Unless(!is_one_store, kBetweenStores)
        .Expect(reading.revision >= previous_->revision, "it went from revision {} to {}",
                previous_->revision, reading.revision);
  }

  void UseConfiguration(const ObservedRead& reading) {
    for (const auto& [key, value] : reading.values) {
      if (!IsHarmful(value)) continue;
      RecordHarm(value, reading.marked.contains(key));
      service_.harmed_by.insert(value);
      switch (world_.settings.harm_kind) {
        case HarmKind::kCrash:
          if (world_.settings.has_guards() && !reading.marked.contains(key))
            CheckCrashLoop(key, reading);
          _exit(kCrashed);
        case HarmKind::kHang:
          Sleep(kHangNoticedAfter);
          _exit(kKilled);
        case HarmKind::kErrors:
          errors_until_ = Now() + kErrorMemory;
          break;
        case HarmKind::kInvalid:
          Judge<"G5/rejected-data-is-served">().Expect(false, "it served {}", value);
      }
    }
    const absl::Duration served_well =
        harmed_by_.empty() ? Now() - began_ - kRecordInterval : absl::ZeroDuration();
    // No data passes its probation while an override or a trial is active.
    const absl::Duration proven = std::min({served_well, Now() - service_.override_cleared_at,
                                            Now() - last_trial_at_ - kRecordInterval});
    service_.has_good_data = service_.has_good_data || (proven > world_.settings.probation &&
                                                        Now() < service_.overridden_since);
    if (Now() < errors_until_) client_->mirror(kConfig)->MarkBad("many requests fail");
  }

  // After a crash, the next process must quarantine the value, unless there is no other data to
  // serve. Before any data has passed its probation, it may try each of its cache files.
  void CheckCrashLoop(const std::string& key, const ObservedRead& reading) const {
    const std::string& value = reading.values.at(key);
    const Timeline& timeline = world_.cluster.store().timeline;
    const Version* const version = timeline.Find(key, reading.revision);
    if (version == nullptr || version->value != value) return;
    std::vector<Service::Crash>& crashes = service_.crashes[version->revision];
    // A later write of a held key ends a hold, and so does an approval.
    std::erase_if(crashes, [&](const Service::Crash& crash) {
      return IsConfigRewritten(timeline, crash.revision, reading.revision);
    });
    const int at_once =
        (service_.has_good_data ? 1 : kCacheFiles + 1) + (world_.has_approved ? 1 : 0);
    crashes.push_back({Now(), reading.revision});
    const auto recent = std::ranges::count_if(
        crashes, [](const Service::Crash& crash) { return Now() - crash.at < kCrashLoopTime; });
    const int retries = std::max(kRetriesMax, RetriesWithin(Now() - crashes.front().at));
    Judge<"G9/service-crashes-again">()
        .Unless(!service_.has_data, "it has never had valid data")
        .Unless(world_.StoreDuring(version->seen_at - world_.settings.probation, Now()) == nullptr,
                kBetweenStores)
        .Expect(recent <= at_once && std::ssize(crashes) <= at_once + retries,
                "it crashed on {} again", value);
  }

  // A gateway must serve while the cluster is healthy, and for as long as its policy allows.
  void CheckGatewayServes(const absl::Status& status) const {
    const Moment proven_at = previous_ != nullptr ? previous_->ended - previous_->age : -kNever;
    const bool is_too_old = Now() - proven_at > kGatewayAgeMax - kRequestInterval;
    const Case check = is_too_old ? Judge<"G17/fail-closed-mirror-fails-read">()
                                  : Judge<"G16/fail-closed-mirror-fails-read">();
    check
        .Unless(world_.invalid_credentials.Overlap(proven_at - kRevocationTime, Now()),
                "its validator may reject the stored data")
        .Unless(world_.StoreDuring(proven_at, Now()) == nullptr, kBetweenStores)
        .Unless(is_too_old && !world_.IsHealthy(Now(), Now()),
                "its data is older than its policy allows")
        .Expect(status.ok(), "{}", status.ToString());
  }

  void CheckCredential() {
    if (const Mirror* const staged = client_->mirror(kAppConfig)) {
      const auto read = staged->Snapshot();
      if (read.ok())
        world_.seen.served_fail_closed.insert(static_cast<int64_t>(read->fresh.revision()));
    }
    const std::string key = fmt::format("{}k{}", kCredentials, dice_.Below(kCredentialKeys));
    const Result<std::optional<Entry>> read = client_->mirror(kCredentials)->Get(key);
    CheckGatewayServes(read.status());
    if (!read.ok()) return kGatewayFailsClosed.Reach();
    Judge<"G6/fail-closed-mirror-lacks-proof">().Expect(
        read->fresh.proof() <= min_proof_ &&
            read->fresh.MaxAge() <= kGatewayAgeMax + kRequestInterval,
        "it served {}", key);
    ObservedRead& reading =
        world_.seen.reads.emplace_back(ReadingOf(key, kCredentials, read->fresh));
    if (read->value.has_value()) reading.values[key] = read->value->value;
    service_.last_read = previous_ = &reading;
    reading.requirements.push_back({.check = Judge<"G6/fail-closed-mirror-is-too-old">(),
                                    .time = Now() - kGatewayAgeMax - kFreshWithin});
    const Store* const store = world_.StoreOf(reading);
    const ObservedRead& newest = service_.newest_read != nullptr ? *service_.newest_read : reading;
    const bool is_one_store = store != nullptr && store == world_.StoreOf(newest);
    const Case undone = Judge<"G6/revocation-is-undone">()
                            .Unless(!is_one_store, kBetweenStores)
                            .When(service_.host->booted_at > newest.ended, "after-power-cut");
    reading.requirements.push_back({.check = undone, .revision = newest.revision});
    if (!is_one_store || reading.revision >= newest.revision) service_.newest_read = &reading;
    const Case delayed = Judge<"G6/revocation-is-delayed">().Unless(
        !world_.IsHealthy(Now() - kRevocationTime, Now()), kDuringFault);
    reading.requirements.push_back({.check = delayed, .time = Now() - kRevocationTime});
  }

  World& world_;
  Service& service_;
  Dice dice_;
  const std::string name_ = service_.host->name;
  const Moment began_ = Now();
  const Proof min_proof_ = dice_.Pick({Proof::kProven, Proof::kEstimated, Proof::kEstimated});
  const ObservedRead* previous_ = nullptr;
  std::set<std::string> harmed_by_;
  Moment first_read_at_ = kNever;
  Moment errors_until_;
  Moment trial_since_ = kNever;
  Moment last_trial_at_ = -kNever;
  std::unique_ptr<Client> client_;
};

void StartService(World& world, Service::Kind kind, std::string_view stem, Dice dice) {
  Service& service = world.services.emplace_back();
  service.kind = kind;
  service.host = world.AddClientHost(stem, dice);
  service.host->may_lose_power = true;
  service.started_at = Now();
  service.takes_trials = kind != Service::Kind::kJob || dice.OneIn(2);
  LogStory("starts {}{}", service.host->name, service.takes_trials ? "" : ", without trials");
  Spawn([&world, &service, dice]() mutable {
    // A service manager waits longer after each quick failure.
    for (absl::Duration pause = absl::Seconds(1);
         service.kind != Service::Kind::kJob || !world.settling;) {
      while (!service.host->up) Sleep(absl::Seconds(1));
      const Moment began = Now();
      service.order = Service::Order::kNone;
      service.process =
          StartProcess(service.host, service.host->name, [&world, &service, own = dice.Fork()] {
            return ServiceProcess(world, service, own).Run();
          });
      while (service.process->alive()) Sleep(absl::Milliseconds(500));
      pause = Now() - began < absl::Seconds(10) ? std::min(2 * pause, absl::Seconds(8))
                                                : absl::Seconds(1);
      Sleep(pause);
    }
  });
}

// Picks a random service, records an incident for it, and returns it. Returns null if that service
// is not running.
Service* BeginIncident(World& world, Dice& dice, Incident::Kind kind, std::string_view what) {
  if (world.services.empty()) return nullptr;
  Service& service = world.services[dice.Below(world.services.size())];
  if (service.process == nullptr || !service.process->alive()) return nullptr;
  LogStory("{} {}", what, service.host->name);
  world.seen.incidents.push_back({kind, service.host->name, Now()});
  return &service;
}

// Returns the check that fails if this service does not receive the store's harmless data.
Case CheckOfCatchingUp(const World& world, const Service& service) {
  const auto count = [&](Incident::Kind kind) {
    return std::ranges::count_if(world.seen.incidents, [&](const Incident& incident) {
      return incident.kind == kind && incident.service == service.host->name;
    });
  };
  const Case check = Judge<"G17/mirror-stays-behind">();
  if (service.kind == Service::Kind::kGateway) return check;
  return check

      .When(count(Incident::Kind::kAccident) == 1, "after-one-accident")
      .When(count(Incident::Kind::kExitWithoutClose) > 0, "after-exit")
      .When(!service.harmed_by.empty(), "after-harm");
}

}  // namespace

void StartApplication(World& world, Dice dice) {
  StartService(world, Service::Kind::kApplication, "app", dice);
}
void StartIdleService(World& world, Dice dice) {
  StartService(world, Service::Kind::kIdle, "idle", dice);
}
void StartFailingJob(World& world, Dice dice) {
  StartService(world, Service::Kind::kJob, "job", dice);
}
void StartGateway(World& world, Dice dice) {
  StartService(world, Service::Kind::kGateway, "gateway", dice);
}

void RestartService(World& world, Dice dice) {
  if (Service* const service = BeginIncident(world, dice, Incident::Kind::kRestart, "restarts")) {
    service->order = Service::Order::kStop;
  }
}

void KillService(World& world, Dice dice) {
  if (const Service* const service = BeginIncident(world, dice, Incident::Kind::kAccident, "kills"))
    Kill(service->process);
}

void RebootService(World& world, Dice dice) {
  Service* const service =
      BeginIncident(world, dice, Incident::Kind::kAccident, "cuts the power of");
  if (service == nullptr) return;
  CutPower(service->host);
  // The manual documents that a power cut loses a mirror's probation record.
  service->crashes.clear();
  service->has_good_data = false;
  Sleep(dice.Seconds(1, 10));
  Boot(service->host);
}

void ExitWithoutClose(World& world, Dice dice) {
  if (Service* const service =
          BeginIncident(world, dice, Incident::Kind::kExitWithoutClose, "calls exit(0) in")) {
    service->order = Service::Order::kExitWithoutClose;
  }
}

// The service's mirror moves to another member, which must not cause any failure.
void ResetServiceConnections(World& world, Dice dice) {
  if (world.services.empty()) return;
  const Host* const host = world.services[dice.Below(world.services.size())].host;
  LogStory("resets the connections of {}", host->name);
  ResetConnections(host);
}

void OverrideValue(World& world, Dice dice) {
  if (world.services.empty()) return;
  Service& service = world.services[dice.Below(world.services.size())];
  if (service.kind == Service::Kind::kGateway) return;
  const Periods::Scope period(world.overrides);
  const std::string directory = service.host->name + "/cache";
  if (world
          .Run({"cache", "override", directory, "--prefix", kConfig, "--note=incident", "--force",
                "--put", fmt::format("{}={}", kOverriddenKey, world.NewValue("override"))})
          .ok()) {
    service.overridden_since = Now();
  }
  if (dice.OneIn(2)) RestartService(world, dice.Fork());
  Sleep(dice.Seconds(3, 30));
  service.overridden_since = kNever;
  service.override_cleared_at = Now() + kFreshWithin;
  world.Run({"cache", "override", directory, "--prefix", kConfig, "--clear"});
}

void SettleServices(World& world) {
  const Timeline& timeline = world.cluster.store().timeline;
  const Moment began = Now();
  for (Service& service : world.services) {
    if (service.kind == Service::Kind::kJob) continue;
    const auto is_current = [&] {
      const ObservedRead* const last = service.last_read;
      return last != nullptr && last->ended > began && Now() - last->ended <= kFreshWithin &&
             last->age <= kFreshWithin &&
             last->values == timeline.ValuesAt(last->range, timeline.last());
    };
    // Each attempt that CheckCrashLoop allows takes a minute if the service hangs.
    const bool hangs = world.settings.harm_kind == HarmKind::kHang && !service.harmed_by.empty();
    const Moment deadline = began + kRecoveryTime + kHangNoticedAfter * (hangs ? kCacheFiles : 0);
    while (!is_current() && Now() < deadline) Sleep(absl::Seconds(1));
    // A second failure makes the probation that its owner has chosen hold a change for longer.
    const auto accidents = std::ranges::count_if(world.seen.incidents, [&](const Incident& one) {
      return one.kind == Incident::Kind::kAccident && one.service == service.host->name;
    });
    if (world.settings.has_guards() && !is_current() &&
        accidents + std::ssize(service.harmed_by) > 1) {
      world.has_approved = true;
      world.Run({"accept", kConfig});
      Sleep(2 * kFreshWithin);
    }
    CheckOfCatchingUp(world, service)
        .Expect(is_current(), "{} does not serve the store's data as fresh", service.host->name);
    service.lifts_quarantine = true;
    world.Await(Judge<"G13/mirror-stays-behind">(),
                service.host->name + " to serve the store's data after MarkAccepted", is_current);
  }
}

}  // namespace holdfast::simulation
