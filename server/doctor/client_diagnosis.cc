// Finds the problems of clients, and how long each service would survive an outage (diagnosis.h).
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <map>
#include <set>
#include <tuple>
#include <utility>

#include "base/shell_line.h"
#include "base/user_text.h"
#include "server/doctor/diagnosis.h"
#include "server/doctor/endpoint_coverage.h"
#include "server/doctor/site_coverage.h"
#include "server/request/reconnect_window.h"

namespace holdfast::server {
namespace {

// A client reports at least every 45 seconds.
constexpr absl::Duration kVanishedAfter = absl::Minutes(1);
// A client that has reported for a shorter time may be a job, and one that has appeared within this
// time of another runs beside it.
constexpr absl::Duration kEstablishedAfter = absl::Seconds(10);
// A person who mistypes a password is not locked out.
constexpr uint32_t kLockedOutAfter = 4;

struct KnownClient {
  const v1::Checkup::Client* newest = nullptr;
  const v1::ReportRequest* report = nullptr;
  absl::Duration known_for;

  absl::Duration heard_ago() const { return absl::Milliseconds(newest->heard_ms_ago()); }
  bool IsGone() const { return !newest->is_connected() || heard_ago() > kVanishedAfter; }
};

// A client moves between members, so its newest report at any of them counts.
std::map<std::string, std::vector<KnownClient>> ClientsByName(
    const std::vector<v1::Checkup>& checkups) {
  std::map<uint64_t, KnownClient> by_id;
  for (const v1::Checkup& checkup : checkups) {
    for (const v1::Checkup::Client& client : checkup.clients()) {
      if (std::cmp_greater_equal(client.report(), checkup.reports_size())) continue;
      KnownClient& known = by_id[client.id()];
      known.known_for = std::max(known.known_for, absl::Seconds(client.known_seconds()));
      if (known.newest != nullptr && known.newest->heard_ms_ago() <= client.heard_ms_ago())
        continue;
      known.newest = &client;
      known.report = &checkup.reports(static_cast<int>(client.report()));
    }
  }
  std::map<std::string, std::vector<KnownClient>> by_name;
  for (const auto& [id, client] : by_id) by_name[client.report->name()].push_back(client);
  return by_name;
}

// Leaves out the clients that have closed, and those whose place a newer one has taken.
std::vector<KnownClient> WithoutReplaced(std::vector<KnownClient> clients) {
  std::ranges::sort(clients, {}, &KnownClient::known_for);
  std::multiset<absl::Duration> successors;
  std::vector<KnownClient> remaining;
  for (const KnownClient& client : clients) {
    const auto too_old =
        successors.upper_bound(std::max(client.heard_ago(), client.known_for - kEstablishedAfter));
    if ((client.newest->has_left() || client.IsGone()) && too_old != successors.begin()) {
      successors.erase(std::prev(too_old));
    } else if (!client.newest->has_left()) {
      remaining.push_back(client);
    }
    successors.insert(client.known_for);
  }
  return remaining;
}

std::tuple<std::string, std::string, std::string> KeyOf(const v1::Checkup::Rejection& one) {
  return {one.credential(), one.name(), one.host()};
}

class ClientExaminer {
 public:
  ClientExaminer(absl::Duration outage, absl::Duration uptime) : outage_(outage), uptime_(uptime) {}

  void CheckClient(const KnownClient& client, const EndpointCoverage& coverage) {
    const std::string& name = client.report->name();
    const Who who = {name.empty() ? "unnamed" : name, client.newest->host()};
    if (client.heard_ago() <= kVanishedAfter) {
      known_names_.insert(name);
      if (!client.IsGone()) sites_.AddClient(who.name, who.host, *client.report);
      for (const v1::PrefixReport& mirror : client.report->prefixes()) {
        if (!client.IsGone()) CheckMirror(who, mirror);
        Forecast(who.name, mirror, client.heard_ago());
      }
      if (const std::string text =
              coverage.Check(*client.report, client.known_for - client.heard_ago());
          !text.empty() && !client.IsGone()) {
        Add(who, {"old-endpoints", "", text,
                  "Give it the client URLs exactly as this list has them, and restart it. A client "
                  "newer than 1.0.0 then follows the members by itself",
                  "holdfastctl member list"});
      }
      for (const std::string& prefix : client.report->never_stale()) {
        AddOutlook({kNo, who.name, base::EscapeForMessage(prefix), "", "it is never-stale"}, {});
      }
    } else if (client.known_for - client.heard_ago() >= kEstablishedAfter &&
               client.heard_ago() <= uptime_) {
      Add(who, {"vanished", "",
                fmt::format("has not reported for {}, and has no successor",
                            RoughDuration(client.heard_ago())),
                "Unless you have stopped it, start it or check its network and its log, until this "
                "lists it",
                "holdfastctl clients"});
    }
  }

