#include "server/doctor/diagnosis.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <map>
#include <utility>

#include "base/user_text.h"
#include "server/doctor/problem_summary.h"

namespace holdfast::server {
namespace {

constexpr int kVotersWanted = 3;
constexpr absl::Duration kMemberDataAgeMax = absl::Seconds(10);
constexpr absl::Duration kClockDifferenceMax = absl::Seconds(30);
constexpr absl::Duration kBackupAgeMax = absl::Hours(1);

class ClusterExaminer {
 public:
  ClusterExaminer(const v1::OverviewResponse& overview, const Platform& platform,
                  Problems* problems)
      : overview_(overview), platform_(platform), problems_(problems) {
    for (const Member& member : overview.members()) {
      if (member.has_state()) up_.push_back(&member);
      has_leader_ |= member.state().leader() != 0;
    }
  }

  absl::Duration TimeWithoutQuorum() const {
    if (has_leader_ || up_.empty()) return absl::ZeroDuration();
    return DataAgeOf(std::ranges::min(up_, {}, DataAgeOf));
  }

  void CheckQuorum(const std::map<uint64_t, uint64_t>& successors) const {
    if (!has_leader_) {
      AddProblem(
          {"no-quorum", "",
           fmt::format("{} of {} members respond, and have no leader, so writes to them fail",
                       up_.size(), overview_.members_size()),
           "Get the members running, and check their peer ports. Only if a majority is lost "
           "for good, see docs/run/recover.md. This shows the state of each",
           platform_.show_state},
          problems_);
    }
    for (const Member& member : overview_.members()) CheckMember(member, successors);
    constexpr std::string_view kAddMember = "holdfastctl member add NAME --peer-urls URL";
    if (std::ranges::count(overview_.members(), v1::MemberRole::VOTER, &Member::role) <
        kVotersWanted) {
      AddProblem({"few-voters", "",
                  "there are fewer than three voters, so the loss of one stops all writes",
                  "Add a member", kAddMember},
                 problems_);
    } else if (const std::string site = base::EscapeForMessage(overview_.critical_site());
               !site.empty()) {
      AddProblem({"site", site, fmt::format("the loss of site {} would stop all writes", site),
                  "Add a member at another site, and then remove one of this site", kAddMember},
                 problems_);
    }
  }

  void CheckAlarms() const {
    constexpr std::string_view kFollowRecovery =
        "Follow docs/run/recover.md, beginning with the log";
    for (const etcdserverpb::AlarmMember& alarm : overview_.alarms()) {
      const std::string name = NameOf(alarm.memberid());
      if (alarm.alarm() == etcdserverpb::NOSPACE) {
        AddMemberProblem(
            {"no-space", name, "has run out of space, so writes that add data fail",
             "Grow the disk or the quota, or stop the writer and delete the keys that nobody needs "
             "(docs/run/maintain.md#recover-from-nospace). Then run",
             "holdfastctl alarm disarm", v1::Diagnosis::Problem::DATA},
            problems_);
      } else if (alarm.memberid() == 0) {
        AddProblem({"corrupt", "", "no majority of the members has the same data", kFollowRecovery,
                    platform_.show_log},
                   problems_);
      } else {
        AddMemberProblem({"corrupt", name, "has data that differs from that of the others",
                          kFollowRecovery, platform_.show_log},
                         problems_);
      }
    }
  }

  // A clock is wrong unless it agrees with a majority, so two that differ are both named.
  void CheckClocks() const {
    for (const Member* const member : up_) {
      std::vector<absl::Duration> differences;
      for (const Member* const other : up_) {
        const absl::Duration ahead =
            absl::Milliseconds(member->state().clock_ms() - other->state().clock_ms());
        if (absl::AbsDuration(ahead) > kClockDifferenceMax) differences.push_back(ahead);
      }
      if (2 * differences.size() < up_.size()) continue;
      const std::string name = NameOf(member->id());
      const absl::Duration ahead = differences.front();
      AddMemberProblem({"clock", name,
                        fmt::format("has a clock that is {} {} another member's",
                                    RoughDuration(absl::AbsDuration(ahead)),
                                    ahead > absl::ZeroDuration() ? "ahead of" : "behind"),
                        "Turn on NTP on its machine", platform_.set_clock},
                       problems_);
    }
  }

