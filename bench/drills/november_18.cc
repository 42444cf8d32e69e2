// Replay: 18 November 2025. Every five minutes a feature file is pushed everywhere, now good, now
// poisoned, by a store that is healthy all the time.
#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>
#include <span>

#include "base/strings.h"
#include "bench/drills/all.h"
#include "bench/drills/etcd_reader.h"
#include "bench/drills/features.h"
#include "bench/drills/server_view.h"
#include "bench/drills/service.h"
#include "bench/drills/standard.h"
#include "protocol/reasons.h"

namespace holdfast::bench {
namespace {

constexpr absl::Duration kPeriodInLife = absl::Minutes(5);
// A rollout of a plain write takes nearly this long: the server's timers are not compressed.
constexpr absl::Duration kPeriod = absl::Milliseconds(7500);
constexpr absl::Duration kProbationInLife = absl::Seconds(60);
constexpr absl::Duration kStepInLife = absl::Seconds(60);
constexpr absl::Duration kWatchInLife = absl::Seconds(30);  // as when the next proposal is waiting
constexpr absl::Duration kLastRolloutLimit = absl::Seconds(60);
constexpr absl::Duration kRestartPause = absl::Seconds(1);  // a supervisor's; not compressed
constexpr absl::Duration kLook = absl::Milliseconds(100);
constexpr int64_t kUpWindowNs = 500'000'000;
constexpr int kServices = 2;
constexpr const char* kName = "bot-management";

struct Push {
  const char* label;
  Poison poison;
  bool deletes;
};
// Each is followed by a good one. The one that crashes its consumer comes once.
constexpr Push kPushes[] = {
    {"twice the size", Poison::kDoubled, false}, {"unparsable", Poison::kUnparsable, false},
    {"all deleted", Poison::kNone, true},        {"crashes", Poison::kCrashing, false},
    {"twice the size", Poison::kDoubled, false}, {"unparsable", Poison::kUnparsable, false},
    {"all deleted", Poison::kNone, true}};
static_assert(std::size(kPushes) == kBadFiles);

class Replay {
 public:
  explicit Replay(DrillRun& run) : run_(run) {}

  absl::Status Play() {
    const auto pushes = std::span(kPushes).first(run_.options().drill.bad_files);
    period_ = kPeriod;
    if (run_.options().drill.length > absl::ZeroDuration()) {
      period_ = run_.options().drill.length / int(2 * pushes.size());
    }
    run_.SetFactor(
        absl::FDivDuration(kPeriodInLife, period_),
        fmt::format("{:.0f}x speed: a push every {} instead of 5 min; the 60 s probation is {}",
                    absl::FDivDuration(kPeriodInLife, period_), absl::FormatDuration(period_),
                    absl::FormatDuration(absl::Trunc(Probation(), absl::Milliseconds(1)))));
    if (absl::Status status = Start(); !status.ok()) return status;
    for (const Push& push : pushes) {
      if (absl::Status status = PushBad(push); !status.ok()) return status;
      if (absl::Status status = PushGood(); !status.ok()) return status;
    }
    run_.timeline().End();
    end_ns_ = Timeline::Now();
    if (absl::Status status = AwaitLastRollout(); !status.ok()) return status;
    for (Side* const side : Sides()) {
      for (const auto& service : side->services) service->Kill();
    }
    Report();
    return absl::OkStatus();
  }

 private:
  struct Side {
    std::vector<std::unique_ptr<Service>> services;
    std::vector<Track*> tracks;
  };

  std::vector<Side*> Sides() {
    return {&own_, &plain_, &staged_plain_, &staged_mirrors_, &checked_plain_, &checked_mirrors_};
  }

  absl::Duration Probation() const {
    return kProbationInLife / absl::FDivDuration(kPeriodInLife, period_);
  }

