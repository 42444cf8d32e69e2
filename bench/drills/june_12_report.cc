// What june-12 showed: goals, the table of products, and the figure.
#include <fmt/format.h>

#include <algorithm>

#include "bench/drills/june_12_replay.h"

namespace holdfast::bench {
namespace {

// From then on a client knows that there is no quorum: RetryPolicy::quorum_patience and the calls
// under way.
constexpr absl::Duration kKnown = absl::Seconds(6);
constexpr double kAtOnce_s = 1;
constexpr double kHerdGoal = 2;

// Broad, and drawn first: other lines run along it.
PlotLine PeopleLine(const Track& track, const char* how, int64_t end_ns) {
  return {.name = track.name() + how,
          .color = PlotColor::kYellow,
          .width = 7,
          .points = track.ServedPercent(end_ns)};
}

}  // namespace

std::vector<const Track*> June12Replay::TracksOf(Need need) const {
  std::vector<const Track*> tracks;
  for (size_t i = 0; i < tracks_.size(); ++i) {
    if (ProductsOfJune12()[i].need == need) tracks.push_back(tracks_[i]);
  }
  return tracks;
}

Track::Totals June12Replay::During(size_t product) const {
  const auto caller = caller_of_.find(product);
  return caller != caller_of_.end() ? caller->second->Answered(fault_ns_, back_ns_)
                                    : tracks_[product]->Between(fault_ns_, back_ns_);
}

Track::Totals June12Replay::During(Need need) const {
  Track::Totals sum;
  for (size_t i = 0; i < tracks_.size(); ++i) {
    if (ProductsOfJune12()[i].need != need) continue;
    const Track::Totals one = During(i);
    sum.served += one.served;
    sum.reduced += one.reduced;
    sum.refused += one.refused;
    sum.failed += one.failed;
    sum.age_s_max = std::max(sum.age_s_max, one.age_s_max);
  }
  return sum;
}

void June12Replay::ReportClass(const std::string& what, Need need, bool refusals) {
  const Track::Totals totals = During(need);
  const uint64_t right = refusals ? totals.refused : totals.served;
  run_.AddGoal(
      what, totals.offered() > 0 && right == totals.offered(),
      ShareText(refusals ? totals.RefusedPercent() : totals.ServedPercent(), totals.offered()),
      "100 %");
}

void June12Replay::ReportWrites() {
  const Track::Totals totals = During(Need::kRegistration);
  run_.AddGoal("registrations accepted in the outage", totals.served == 0,
               fmt::format("{}", totals.served), "0");
  uint64_t untyped = 0, unknown = 0;
  std::vector<Caller::Made> known;
  const int64_t known_ns = fault_ns_ + absl::ToInt64Nanoseconds(kKnown);
  for (const auto& writer : registrations_) {
    for (const Caller::Made& call : writer->caller().Between(fault_ns_, back_ns_)) {
      if (call.code == absl::StatusCode::kUnknown) ++unknown;
      if (call.outcome == CallOutcome::kFailed && call.code != absl::StatusCode::kUnknown)
        ++untyped;
      if (call.at_ns >= known_ns) known.push_back(call);
    }
  }
  run_.AddGoal("registrations without a clear status", untyped == 0,
               fmt::format("{}; {} reported an unknown outcome", untyped, unknown), "0");
  const double slowest_s = LongestSeconds(known, CallOutcome::kRefused);
  run_.AddSpeedGoal("slowest rejection of a registration", !known.empty(), slowest_s < kAtOnce_s,
                    SecondsText(slowest_s), fmt::format("< {} s", kAtOnce_s));
}

void June12Replay::ReportReturn() {
  std::vector<int64_t> live_ns;
  for (const auto& link : links_) {
    for (const char* const prefix : {kConfigPrefix, kAuthPrefix, kSessionPrefix}) {
      live_ns.push_back(link->FirstNs(prefix, Link::kLive, back_ns_));
    }
  }
  WantReturned(run_, write_ns_, live_ns);
  const double normal = rate_->Mean(begin_ns_ + 2'000'000'000, fault_ns_);
  const double peak = rate_->Peak(back_ns_, end_ns_);
  run_.AddSpeedGoal(
      "peak request rate after the outage", normal > 0, peak <= kHerdGoal * normal,
      fmt::format("{:.0f}/s, {:.2f} x the normal {:.0f}/s", peak, peak / normal, normal),
      fmt::format("<= {} x", kHerdGoal));
  uint64_t unproven = 0;
  for (const auto& reader : readers_) unproven += reader->unproven();
  run_.AddGoal("mirror reads without a proven age", unproven == 0, fmt::format("{}", unproven),
               "0");
}

void June12Replay::ReportLogins() {
  if (logins_.empty()) return;
  logins_[0]
      ->TallyBetween(fault_ns_, run_.timeline().PhaseOf(kNoQuorum).to_ns)
      .ExpectAllServed(run_, "logins served while one member is left");
}

void June12Replay::Report() {
  ReportClass("config reads served in the outage", Need::kConfig, false);
  ReportClass("identity reads served in the outage", Need::kIdentity, false);
  const Track::Totals sessions = During(Need::kSession);
  const double session_s = absl::ToDoubleSeconds(run_.Played(kSessionBound));
  run_.AddGoal("oldest session data served",
               sessions.age_s_max <= session_s && sessions.failed == 0,
               fmt::format("{}; {:.0f} % served, then rejected", SecondsText(sessions.age_s_max),
                           sessions.ServedPercent()),
               fmt::format("<= {:.1f} s", session_s));
  ReportClass("single-use tokens rejected in the outage", Need::kToken, true);
  ReportWrites();
  ReportLogins();
  ReportReturn();
  run_.Judge();
  if (people_ != nullptr) people_->Report(fault_ns_, back_ns_);
  if (new_machine_ != nullptr) new_machine_->Report();
  if (agent_ != nullptr) agent_->Report(fault_ns_, back_ns_);
  if (worker_ != nullptr) worker_->Report(fault_ns_, back_ns_);
  AddTable();
  AddLoginsTable();
  if (agent_ != nullptr) agent_->AddTable();
  AddSummaryTable();
  AddPlot();
  AddSummaryPlot();
}

void June12Replay::AddTable() {
  const auto percent = [](double value) {
    return value == 0 ? std::string("-") : fmt::format("{:.1f} %", value);
  };
  DrillTable table;
  table.title = "each product's calls during the outage";
  table.columns = {"product", "needs", "Holdfast served", "rejected", "failed or unknown"};
  if (etcd_ != nullptr) {
    table.columns.insert(table.columns.end(), {"etcd linearizable served", "failed",
                                               "serializable served, age unknown", "failed"});
  }
  const auto add_row = [&](const std::string& name, const std::string& needs, Track::Totals own) {
    table.rows.push_back({name, needs, percent(own.ServedPercent()), percent(own.RefusedPercent()),
                          percent(own.FailedPercent())});
  };
  const auto add_own = [&](const std::string& name, const std::string& needs, const Track& track) {
    add_row(name, needs, track.Between(fault_ns_, back_ns_));
  };
  const auto add_etcds = [&](const Track& track, const char* remark = "") {
    const Track::Totals other = track.Between(fault_ns_, back_ns_);
    table.rows.back().push_back(percent(other.ServedPercent()) + remark);
    table.rows.back().push_back(percent(other.FailedPercent()));
  };
  for (size_t i = 0; i < tracks_.size(); ++i) {
    const Product& product = ProductsOfJune12()[i];
    add_row(product.name, NeedText(product.need), During(i));
    if (etcd_ == nullptr) continue;
    add_etcds(etcd_->linearizable(i));
    add_etcds(etcd_->serializable(i), product.need == Need::kToken ? " stale!" : "");
  }
  if (agent_ != nullptr) {
    for (const Track* track : agent_->tracks()) add_own(track->name(), "config", *track);
  }
  if (worker_ != nullptr) add_own(worker_->track().name(), "config", worker_->track());
  if (!logins_.empty()) add_own("services that log in", "a login, a read", logins_[0]->any_age());
  if (logins_.size() > 1) {
    add_etcds(logins_[1]->linearizable());
    add_etcds(logins_[1]->any_age());
  }
  if (people_ != nullptr) add_own(people_->track().name(), "accounts, 24 h", people_->track());
  if (people_ != nullptr && etcd_ != nullptr) {
    for (const bool serializable : {false, true}) add_etcds(people_->on_etcd(serializable));
  }
  run_.AddTable(std::move(table));
}

void June12Replay::AddLoginsTable() {
  if (logins_.empty()) return;
  DrillTable table = {.title = "logins and reads served to services that log in to the store",
                      .columns = {"store"}};
  for (const auto& town : logins_) table.rows.push_back({town->name()});
  const auto add = [&](const char* phase, int64_t from_ns, int64_t to_ns) {
    table.columns.emplace_back(phase);
    for (size_t i = 0; i < logins_.size(); ++i) {
      // Without the last slot: a call of it may be cut short by the next fault.
      const Track::Totals totals = logins_[i]->any_age().Between(from_ns, to_ns - kSlotNs);
      table.rows[i].push_back(ShareText(totals.ServedPercent(), totals.offered()));
    }
  };
  // A phase begins before its members are killed; fault_ns_ and gone_ns_ are after that.
  add("healthy", begin_ns_, run_.timeline().PhaseOf(kNoQuorum).from_ns);
  add(kNoQuorum, fault_ns_, run_.timeline().PhaseOf(kNoQuorum).to_ns);
  add("all servers down", gone_ns_, back_ns_);
  run_.AddTable(std::move(table));
}

std::vector<const Track*> June12Replay::ConfigOnEtcd(bool serializable) const {
  std::vector<const Track*> tracks;
  for (size_t i = 0; etcd_ != nullptr && i < tracks_.size(); ++i) {
    if (ProductsOfJune12()[i].need != Need::kConfig) continue;
    tracks.push_back(serializable ? &etcd_->serializable(i) : &etcd_->linearizable(i));
  }
  return tracks;
}

void June12Replay::AddSummaryTable() {
  using Tracks = std::vector<const Track*>;
  const auto percent = [](const Track::Totals& totals) {
    // Rounded down, so that 100 % means that every call was served.
    return totals.offered() == 0 ? "" : fmt::format("{} %", 100 * totals.served / totals.offered());
  };
  const auto served = [&](const Tracks& tracks) {
    Track::Totals sum;
    for (const Track* track : tracks) {
      const Track::Totals one = track->Between(fault_ns_, back_ns_);
      sum.served += one.served;
      sum.failed += one.offered() - one.served;
    }
    return percent(sum);
  };
  DrillTable table = {.title = "Served during the outage:", .columns = {"", "Holdfast"}};
  if (etcd_ != nullptr) table.columns.insert(table.columns.end(), {"etcd", "etcd, serializable"});
  table.rows.push_back({"reads of configuration", percent(During(Need::kConfig)),
                        served(ConfigOnEtcd(false)), served(ConfigOnEtcd(true))});
  if (people_ != nullptr) {
    table.rows.push_back({"logins with a password", served({&people_->track()})});
    for (const bool serializable : {false, true}) {
      if (etcd_ != nullptr) table.rows.back().push_back(served({&people_->on_etcd(serializable)}));
    }
  }
  if (agent_ != nullptr && !agent_->tracks().empty()) {
    table.rows.push_back({"etcd clients through the agent", served(agent_->tracks())});
  }
  table.rows.push_back({"writes, which need a quorum", percent(During(Need::kRegistration))});
  run_.SetSummaryTable(std::move(table));
}

void June12Replay::AddPlot() {
  Plot plot =
      run_.timeline().NewPlot("12 June 2025, replayed: 2 h 36 min without a store",
                              fmt::format("{:.0f}x speed; identity data may be 4 h old (marked "
                                          "after 5 min), sessions 1 h, tokens never stale",
                                          run_.factor()));
  PlotPanel own = {.title = "Holdfast client: served", .y_label = "% of calls"};
  own.y_max = 105;
  if (people_ != nullptr) own.lines.push_back(PeopleLine(people_->track(), "", end_ns_));
  const auto add = [&](const char* name, Need need, PlotColor color, PlotDash dash) {
    own.lines.push_back({.name = name,
                         .color = color,
                         .dash = dash,
                         .width = 2.2,
                         .points = Track::ServedPercent(TracksOf(need), end_ns_)});
  };
  add("single-use tokens", Need::kToken, PlotColor::kOrange, PlotDash::kSolid);
  add("registrations", Need::kRegistration, PlotColor::kRed, PlotDash::kDotted);
  add("sessions", Need::kSession, PlotColor::kPurple, PlotDash::kSolid);
  add("identity", Need::kIdentity, PlotColor::kGreen, PlotDash::kSolid);
  add("config", Need::kConfig, PlotColor::kBlue, PlotDash::kDashed);
  if (agent_ != nullptr && !agent_->tracks().empty()) {
    own.lines.push_back({.name = "through the agent",
                         .color = PlotColor::kBlack,
                         .dash = PlotDash::kDotted,
                         .points = Track::ServedPercent(agent_->tracks(), end_ns_)});
  }
  const auto add_logins = [&](size_t town, PlotPanel& panel) {
    if (town >= logins_.size()) return;
    panel.lines.push_back({.name = "services log in",
                           .color = PlotColor::kGray,
                           .dash = PlotDash::kDotted,
                           .points = logins_[town]->any_age().ServedPercent(end_ns_)});
  };
  add_logins(0, own);
  plot.panels.push_back(std::move(own));
  if (etcd_ != nullptr) {
    PlotPanel other = {.title = "Plain etcd client: served", .y_label = "% of reads"};
    other.y_max = 105;
    if (people_ != nullptr)
      other.lines.push_back(PeopleLine(people_->on_etcd(true), ", serializable", end_ns_));
    other.lines.push_back({.name = "linearizable",
                           .color = PlotColor::kBlack,
                           .points = Track::ServedPercent(etcd_->Reads(false), end_ns_)});
    other.lines.push_back({.name = "serializable, of unknown age",
                           .color = PlotColor::kSky,
                           .dash = PlotDash::kDashed,
                           .points = Track::ServedPercent(etcd_->Reads(true), end_ns_)});
    add_logins(1, other);
    plot.panels.push_back(std::move(other));
  }
  PlotPanel age = {.title = "Holdfast client: highest reported age",
                   .y_label = "real-time minutes"};
  const auto in_life = [&](std::vector<PlotPoint> points) {
    for (PlotPoint& point : points) point.y *= run_.factor() / 60;
    return points;
  };
  age.lines.push_back({.name = "identity",
                       .color = PlotColor::kGreen,
                       .points = in_life(Track::AgeMax(TracksOf(Need::kIdentity), end_ns_))});
  age.lines.push_back({.name = "sessions",
                       .color = PlotColor::kPurple,
                       .points = in_life(Track::AgeMax(TracksOf(Need::kSession), end_ns_))});
  age.lines.push_back({.name = "config",
                       .color = PlotColor::kBlue,
                       .dash = PlotDash::kDashed,
                       .points = in_life(Track::AgeMax(TracksOf(Need::kConfig), end_ns_))});
  age.limits.push_back({60, "sessions fail closed"});
  plot.panels.push_back(std::move(age));
  PlotPanel rate = {.title = "Requests that reach the store's members", .y_label = "per second"};
  rate.height = 0.7;
  rate.lines.push_back({.name = "", .color = PlotColor::kBlack, .points = rate_->Points(end_ns_)});
  const double normal = rate_->Mean(begin_ns_ + 2'000'000'000, fault_ns_);
  rate.limits.push_back({kHerdGoal * normal, "twice the normal rate"});
  plot.panels.push_back(std::move(rate));
  run_.SetPlot(std::move(plot));
}

void June12Replay::AddSummaryPlot() {
  using Tracks = std::vector<const Track*>;
  Plot plot = run_.timeline().NewPlot(
      "Configuration and logins through an outage of the store",
      fmt::format("The 2 h 36 min of 12 June 2025, replayed at {:.0f}x speed", run_.factor()));
  plot.marks.clear();
  const auto add = [&](const char* title, const Tracks& own, const Tracks& linearizable,
                       const Tracks& serializable) {
    PlotPanel panel = {.title = title, .y_label = "% served", .y_max = 110, .height = 0.7};
    const auto line = [&](const Tracks& tracks, PlotLine style) {
      if (tracks.empty()) return;
      style.points = Track::ServedPercent(tracks, end_ns_);
      panel.lines.push_back(std::move(style));
    };
    line(own, {.name = "Holdfast", .color = PlotColor::kBlue, .width = 7});
    line(linearizable, {.name = "etcd", .color = PlotColor::kOrange, .width = 2.5});
    line(serializable, {.name = "etcd, serializable reads",
                        .color = PlotColor::kOrange,
                        .dash = PlotDash::kDashed,
                        .width = 2.5});
    plot.panels.push_back(std::move(panel));
  };
  add("Reads of configuration", TracksOf(Need::kConfig), ConfigOnEtcd(false), ConfigOnEtcd(true));
  if (people_ != nullptr) {
    const auto on_etcd = [&](bool stale) {
      return etcd_ == nullptr ? Tracks() : Tracks{&people_->on_etcd(stale)};
    };
    add("Logins with a password", {&people_->track()}, on_etcd(false), on_etcd(true));
  }
  run_.SetSummaryPlot(std::move(plot));
}

}  // namespace holdfast::bench