  void CheckRejections(const std::vector<v1::Checkup>& checkups) {
    std::map<std::tuple<std::string, std::string, std::string>, uint32_t> counts, accepted_ms_ago;
    for (const v1::Checkup& checkup : checkups) {
      for (const v1::Checkup::Rejection& one : checkup.rejections()) {
        if (one.count() > 0) continue;
        uint32_t& ago = accepted_ms_ago.try_emplace(KeyOf(one), one.ms_ago()).first->second;
        ago = std::min(ago, one.ms_ago());
      }
    }
    for (const v1::Checkup& checkup : checkups) {
      for (const v1::Checkup::Rejection& one : checkup.rejections()) {
        const auto accepted = accepted_ms_ago.find(KeyOf(one));
        if (accepted != accepted_ms_ago.end() && accepted->second < one.ms_ago()) continue;
        uint32_t& count = counts[KeyOf(one)];
        if (count >= kLockedOutAfter || (count += one.count()) < kLockedOutAfter) continue;
        const Who who = {one.name().empty() ? "a client" : one.name(), one.host()};
        const std::string text = "was rejected repeatedly in the last three minutes: " + one.why();
        known_names_.insert(one.name());
        const std::string user = one.name().empty() ? "NAME" : one.name();
        if (one.credential() == "peer") {
          Add(who, {"rejected-member", one.why(), "acts as a member, and " + text,
                    "If it was replaced, stop it, because it still serves old data. If it belongs "
                    "to this cluster, renew its certificates, and copy them there",
                    "holdfastctl certs member DIR NAME"});
        } else if (one.credential() == "store") {
          Add(who, {"locked-out", one.why(), text,
                    "Find out which store you want (docs/run/two-stores.md). If it is this one, "
                    "use `store keep` with `--over`. This lists its id",
                    "holdfastctl store list"});
        } else if (one.credential() == "certificate") {
          Add(who, {"locked-out", one.why(), text,
                    "Stop it, or if it should have access, give it a new certificate",
                    base::ShellLine("holdfastctl certs client DIR", user, "")});
        } else if (one.credential() == "password") {
          Add(who, {"locked-out", one.why(), text,
                    "Stop it, or if it should have access, give it the current password", ""});
        } else {
          Add(who, {"locked-out", one.why(), text,
                    "Stop it, or if it should have access, give it a user",
                    base::ShellLine("holdfastctl service add DIR", user, "--read PREFIX")});
        }
      }
    }
  }

  void CheckCertificates(const std::vector<v1::Checkup>& checkups) {
    std::map<std::string, std::vector<const v1::Checkup::Certificate*>> by_name;
    for (const v1::Checkup& checkup : checkups) {
      for (const auto& one : checkup.certificates()) by_name[one.name()].push_back(&one);
    }
    for (const auto& [name, all] : by_name) {
      const auto* const first = std::ranges::min(all, {}, &v1::Checkup::Certificate::seconds_left);
      if (const absl::Duration left = absl::Seconds(first->seconds_left());
          left < kCertificateWarning) {
        Add({name, first->host()},
            {"client-certificate", "", "is connected with a certificate that " + ExpiryText(left),
             "Renew it, copy the files, and reload or restart the client",
             base::ShellLine("holdfastctl certs client DIR", name, "")});
      }
      if (name != "root" && !known_names_.contains(name) &&
          std::ranges::any_of(all, &v1::Checkup::Certificate::lasting) &&
          std::ranges::none_of(all, &v1::Checkup::Certificate::has_mirror))
        outlook_[{kNo, name, "", "", ""}].lasts = absl::ZeroDuration();
    }
  }

