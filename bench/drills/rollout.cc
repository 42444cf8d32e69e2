// Drill 23: measures how a change to a staged prefix affects a fleet of processes that mirror it.
#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "bench/drills/all.h"
#include "bench/drills/features.h"
#include "bench/drills/server_view.h"
#include "bench/drills/service.h"
#include "bench/drills/standard.h"

namespace holdfast::bench {
namespace {

// Runs one part of the drill, with its own cluster and fleet.
class RolloutDrill {
 public:
  RolloutDrill(DrillRun& run, std::string name) : run_(run), name_(std::move(name)) {}

  absl::Status Play() {
    if (absl::Status status = Start(); !status.ok()) return status;
    run_.timeline().Begin(name_, name_ != "good");
    absl::Status status = name_ == "rejected" ? ProposeRejected()
                          : name_ == "good"   ? ProposeGood()
                          : name_ == "quorum" ? LoseQuorum()
                                              : ProposeCrashing();
    run_.timeline().End();
    return status;
  }

 private:
  static constexpr absl::Duration kHaltedWithin = absl::Seconds(5);
  static constexpr absl::Duration kWithdrawnWithin = absl::Seconds(70);
  static constexpr absl::Duration kDefaultStep = absl::Seconds(60);
  static constexpr int kDefaultStepCount = 3;
  // A good change may take this much longer than its steps. By default, the total is 4 minutes.
  static constexpr absl::Duration kBeyondSteps = absl::Seconds(60);
  static constexpr int kCrashesMax = 2;
  static constexpr absl::Duration kGiveUp = absl::Minutes(2);
  // Every mirror checks in within this time, so an offer that outlived the halt would show.
  static constexpr absl::Duration kAftermath = absl::Seconds(7);
  static constexpr absl::Duration kSupervisorPause = absl::Seconds(1);
  static constexpr absl::Duration kPollPause = absl::Milliseconds(50);
  static constexpr double kReadsPerSecond = 5;  // Low enough for the fleet to fit on two cores.
  static constexpr const char* kOldFile = "v1";
  static constexpr const char* kNewFile = "v2";

  absl::Status Start() {
    auto store = DrillStore::Start(run_, {});
    if (!store.ok()) return store.status();
    store_ = *std::move(store);
    const auto put = store_->admin().Put(kFeatureKey, FeatureFile(kOldFile, Poison::kNone));
    if (!put.ok()) return put.status();
    v1::Rule rule;
    rule.set_prefix(kFeaturePrefix);
    // After a short step, the change could be committed before the quorum is lost.
    if (run_.options().drill.step_time > absl::ZeroDuration() && name_ != "quorum") {
      step_ = run_.options().drill.step_time;
      rule.set_step_ms(absl::ToInt64Milliseconds(step_));
    }
    if (absl::Status status = StagePrefix(store_->direct(), rule); !status.ok()) return status;
    for (uint32_t i = 0; i < run_.options().drill.mirrors; ++i) {
      ServiceTerms terms;
      terms.role = name_ == "rejected" ? ServiceRole::kFeatures : ServiceRole::kTrusting;
      terms.endpoints = store_->direct();
      terms.name = fmt::format("bot-{}", i);
      terms.disk_dir = store_->Directory(terms.name);
      terms.prefix = kFeaturePrefix;
      terms.key = kFeatureKey;
      terms.reads_per_second = kReadsPerSecond;
      fleet_.push_back(std::make_unique<Service>(terms, nullptr, nullptr));
      if (absl::Status status = fleet_.back()->Start(); !status.ok()) return status;
      // Start the processes one at a time, because each gives up if its first load takes too long.
      ServiceReport report;
      absl::Status waited = run_.Await(terms.name + " has loaded its mirror", kGiveUp, [&] {
        report = fleet_.back()->report();
        return report.opened || !report.failed.empty();
      });
      if (!waited.ok()) return waited;
      if (!report.opened) return absl::UnavailableError(terms.name + ": " + report.failed);
    }
    return run_.Await("all serve the first file", kGiveUp, [this] { return AllServe(kOldFile); });
  }

  absl::Status ProposeRejected() {
    const absl::StatusOr<absl::Duration> took = ProposeBad(Poison::kDoubled);
    if (!took.ok()) return took.status();
    run_.AddSpeedGoal("rejected: time until the rollout is halted", Halted(),
                      *took <= kHaltedWithin, Halted() ? Text(*took) : StateText(), "<= 5 s");
    const int64_t served = Count([](Service& one) {
      const ServiceReport report = one.report();
      return report.trials > 0 || report.poisoned > 0;
    });
    run_.AddGoal("rejected: processes that served the change", served == 0, OfFleet(served), "0");
    return absl::OkStatus();
  }

  absl::Status ProposeCrashing() {
    const absl::StatusOr<absl::Duration> took = ProposeBad(Poison::kCrashing);
    if (!took.ok()) return took.status();
    run_.AddGoal(name_ + ": the rollout is halted", Halted(),
                 Halted() ? "after " + Text(*took) : StateText(), "yes");
    int crashes = 0;
    for (const auto& one : fleet_) crashes += one->starts() - (one->Running() ? 1 : 0);
    // Without any crash, the drill would have shown nothing.
    run_.AddGoal(name_ + ": processes that crashed", crashes >= 1 && crashes <= kCrashesMax,
                 OfFleet(crashes), "1 or 2");
    return absl::OkStatus();
  }