  absl::Status Start() {
    auto store = DrillStore::Start(run_, {});
    if (!store.ok()) return store.status();
    store_ = *std::move(store);
    if (run_.options().drill.beside_etcd) {
      auto etcd = DrillStore::Start(run_, {.etcd = true});
      if (absl::IsInvalidArgument(etcd.status())) {
        run_.Note("etcd is not installed, so its columns are skipped");
      } else if (!etcd.ok()) {
        return etcd.status();
      } else {
        etcd_store_ = *std::move(etcd);
        etcd_ = std::make_unique<EtcdReader>(etcd_store_->direct());
      }
    }
    if (absl::Status status = WriteGood(); !status.ok()) return status;
    if (absl::Status status = StartStaged(); !status.ok()) return status;
    if (absl::Status status = StartChecked(); !status.ok()) return status;
    for (int i = 0; i < kServices; ++i) {
      if (absl::Status status = AddService(own_, ServiceRole::kFeatures, *store_, i);
          !status.ok()) {
        return status;
      }
      if (etcd_ == nullptr) continue;
      if (absl::Status status = AddService(plain_, ServiceRole::kPlain, *etcd_store_, i);
          !status.ok()) {
        return status;
      }
    }
    const absl::Status served = run_.Await("all services serve", absl::Seconds(20), [&] {
      return ServesGood(own_) && ServesGood(staged_plain_) && ServesGood(staged_mirrors_) &&
             ServesGood(checked_plain_) && ServesGood(checked_mirrors_);
    });
    if (!served.ok()) return served;
    run_.timeline().Begin("good");
    begin_ns_ = Timeline::Now();
    return Tend(2 * Probation());
  }

  // The writer and the consumers of the etcd side, on a staged prefix that mirrors also read.
  absl::Status StartStaged() {
    // Faster writes would replace files that still wait for their rollout.
    if (period_ < kPeriod) {
      run_.Note(fmt::format("the staged prefix is skipped, because it needs {} for each push",
                            absl::FormatDuration(kPeriod)));
      return absl::OkStatus();
    }
    auto store = DrillStore::Start(run_, {});
    if (!store.ok()) return store.status();
    staged_store_ = *std::move(store);
    staged_ = std::make_unique<EtcdReader>(staged_store_->direct());
    // On a busy machine, the plain client may need several attempts to connect.
    absl::Status status = run_.Await("the plain writer has connected", absl::Seconds(20), [&] {
      return staged_->Put(kFeatureKey, FeatureFile(good_, Poison::kNone)).ok();
    });
    v1::Rule rule;
    rule.set_prefix(kFeaturePrefix);
    rule.set_propose_plain_writes(true);
    rule.set_step_ms(absl::ToInt64Milliseconds(run_.Played(kStepInLife)));
    rule.set_watch_ms(absl::ToInt64Milliseconds(run_.Played(kWatchInLife)));
    if (status.ok()) status = StagePrefix(staged_store_->direct(), rule);
    for (int i = 0; i < kServices && status.ok(); ++i) {
      status = AddService(staged_plain_, ServiceRole::kPlain, *staged_store_, i);
      status.Update(AddService(staged_mirrors_, ServiceRole::kFeatures, *staged_store_, i));
    }
    return status;
  }

  // The same programs on a key that has a schema, and no staging.
  absl::Status StartChecked() {
    auto store = DrillStore::Start(run_, {.members = 1});
    if (!store.ok()) return store.status();
    checked_store_ = *std::move(store);
    checked_ = std::make_unique<EtcdReader>(checked_store_->direct());
    const std::string file = FeatureFile(good_, Poison::kNone);
    absl::Status status = run_.Await("the plain writer has connected", absl::Seconds(20),
                                     [&] { return checked_->Put(kFeatureKey, file).ok(); });
    v1::Schema schema;
    schema.set_key(kFeatureKey);
    schema.set_json(FeatureSchema());
    if (status.ok()) status = SetSchema(checked_store_->direct(), schema);
    for (int i = 0; i < kServices && status.ok(); ++i) {
      status = AddService(checked_plain_, ServiceRole::kPlain, *checked_store_, i);
      status.Update(AddService(checked_mirrors_, ServiceRole::kFeatures, *checked_store_, i));
    }
    return status;
  }

  // The writer never waits for a rollout, so the last one can end after the last push.
  absl::Status AwaitLastRollout() {
    const int64_t until_ns = Timeline::Now() + absl::ToInt64Nanoseconds(kLastRolloutLimit);
    while (!ServesGood(staged_plain_) && Timeline::Now() < until_ns) {
      if (absl::Status status = Tend(kLook); !status.ok()) return status;
    }
    NoteArrivals();
    return absl::OkStatus();
  }

  void NoteArrivals() {
    for (const auto& service : staged_plain_.services) {
      reached_[service->report().value].insert(service.get());
    }
  }

  bool ServesGood(const Side& side) const {
    return std::ranges::all_of(side.services,
                               [&](const auto& one) { return one->report().value == good_; });
  }

  // The same plain etcd put goes to etcd and to the staged prefix.
  absl::Status PutPlain(const std::string& file) {
    for (EtcdReader* const writer : {etcd_.get(), staged_.get()}) {
      if (writer == nullptr) continue;
      if (absl::Status status = writer->Put(kFeatureKey, file); !status.ok()) return status;
    }
    return absl::OkStatus();
  }