  void Finish(v1::Diagnosis* diagnosis) {
    for (auto& [key, group] : problems_) {
      v1::Diagnosis::Problem& problem = *diagnosis->add_problems() = group.first[0];
      problem.set_text(fmt::format(
          "{} at {}{} {}", problem.subject(), group.host,
          group.count > 1 ? fmt::format(" (and {} more)", group.count - 1) : "", problem.text()));
    }
    std::vector<std::pair<OutlookKey, OutlookGroup>> lines(outlook_.begin(), outlook_.end());
    std::ranges::stable_sort(lines, {}, [](const auto& line) { return line.second.lasts; });
    if (std::ssize(lines) > kOutlookLinesMax) {
      diagnosis->add_gaps(
          fmt::format("{} more lines of the outlook", lines.size() - kOutlookLinesMax));
      lines.resize(kOutlookLinesMax);
    }
    for (const auto& [key, group] : lines) Describe(key, group, diagnosis->add_outlook());
    sites_.Finish(diagnosis);
  }

 private:
  struct Who {
    std::string name;
    std::string host;
  };
  struct ProblemGroup {
    Problems first;
    std::string host;
    int count = 0;
  };
  enum Survival { kNo, kLimited, kUnlimited };
  // With the service, the prefix, the event that would end it, and the end of its text.
  using OutlookKey = std::tuple<Survival, std::string, std::string, std::string, std::string>;
  struct OutlookGroup {
    int count = 0;
    absl::Duration lasts = absl::InfiniteDuration();
  };

  // The findings of one service share a line if they have the same kind and `subject`.
  void Add(const Who& who, Finding finding) {
    ProblemGroup& group =
        problems_[{std::string(finding.kind), who.name, std::string(finding.subject)}];
    if (group.count++ > 0) return;
    group.host = who.host;
    finding.subject = who.name;
    AddProblem(finding, &group.first);
  }

  void CheckMirror(const Who& who, const v1::PrefixReport& mirror) {
    const std::string prefix = base::EscapeForMessage(mirror.prefix());
    const auto add = [&](std::string_view kind, const std::string& text, std::string_view advice,
                         std::string_view command, std::string_view options = "") {
      // A command with a truncated prefix would affect other keys too.
      const bool is_whole = mirror.prefix().size() < ClientTable::kPrefixBytesMax;
      Add(who, {kind, prefix, text, advice,
                base::ShellLine(command, is_whole ? mirror.prefix() : "PREFIX", options)});
    };
    const std::string held = fmt::format("holds revision {} of {} back ({})",
                                         mirror.refused_revision(), prefix, mirror.refused_why());
    if (mirror.denied()) {
      add("locked-out", "may not read " + prefix, "If it should, grant that to its role",
          "holdfastctl role grant-permission ROLE read", "--prefix");
    } else if (mirror.awaits_accept()) {
      add("held", held,
          "If the change was a mistake, `undo` it. Only if it was intended, `accept` it. Find its "
          "revision in this list",
          "holdfastctl history");
    } else if (mirror.refused_revision() != 0) {
      add("held", held, "Correct the data, or `undo` the revision that broke it, from this list",
          "holdfastctl history");
    } else if (!mirror.problem().empty()) {
      add("client-error", fmt::format("has a problem with {} ({})", prefix, mirror.problem()),
          "If a change has caused it, `undo` that revision from this list", "holdfastctl history");
    } else if (outage_ == absl::ZeroDuration() &&
               (mirror.link() == "stale" || mirror.link() == "expired")) {
      Add(who,
          {"stale", prefix, "gets no updates of " + prefix,
           "Check its log and its network, until this shows it as live", "holdfastctl clients"});
    }
    if (mirror.overridden())
      add("override", "serves an override of " + prefix,
          "Write the change to the cluster, and then run there",
          "holdfastctl cache override DIR --clear --prefix");
    if (mirror.disk_failing()) {
      Add(who, {"no-disk-cache", "", "has no usable disk cache, which a restart in an outage needs",
                "Give it a disk_dir with free space like this, and then restart it",
                "sudo install -d -m 700 -o USER DIR"});
    }
  }

