// Drill 22: mirrors have accepted a bad change, and one command rolls it back. Their guards then
// reject an intended change, and one command approves it (Changes K1).
#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <utility>

#include "absl/strings/str_join.h"
#include "bench/cluster/local_cluster.h"
#include "bench/drills/all.h"
#include "bench/drills/features.h"
#include "bench/drills/server_view.h"
#include "bench/drills/service.h"
#include "bench/drills/standard.h"
#include "bench/harness/run_program.h"

namespace holdfast::bench {
namespace {

constexpr absl::Duration kFixServedWithin = absl::Seconds(5);
constexpr absl::Duration kRollbackDrillTimeout = absl::Seconds(20);
// Long enough for every mirror that rejects a change to poll twice for an approval.
constexpr absl::Duration kTwoApprovalPolls = absl::Seconds(4);
// A member serves mirror loads from its last scan for 2 s, so a new service would otherwise see the
// good file first.
constexpr absl::Duration kScanCacheExpired = absl::Seconds(3);
constexpr int kEarlyServices = 4;
constexpr int kLateServices = 2;
constexpr int kServices = kEarlyServices + kLateServices;
constexpr size_t kGoodBytes = 20'000;
constexpr const char* kName = "edge";

class RollbackDrill {
 public:
  explicit RollbackDrill(DrillRun& run) : run_(run) {}

  absl::Status Play() {
    for (const auto step : {&RollbackDrill::Begin, &RollbackDrill::TruncateFile,
                            &RollbackDrill::RollBack, &RollbackDrill::GrowFile,
                            &RollbackDrill::Accept, &RollbackDrill::WriteBadDataAfterAccept}) {
      if (absl::Status status = (this->*step)(); !status.ok()) return status;
    }
    run_.timeline().End();
    for (const auto& service : services_) service->Kill();
    Report();
    return absl::OkStatus();
  }

 private:
  absl::Status Begin() {
    auto store = DrillStore::Start(run_, {});
    if (!store.ok()) return store.status();
    store_ = *std::move(store);
    if (absl::Status status = Write("good", kGoodBytes); !status.ok()) return status;
    good_revision_ = written_;
    run_.timeline().Begin("good");
    return AddServices(kEarlyServices, "good");
  }

  // No guard rejects a value that shrinks. The services that start here never see another version.
  absl::Status TruncateFile() {
    run_.timeline().Begin("the file is truncated", true);
    if (absl::Status status = Write("cut", 0); !status.ok()) return status;
    if (absl::Status status = AwaitAll("cut"); !status.ok()) return status;
    if (absl::Status status = run_.Sleep(kScanCacheExpired); !status.ok()) return status;
    return AddServices(kLateServices, "cut");
  }

  absl::Status RollBack() {
    run_.timeline().Begin("rollback");
    absl::Status status = TimeFixCommand({"rollback", kFeaturePrefix, "--to",
                                          fmt::to_string(good_revision_), "--yes", "--why", "cut"},
                                         "good", [] {});
    const auto refused = std::ranges::count_if(
        services_, [](const auto& one) { return one->report().rejections > 0; });
    run_.AddGoal("services whose guard first rejected the rollback", refused == kLateServices,
                 fmt::to_string(refused),
                 fmt::format("the {} that started with the bad data", kLateServices));
    return status;
  }

  absl::Status GrowFile() {
    run_.timeline().Begin("tripled in size on purpose", true);
    if (absl::Status status = Write("larger", 3 * kGoodBytes); !status.ok()) return status;
    Refusals seen;
    const absl::Status reported =
        run_.Await("all rejections are reported to the cluster", kRollbackDrillTimeout, [&] {
          seen = RefusalsSeen(store_->direct(), kName, kFeaturePrefix);
          return seen.clients == kServices;
        });
    const std::string command = fmt::format("`holdfastctl accept {}`", kFeaturePrefix);
    const bool named = seen.why.find(command) != std::string::npos;
    run_.AddGoal("a larger file: rejections reported to the cluster", reported.ok() && named,
                 fmt::format("{}, {}", seen.clients, named ? "naming the command" : seen.why),
                 fmt::format("{}, naming the command", kServices));
    if (absl::Status status = Ctl({"accept", std::string(kFeaturePrefix) + "rules/"}); !status.ok())
      return status;
    return ExpectStillServing("after an accept of other keys: services that still reject it",
                              "good");
  }

  // The prefix stays busy, so the accepted revision is superseded before a mirror learns of the
  // approval.
  absl::Status Accept() {
    run_.timeline().Begin("accept");
    return TimeFixCommand({"accept", kFeaturePrefix, "--why", "meant"}, "larger", [this] {
      Write("larger", 3 * kGoodBytes + written_ % 100).IgnoreError();
    });
  }