  absl::Status AddService(Side& side, ServiceRole role, const DrillStore& store, int number) {
    ServiceTerms terms;
    terms.role = role;
    terms.endpoints = store.direct();
    terms.name = kName;
    terms.disk_dir = store.Directory(fmt::format("bot-{}", number));
    terms.prefix = kFeaturePrefix;
    terms.key = kFeatureKey;
    terms.probation = Probation();
    side.tracks.push_back(run_.timeline().AddTrack(terms.name));
    side.services.push_back(std::make_unique<Service>(terms, side.tracks.back(), nullptr));
    return side.services.back()->Start();
  }

  // What a supervisor does, for so long; and what the store is told meanwhile.
  absl::Status Tend(absl::Duration length) {
    const int64_t until_ns = Timeline::Now() + absl::ToInt64Nanoseconds(length);
    int64_t asked_ns = 0;
    while (Timeline::Now() < until_ns) {
      for (Side* const side : Sides()) {
        for (const auto& service : side->services) {
          if (absl::Status status = service->Tend(kRestartPause); !status.ok()) return status;
        }
      }
      NoteArrivals();
      if (Timeline::Now() - asked_ns > 1'000'000'000) {
        asked_ns = Timeline::Now();
        const Refusals refusals = RefusalsSeen(store_->direct(), kName, kFeaturePrefix);
        refusing_ = std::max(refusing_, refusals.clients);
        if (refusals.clients > 0) why_ = refusals.why;
      }
      if (absl::Status status = run_.Sleep(kLook); !status.ok()) return status;
    }
    return absl::OkStatus();
  }

  absl::Status WriteGood() {
    good_ = fmt::format("v{}", ++version_);
    const std::string file = FeatureFile(good_, Poison::kNone);
    std::vector<Op> puts = {Op::Put(kFeatureKey, file)};
    for (int i = 0; i < kBotRules; ++i) {
      puts.push_back(Op::Put(fmt::format("{}rule-{:02}", kFeaturePrefix, i), "allow"));
    }
    const auto put = store_->admin().Commit(Txn().Then(std::move(puts)));
    if (!put.ok()) return put.status();
    if (checked_ != nullptr) {
      if (absl::Status status = checked_->Put(kFeatureKey, file); !status.ok()) return status;
    }
    return PutPlain(file);
  }

  absl::Status PushGood() {
    run_.timeline().Begin("");
    if (absl::Status status = WriteGood(); !status.ok()) return status;
    return Tend(period_);
  }

  absl::Status PushBad(const Push& push) {
    run_.timeline().Begin(push.label, true);
    run_.Say(fmt::format("push: {}", push.label));
    refusing_ = 0;
    const int restarts_before = Restarts(own_);
    const uint64_t given_before = Poisoned(own_);
    if (push.deletes) {
      const auto gone = store_->admin().DeletePrefix(kFeaturePrefix);
      if (!gone.ok()) return gone.status();
      // A plain consumer reads "no such key" as an empty file.
      if (absl::Status status = PutPlain(""); !status.ok()) return status;
      checked_writes_.push_back(checked_store_->admin().DeletePrefix(kFeaturePrefix).status());
    } else {
      const std::string file = FeatureFile(fmt::format("{}", ++bad_), push.poison);
      const auto put = store_->admin().Put(kFeatureKey, file);
      if (!put.ok()) return put.status();
      if (absl::Status status = PutPlain(file); !status.ok()) return status;
      // The file that crashes its consumer fits the schema. Only a rollout stops that one.
      if (push.poison != Poison::kCrashing)
        checked_writes_.push_back(checked_->Put(kFeatureKey, file));
    }
    if (absl::Status status = Tend(period_); !status.ok()) return status;
    const bool serving = std::ranges::all_of(own_.services, [&](const auto& one) {
      return one->Running() && one->report().value == good_;
    });
    rows_.push_back({push.label, serving ? "the previous good file" : "SOMETHING ELSE",
                     fmt::format("{}", Poisoned(own_) - given_before),
                     fmt::format("{}", Restarts(own_) - restarts_before),
                     fmt::format("{} of {}", refusing_, kServices)});
    all_serve_ = all_serve_ && serving;
    if (push.poison != Poison::kCrashing) {
      told_ = told_ && refusing_ == kServices;
      accepted_ += Poisoned(own_) - given_before;
    }
    return absl::OkStatus();
  }