  void CheckVersions() const {
    std::vector<std::string> versions;
    bool differ = false;
    for (const Member* const member : up_) {
      differ |= member->state().version() != up_.front()->state().version();
      versions.push_back(fmt::format("{} runs {}", NameOf(member->id()),
                                     base::EscapeForMessage(member->state().version())));
    }
    if (!differ) return;
    AddProblem({"versions", "",
                fmt::format("the members run different releases ({})", fmt::join(versions, ", ")),
                fmt::format("Give the older ones the newest release (docs/run/upgrade.md), and {}",
                            platform_.how_to_restart),
                platform_.restart},
               problems_);
  }

  // Each member has its own files, so one that was down misses a revocation.
  void CheckRevocations(const std::vector<v1::Checkup>& checkups) const {
    std::map<std::string, uint64_t> longest;
    for (const v1::Checkup& checkup : checkups) {
      for (const auto& [port, count] : checkup.revoked_certificates())
        longest[port] = std::max(longest[port], count);
    }
    for (const v1::Checkup& checkup : checkups) {
      for (const auto& [port, most] : longest) {
        const auto own = checkup.revoked_certificates().find(port);
        if (own == checkup.revoked_certificates().end() || own->second == most) continue;
        AddMemberProblem(
            {"revocations", NameOf(checkup.author()),
             fmt::format("may accept revoked {0} certificates, because its list has {1} and "
                         "another member's has {2}",
                         base::EscapeForMessage(port), own->second, most),
             "Give every member the current revocation lists "
             "(docs/run/routine.md#revoke-a-certificate)",
             ""},
            problems_);
      }
    }
  }

  void CheckBackup(const std::vector<v1::Checkup>& checkups, v1::Diagnosis* diagnosis) const {
    absl::Duration age = absl::InfiniteDuration();
    for (const v1::Checkup& checkup : checkups) {
      if (checkup.has_backup_age_seconds())
        age = std::min(age, absl::Seconds(checkup.backup_age_seconds()));
    }
    if (age <= kBackupAgeMax) return;
    // A job tells only its own endpoints, and a new member may not have reached any of them.
    const auto is_new = [](const v1::Checkup& one) {
      return one.has_joined() && absl::Milliseconds(one.uptime_ms()) < kBackupAgeMax;
    };
    const auto is_missing = [](const Member& one) {
      return !one.has_state() && !one.client_urls().empty();
    };
    if (age == absl::InfiniteDuration() && (std::ranges::all_of(checkups, is_new) ||
                                            std::ranges::any_of(overview_.members(), is_missing)))
      return diagnosis->add_gaps("the backups, because no member that would know of them responds");
    AddProblem({"backup", "",
                age == absl::InfiniteDuration()
                    ? "no member knows of a successful backup"
                    : fmt::format("the last backup succeeded {} ago", RoughDuration(age)),
                "Make sure that a job runs this every few minutes", "holdfastctl backup DIR"},
               problems_);
  }

 private:
  using Member = v1::MemberOverview;

  void CheckMember(const Member& member, const std::map<uint64_t, uint64_t>& successors) const {
    const auto add = [&](std::string_view kind, const std::string& text, const std::string& advice,
                         std::string_view command) {
      AddMemberProblem({kind, NameOf(member.id()), text, advice, command}, problems_);
    };
    if (member.has_state()) {
      // A paused member names the cause itself.
      if (has_leader_ && !member.state().paused() && DataAgeOf(&member) > kMemberDataAgeMax) {
        add("member-behind", "has not caught up with the leader",
            "Stop no other member. If this lasts, look for the cause in its log",
            platform_.show_log);
      }
    } else if (member.client_urls().empty()) {
      add("member-down", "was added, but has not started",
          "Start it with the settings that were printed when it was added. This shows its state",
          platform_.show_state);
    } else if (has_leader_ && successors.contains(member.id())) {
      add("member-down",
          fmt::format("is being replaced by member {:x}, which has not caught up",
                      successors.at(member.id())),
          "Stop no other member. If this lasts, read the new member's log. If that says `snapshot "
          "refused`, free its disk, for example of damaged-*",
          platform_.show_log);
    } else {
      add("member-down", fmt::format("does not respond ({})", member.silent_why()),
          fmt::format("Start it if it has stopped. If it runs, check its load and its network. "
                      "{}This shows its state",
                      has_leader_ ? "Only if its machine is gone for good, use `cluster replace`, "
                                    "or `member replace` without a directory of `certs`. "
                                  : ""),
          platform_.show_state);
    }
  }

  static absl::Duration DataAgeOf(const Member* member) {
    return member->state().has_age_ms() ? absl::Milliseconds(member->state().age_ms())
                                        : absl::InfiniteDuration();
  }
  std::string NameOf(uint64_t id) const {
    const auto found = std::ranges::find(overview_.members(), id, &Member::id);
    return found == overview_.members().end() || found->name().empty()
               ? fmt::format("{:x}", id)
               : base::EscapeForMessage(found->name());
  }