  absl::Status WriteBadDataAfterAccept() {
    run_.timeline().Begin("bad data right after an accept", true);
    if (absl::Status status = Ctl({"accept", kFeaturePrefix}); !status.ok()) return status;
    if (absl::Status status = Write("poison", 9 * kGoodBytes); !status.ok()) return status;
    return ExpectStillServing("bad data right after an accept: services that reject it", "larger");
  }

  // `name` is the label by which the services report which file they serve.
  absl::Status Write(const std::string& name, size_t bytes) {
    const auto put = store_->admin().Put(kFeatureKey, name + " " + std::string(bytes, 'x'));
    if (put.ok()) written_ = put->token.revision;
    return put.status();
  }

  absl::Status AddServices(int count, const std::string& file) {
    for (int i = 0; i < count; ++i) {
      ServiceTerms terms;
      terms.endpoints = store_->direct();
      terms.name = kName;
      terms.disk_dir = store_->Directory(fmt::format("edge-{}", services_.size()));
      terms.prefix = kFeaturePrefix;
      terms.key = kFeatureKey;
      Track* const track = run_.timeline().AddTrack(kName);
      tracks_.push_back(track);
      services_.push_back(std::make_unique<Service>(terms, track, nullptr));
      if (absl::Status status = services_.back()->Start(); !status.ok()) return status;
    }
    return AwaitAll(file);
  }

  absl::Status AwaitAll(const std::string& file) const {
    return run_.Await("all serve the file " + file, kRollbackDrillTimeout,
                      [&] { return std::cmp_equal(Serving(file), services_.size()); });
  }

  int64_t Serving(const std::string& file) const {
    return std::ranges::count_if(services_,
                                 [&](const auto& one) { return one->report().value == file; });
  }

  absl::Status Ctl(std::vector<std::string> args) const {
    args.insert(args.begin(), {BinaryBesideOwn("holdfastctl"), "--endpoints",
                               absl::StrJoin(store_->direct(), ",")});
    const auto printed = RunProgram(std::move(args), store_->Directory("holdfastctl.out"));
    if (printed.ok()) run_.Say(*printed);
    return printed.status();
  }

  // Runs the command and times how long all services take to serve `file`, from before the command
  // starts.
  absl::Status TimeFixCommand(const std::vector<std::string>& command, const std::string& file,
                              const std::function<void()>& meanwhile) {
    const int64_t from_ns = Timeline::Now();
    if (absl::Status status = Ctl(command); !status.ok()) return status;
    absl::Status served = run_.Await("all serve the file " + file, kRollbackDrillTimeout, [&] {
      meanwhile();
      return Serving(file) == kServices;
    });
    if (absl::IsCancelled(served)) return served;
    const absl::Duration took = absl::Nanoseconds(Timeline::Now() - from_ns);
    run_.AddSpeedGoal(fmt::format("holdfastctl {}: until all {} serve it", command[0], kServices),
                      served.ok(), took <= kFixServedWithin,
                      served.ok() ? SecondsText(absl::ToDoubleSeconds(took))
                                  : fmt::format("only {} did", Serving(file)),
                      "<= 5 s");
    return run_.Sleep(absl::Seconds(1));
  }

  absl::Status ExpectStillServing(const std::string& what, const std::string& served) {
    if (absl::Status status = run_.Sleep(kTwoApprovalPolls); !status.ok()) return status;
    run_.AddGoal(what, Serving(served) == kServices, fmt::to_string(Serving(served)),
                 fmt::to_string(kServices));
    return absl::OkStatus();
  }

  void Report() {
    uint64_t served = 0, offered = 0;
    for (const auto& service : services_) {
      const ServiceReport report = service->report();
      served += report.served;
      offered += report.served + report.refused + report.errors;
    }
    run_.AddGoal("reads served", served == offered,
                 ShareText(100.0 * double(served) / double(offered), offered), "100 %");
    Plot plot = run_.timeline().NewPlot("Drill 22: rollback and accept",
                                        "a rollback and an accept pass every service's guards");
    PlotPanel age;
    age.title = "Age of the data read: it grows while a newer value is rejected";
    age.y_label = "seconds";
    age.lines.push_back({.name = "largest",
                         .color = PlotColor::kBlue,
                         .points = Track::AgeMax(tracks_, run_.timeline().end_ns())});
    plot.panels.push_back(std::move(age));
    run_.SetPlot(std::move(plot));
  }

  DrillRun& run_;
  std::unique_ptr<DrillStore> store_;
  std::vector<std::unique_ptr<Service>> services_;
  std::vector<const Track*> tracks_;
  uint64_t written_ = 0;  // The revision of the newest file.
  uint64_t good_revision_ = 0;
};

}  // namespace

absl::Status Repair(DrillRun& run) { return RollbackDrill(run).Play(); }

}  // namespace holdfast::bench