  static int Restarts(const Side& side) {
    int restarts = 0;
    for (const auto& service : side.services) restarts += service->starts() - 1;
    return restarts;
  }
  static int MostRestarts(const Side& side) {
    int most = 0;
    for (const auto& service : side.services) most = std::max(most, service->starts() - 1);
    return most;
  }
  static uint64_t Poisoned(const Side& side) {
    uint64_t poisoned = 0;
    for (const auto& service : side.services) poisoned += service->report().poisoned;
    return poisoned;
  }

  // Share of the services that answered something in each half second.
  std::vector<PlotPoint> Up(const Side& side) const {
    std::vector<PlotPoint> points;
    for (int64_t at_ns = begin_ns_; at_ns + kUpWindowNs <= end_ns_; at_ns += kUpWindowNs) {
      int up = 0;
      for (const Track* track : side.tracks) {
        up += track->Between(at_ns, at_ns + kUpWindowNs).served > 0 ? 1 : 0;
      }
      points.push_back({run_.timeline().Seconds(at_ns + kUpWindowNs / 2),
                        100.0 * up / double(side.tracks.size())});
    }
    return points;
  }
  static double MeanOf(const std::vector<PlotPoint>& points) {
    double sum = 0;
    for (const PlotPoint& point : points) sum += point.y;
    return points.empty() ? 0 : sum / double(points.size());
  }

  void Report() {
    run_.AddGoal("detectable bad files that were accepted", accepted_ == 0,
                 fmt::format("{}", accepted_), "0");
    run_.AddGoal("most restarts of any service", MostRestarts(own_) <= 1,
                 fmt::format("{}", MostRestarts(own_)), "<= 1, by the file that crashes it");
    run_.AddGoal("the previous good file served during each push", all_serve_,
                 all_serve_ ? "yes" : "no", "yes");
    run_.AddGoal("rejections reported to the cluster (Mirror.Clients)", told_,
                 fmt::format("{}{}", told_ ? "by every service" : "not by all",
                             why_.empty() ? "" : "; \"" + why_.substr(0, 60) + "\""),
                 "by every service");
    const double up = MeanOf(Up(own_));
    run_.AddGoal("share of time in which a service responded", up > 95, fmt::format("{:.1f} %", up),
                 "> 95 %");
    DrillTable table;
    table.title = fmt::format("{} services with the Holdfast client, by push", kServices);
    table.columns = {"push", "served afterwards", "bad files used", "restarts",
                     "rejections reported"};
    table.rows = rows_;
    run_.AddTable(std::move(table));
    DrillTable both;
    both.title = "both sides, over all pushes";
    both.columns = {"", "answering", "restarts", "bad files used"};
    const auto add = [&](const char* name, const Side& side) {
      if (side.services.empty()) return;
      both.rows.push_back({name, fmt::format("{:.1f} %", MeanOf(Up(side))),
                           fmt::to_string(Restarts(side)), fmt::to_string(Poisoned(side))});
    };
    add("with the Holdfast client", own_);
    add("plain etcd client", plain_);
    add("staged prefix: plain etcd client", staged_plain_);
    add("staged prefix: Holdfast client", staged_mirrors_);
    add("schema, without the crashing file: plain etcd client", checked_plain_);
    add("schema, without the crashing file: Holdfast client", checked_mirrors_);
    run_.AddTable(std::move(both));
    ReportChecked();
    if (staged_ != nullptr) ReportStaged();
    AddPlot();
  }

  void ReportChecked() {
    const auto refused = std::ranges::count_if(checked_writes_, [](const absl::Status& status) {
      return protocol::QuotesReason(base::Message(status), protocol::Reason::kSchema);
    });
    run_.AddGoal("schema: bad pushes that were refused at the write",
                 refused == std::ssize(checked_writes_),
                 fmt::format("{} of {}", refused, checked_writes_.size()), "all");
    const uint64_t used = Poisoned(checked_plain_) + Poisoned(checked_mirrors_);
    run_.AddGoal("schema: bad files that any consumer saw", used == 0, fmt::to_string(used), "0");
    const int restarts = Restarts(checked_plain_) + Restarts(checked_mirrors_);
    run_.AddGoal("schema: restarts of all consumers", restarts == 0, fmt::to_string(restarts), "0");
    if (!checked_writes_.empty())
      run_.Note(fmt::format("the writer was told: {}", base::Message(checked_writes_.front())));
  }