  const v1::OverviewResponse& overview_;
  const Platform platform_;
  Problems* const problems_;
  std::vector<const Member*> up_;
  bool has_leader_ = false;
};

void LimitProblems(v1::Diagnosis* diagnosis) {
  Problems all;
  all.Swap(diagnosis->mutable_problems());
  std::map<std::string, int> counts;
  for (v1::Diagnosis::Problem& problem : all) {
    if (++counts[problem.kind()] <= kProblemsOfOneKindMax)
      *diagnosis->add_problems() = std::move(problem);
  }
  for (const auto& [kind, count] : counts) {
    if (count > kProblemsOfOneKindMax)
      diagnosis->add_gaps(
          fmt::format("{} more problems of the kind {}", count - kProblemsOfOneKindMax, kind));
  }
}

void AddGapsOfLimitedView(const std::vector<v1::Checkup>& checkups, v1::Diagnosis* diagnosis) {
  diagnosis->add_gaps(
      "what needs the role root: the prefixes that you may not read entirely and their clients, "
      "other users, the backups, and the members' settings, space and certificates");
  if (!std::ranges::all_of(checkups, &v1::Checkup::names_prefixes))
    diagnosis->add_gaps("limits, rollouts and new mirrors, as far as members of 1.0.0 know them");
}

}  // namespace

void AddProblem(const Finding& finding, Problems* problems) {
  v1::Diagnosis::Problem* const problem = problems->Add();
  problem->set_kind(std::string(finding.kind));
  problem->set_subject(std::string(finding.subject));
  problem->set_text(std::string(finding.text));
  problem->set_advice(std::string(finding.advice));
  problem->set_command(std::string(finding.command));
  problem->set_cause(finding.cause);
  if (finding.prefix.has_value()) problem->set_prefix(std::string(*finding.prefix));
}

void AddMemberProblem(const Finding& finding, Problems* problems) {
  AddProblem(finding, problems);
  v1::Diagnosis::Problem& problem = *problems->rbegin();
  problem.set_predicate(problem.text());
  problem.set_text(fmt::format("member {} {}", finding.subject, finding.text));
}

std::string RoughDuration(absl::Duration duration) {
  constexpr absl::Duration kDay = absl::Hours(24);
  if (duration >= 2 * kDay) return fmt::format("{} days", duration / kDay);
  if (duration < absl::Minutes(2)) return fmt::format("{}s", absl::ToInt64Seconds(duration));
  return absl::FormatDuration(absl::Trunc(duration, absl::Minutes(1)));
}

std::string ExpiryText(absl::Duration left) {
  return left > absl::ZeroDuration() ? "expires in " + RoughDuration(left) : "has expired";
}

v1::Diagnosis Diagnose(const v1::OverviewResponse& overview,
                       const std::vector<v1::Checkup>& checkups, const DiagnosisOptions& options) {
  v1::Diagnosis diagnosis;
  const ClusterExaminer cluster(overview, options.platform, diagnosis.mutable_problems());
  cluster.CheckQuorum(options.successors);
  cluster.CheckAlarms();
  cluster.CheckClocks();
  cluster.CheckVersions();
  cluster.CheckRevocations(checkups);
  for (const v1::Checkup& checkup : checkups)
    diagnosis.mutable_problems()->MergeFrom(checkup.problems());
  options.is_limited ? AddGapsOfLimitedView(checkups, &diagnosis)
                     : cluster.CheckBackup(checkups, &diagnosis);
  DiagnoseClients(checkups, cluster.TimeWithoutQuorum(), &diagnosis, overview);
  if (std::ssize(checkups) < overview.members_size())
    diagnosis.add_gaps("the members that do not respond, and their clients");
  LimitProblems(&diagnosis);
  *diagnosis.mutable_summary() = SummarizeProblems(diagnosis.problems());
  if (options.find_cause == nullptr) return diagnosis;
  for (Problems* const list : {diagnosis.mutable_summary(), diagnosis.mutable_problems()}) {
    for (v1::Diagnosis::Problem& problem : *list) {
      if (problem.cause() == v1::Diagnosis::Problem::NONE) continue;
      if (const std::string cause = options.find_cause(problem); !cause.empty())
        problem.set_text(fmt::format("{}. {}", problem.text(), cause));
    }
  }
  return diagnosis;
}

}  // namespace holdfast::server