  // Returns the time until the rollout was decided.
  absl::StatusOr<absl::Duration> ProposeBad(Poison poison) {
    if (absl::Status status = Propose(poison); !status.ok()) return status;
    absl::Status status = Follow("the rollout is decided", [this] { return Decided(); });
    if (!status.ok()) return status;
    const absl::Duration took = Elapsed();
    run_.Note(fmt::format("{}: {}", name_, rollout_.outcome()));
    status = Follow("the processes that run serve the previous file", [&] {
      const auto is_well = [this](Service& one) {
        return one.Running() ? one.report().value == kOldFile : name_ == "crash";
      };
      return Elapsed() >= took + std::min(step_, kAftermath) &&
             (!Halted() || Count(is_well) == std::ssize(fleet_));
    });
    if (!status.ok()) return status;
    return took;
  }

  absl::Status ProposeGood() {
    if (absl::Status status = Propose(Poison::kNone); !status.ok()) return status;
    // Count before reading the rollout's state, which then shows whether the count preceded the
    // commit.
    int64_t counted = 0;
    int64_t on_trial = 0;
    absl::Status status = Follow("all serve the change", [&] {
      if (!Decided()) on_trial = std::max(on_trial, counted);
      counted = Serving(kNewFile);
      return Halted() || (Decided() && counted == std::ssize(fleet_));
    });
    if (!status.ok()) return status;
    const absl::Duration took = Elapsed();
    const absl::Duration wanted = kDefaultStepCount * step_ + kBeyondSteps;
    run_.AddSpeedGoal("good: time until all serve the change", !Halted(), took <= wanted,
                      Halted() ? rollout_.outcome() : Text(took),
                      "<= " + absl::FormatDuration(wanted));
    const int64_t tenth = (std::ssize(fleet_) + 9) / 10;
    run_.AddGoal("good: processes that served it before the commit", on_trial <= tenth,
                 OfFleet(on_trial), fmt::format("<= {}", tenth));
    return absl::OkStatus();
  }

  absl::Status LoseQuorum() {
    if (absl::Status status = Propose(Poison::kNone); !status.ok()) return status;
    absl::Status status = Follow("a mirror tries it", [this] { return Serving(kNewFile) > 0; });
    if (!status.ok()) return status;
    since_ns_ = Timeline::Now();
    if (status = store_->FailTwo(); !status.ok()) return status;
    const int64_t on_trial = Serving(kNewFile);
    run_.AddGoal("quorum: processes that served the change at the loss", on_trial > 0,
                 OfFleet(on_trial), "> 0");
    status = run_.Await("all serve the committed file", kGiveUp, [this] {
      run_.Sleep(kPollPause).IgnoreError();  // Await() notices an interruption as well.
      return AllServe(kOldFile);
    });
    if (!status.ok()) return status;
    run_.AddGoal("quorum: time until all serve the committed file", Elapsed() <= kWithdrawnWithin,
                 Text(Elapsed()), "<= 70 s");
    return absl::OkStatus();
  }

  absl::Status Propose(Poison poison) {
    run_.Say(name_ + ": the change is proposed");
    since_ns_ = Timeline::Now();
    return store_->admin().Propose({Op::Put(kFeatureKey, FeatureFile(kNewFile, poison))}).status();
  }

  // Waits for `done`. Meanwhile it keeps rollout_ up to date, and restarts crashed processes if
  // this part requires that.
  absl::Status Follow(const std::string& what, const std::function<bool()>& done) {
    absl::Status fault;
    absl::Status waited = run_.Await(name_ + ": " + what, kDefaultStepCount * step_ + kGiveUp, [&] {
      fault.Update(run_.Sleep(kPollPause));
      if (name_ == "crash-restart") {
        for (const auto& one : fleet_) fault.Update(one->Tend(kSupervisorPause));
      }
      const std::vector<v1::Rollout> rollouts = RolloutsOf(store_->direct(), kFeaturePrefix);
      if (rollouts.empty()) return !fault.ok();
      rollout_ = rollouts.back();
      return !fault.ok() || done();
    });
    return fault.ok() ? waited : fault;
  }

  bool Decided() const { return rollout_.state() > v1::Rollout::TRYING; }
  bool Halted() const { return rollout_.state() == v1::Rollout::HALTED; }
  std::string StateText() const { return "it is " + v1::Rollout::State_Name(rollout_.state()); }
  absl::Duration Elapsed() const { return absl::Nanoseconds(Timeline::Now() - since_ns_); }
  static std::string Text(absl::Duration time) { return SecondsText(absl::ToDoubleSeconds(time)); }
  std::string OfFleet(int64_t count) const { return fmt::format("{} of {}", count, fleet_.size()); }

  int64_t Count(const std::function<bool(Service&)>& fits) const {
    return std::ranges::count_if(fleet_, [&](const auto& one) { return fits(*one); });
  }
  int64_t Serving(const std::string& file) const {
    return Count([&](Service& one) { return one.Running() && one.report().value == file; });
  }
  bool AllServe(const std::string& file) const { return Serving(file) == std::ssize(fleet_); }

  DrillRun& run_;
  const std::string name_;
  absl::Duration step_ = kDefaultStep;
  std::unique_ptr<DrillStore> store_;
  std::vector<std::unique_ptr<Service>> fleet_;
  v1::Rollout rollout_;
  int64_t since_ns_ = 0;  // The time of the proposal, or of the loss of the quorum.
};

}  // namespace

absl::Status StagedRollout(DrillRun& run) {
  const DrillOptions& options = run.options().drill;
  if (options.step_time > absl::ZeroDuration()) {
    run.SetFactor(1, fmt::format("normal speed, but a step lasts {} instead of 1 min",
                                 absl::FormatDuration(options.step_time)));
  }
  for (const std::string& part : options.parts) {
    if (absl::Status status = RolloutDrill(run, part).Play(); !status.ok()) return status;
  }
  return absl::OkStatus();
}

}  // namespace holdfast::bench