  // On a slow machine a file can replace one that still waits, which is then never tried.
  void ReportStaged() {
    run_.AddGoal("staged: restarts of plain etcd consumers", Restarts(staged_plain_) == 0,
                 fmt::to_string(Restarts(staged_plain_)), "0");
    run_.AddGoal("staged: bad files that plain etcd consumers used", Poisoned(staged_plain_) == 0,
                 fmt::to_string(Poisoned(staged_plain_)), "0");
    const int pushed = version_ - 1;  // The first file was there before the rule.
    int arrived = 0;
    for (int version = 2; version <= version_; ++version) {
      arrived += std::ssize(reached_[fmt::format("v{}", version)]) == kServices ? 1 : 0;
    }
    run_.AddSpeedGoal("staged: good files that reached plain etcd consumers",
                      ServesGood(staged_plain_), arrived == pushed,
                      fmt::format("{} of {}", arrived, pushed), "all");
    DrillTable table = {.title = "the staged prefix: rollouts that were halted",
                        .columns = {"reason", "rollout"}};
    for (const v1::Rollout& rollout : RolloutsOf(staged_store_->direct(), kFeaturePrefix)) {
      if (rollout.state() != v1::Rollout::HALTED) continue;
      table.rows.push_back({rollout.outcome(), fmt::to_string(rollout.id())});
    }
    run_.AddSpeedGoal("staged: bad files whose rollout was halted",
                      std::ssize(table.rows) <= pushed, std::ssize(table.rows) == pushed,
                      fmt::format("{} of {}", table.rows.size(), pushed), "all");
    run_.AddGoal("staged: restarts of all mirrors together", Restarts(staged_mirrors_) <= 2,
                 fmt::to_string(Restarts(staged_mirrors_)), "<= 2, by the file that crashes them");
    run_.AddTable(std::move(table));
  }

  void AddPlot() {
    Plot plot =
        run_.timeline().NewPlot("18 November 2025, replayed: a bad file, pushed every five minutes",
                                fmt::format("{:.0f}x speed; a healthy store and {} consumers on "
                                            "each side; crashed ones restart after 1 s",
                                            run_.factor(), kServices));
    const auto add = [&](const char* name, PlotColor color, const Side& side) {
      if (side.services.empty()) return;
      PlotPanel panel;
      panel.title = fmt::format("{}: services that respond", name);
      panel.y_label = "%";
      panel.y_max = 105;
      panel.lines.push_back({.name = "", .color = color, .width = 2.2, .points = Up(side)});
      plot.panels.push_back(std::move(panel));
    };
    add("With the Holdfast client", PlotColor::kBlue, own_);
    add("Plain etcd client", PlotColor::kRed, plain_);
    add("Plain etcd client on a staged Holdfast prefix", PlotColor::kGreen, staged_plain_);
    PlotPanel age;
    age.title = "With the Holdfast client: reported age of the file in use";
    age.y_label = "real-time minutes";
    age.height = 0.8;
    std::vector<const Track*> tracks(own_.tracks.begin(), own_.tracks.end());
    auto points = Track::AgeMax(tracks, end_ns_);
    for (PlotPoint& point : points) point.y *= run_.factor() / 60;
    age.lines.push_back(
        {.name = "largest", .color = PlotColor::kBlue, .points = std::move(points)});
    plot.panels.push_back(std::move(age));
    run_.SetPlot(std::move(plot));
  }

  DrillRun& run_;
  absl::Duration period_;
  std::unique_ptr<DrillStore> store_;
  std::unique_ptr<DrillStore> etcd_store_;
  std::unique_ptr<EtcdReader> etcd_;
  std::unique_ptr<DrillStore> staged_store_;
  std::unique_ptr<EtcdReader> staged_;
  std::unique_ptr<DrillStore> checked_store_;
  std::unique_ptr<EtcdReader> checked_;
  std::vector<absl::Status> checked_writes_;  // The results of the bad pushes under the schema.
  Side own_, plain_, staged_plain_, staged_mirrors_, checked_plain_, checked_mirrors_;
  std::map<std::string, std::set<const Service*>> reached_;  // of staged_plain_, by file
  std::string good_;
  int version_ = 0, bad_ = 0, refusing_ = 0;
  std::string why_;
  uint64_t accepted_ = 0;
  bool all_serve_ = true, told_ = true;
  std::vector<std::vector<std::string>> rows_;
  int64_t begin_ns_ = 0, end_ns_ = 0;
};

}  // namespace

absl::Status November18(DrillRun& run) { return Replay(run).Play(); }

}  // namespace holdfast::bench