  void Forecast(const std::string& name, const v1::PrefixReport& mirror, absl::Duration heard_ago) {
    const v1::PrefixReport::Outage& terms = mirror.outage();
    absl::Duration lasts = absl::InfiniteDuration();
    if (terms.has_max_age_ms()) {
      // If the data was fresh at the report, it has aged only since the cluster lost its quorum.
      const absl::Duration age = terms.age_ms() > 0
                                     ? absl::Milliseconds(terms.age_ms()) + heard_ago
                                     : std::min(outage_, heard_ago + absl::Seconds(10));
      lasts = std::max(absl::Milliseconds(terms.max_age_ms()) - age, absl::ZeroDuration());
    }
    const std::string prefix = base::EscapeForMessage(mirror.prefix());
    if (mirror.source() == "default" || mirror.link() == "expired" ||
        lasts == absl::ZeroDuration()) {
      const bool has_defaults = mirror.source() == "default" || terms.fails_open();
      return AddOutlook(
          {kNo, name, prefix, "",
           has_defaults && !mirror.denied() ? "it has only its defaults" : "it has no usable data"},
          {});
    }
    if (terms.strict()) {
      return AddOutlook(
          {kNo, name, prefix, "", "it is strict, except for serializable reads and libraries"}, {});
    }
    const Survival survival = terms.has_max_age_ms() ? kLimited : kUnlimited;
    const bool lacks_cache = terms.memory_only() || mirror.disk_failing();
    const std::string ended_by = lacks_cache && !terms.behind_agent() ? "restart"
                                 : terms.needs_proof()                ? "reboot"
                                                                      : "";
    std::string remark = ended_by.empty() ? "" : ", but not after a " + ended_by;
    if (terms.fails_open()) remark += ", and then use its defaults";
    if (lacks_cache && terms.behind_agent()) remark += ", and needs its agent after a restart";
    AddOutlook({survival, name, prefix, ended_by, remark}, lasts);
  }

  void AddOutlook(const OutlookKey& key, absl::Duration lasts) {
    OutlookGroup& group = outlook_[key];
    group = {group.count + 1, std::min(group.lasts, lasts)};
  }

  static void Describe(const OutlookKey& key, const OutlookGroup& group,
                       v1::Diagnosis::Outlook* line) {
    const auto& [survival, name, prefix, ended_by, remark] = key;
    line->set_service(name);
    line->set_prefix(prefix);
    line->set_count(group.count);
    line->set_survives(std::array{"no", "limited", "unlimited"}.at(survival));
    line->set_ended_by(ended_by);
    if (survival == kLimited) line->set_seconds(absl::ToInt64Seconds(group.lasts));
    if (group.count == 0)
      return line->set_text(name + " would not survive, because it has no mirror");
    const std::string fate =
        survival == kNo ? fmt::format("would not serve {}, because ", prefix)
                        : fmt::format("would serve {} {}", prefix,
                                      survival == kLimited ? "for " + RoughDuration(group.lasts)
                                                           : "without a time limit");
    line->set_text(fmt::format("{} ({} mirror{}) {}{}", name, group.count,
                               group.count == 1 ? "" : "s", fate, remark));
  }

  const absl::Duration outage_;
  // That of the member that started last, which has forgotten the exits that were reported to it.
  const absl::Duration uptime_;
  std::set<std::string> known_names_;  // Those that have a mirror, or are locked out.
  std::map<std::tuple<std::string, std::string, std::string>, ProblemGroup> problems_;
  std::map<OutlookKey, OutlookGroup> outlook_;
  SiteCoverage sites_;
};

}  // namespace

void DiagnoseClients(const std::vector<v1::Checkup>& checkups, absl::Duration outage,
                     v1::Diagnosis* diagnosis, const v1::OverviewResponse& overview) {
  absl::Duration uptime = absl::InfiniteDuration();
  for (const v1::Checkup& checkup : checkups)
    uptime = std::min(uptime, absl::Milliseconds(checkup.uptime_ms()));
  ClientExaminer examiner(outage, uptime);
  const EndpointCoverage coverage(overview, checkups);
  for (auto& [name, clients] : ClientsByName(checkups)) {
    for (const KnownClient& client : WithoutReplaced(std::move(clients)))
      examiner.CheckClient(client, coverage);
  }
  examiner.CheckRejections(checkups);
  examiner.CheckCertificates(checkups);
  examiner.Finish(diagnosis);
  for (const v1::Checkup& checkup : checkups)
    diagnosis->set_unreported(diagnosis->unreported() + checkup.unreported());
  if (diagnosis->unreported() > 0)
    diagnosis->add_gaps(
        fmt::format("connected mirrors that have not reported yet ({})", diagnosis->unreported()));
  if (MayLackMirrors(checkups))
    diagnosis->add_gaps(
        "mirrors that have yet to reconnect, because the members have just started");
  if (std::ranges::any_of(checkups, &v1::Checkup::is_truncated))
    diagnosis->add_gaps("some clients, because a member has too many");
  if (std::ranges::any_of(checkups, &v1::Checkup::omits_check_ins))
    diagnosis->add_gaps("some mirrors of a rollout, because a member has too many");
}

}  // namespace holdfast::server
