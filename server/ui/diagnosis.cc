#include "server/ui/diagnosis.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <map>

#include "base/user_text.h"

namespace holdfast::server {
namespace {

constexpr int kVotersWanted = 3;
constexpr absl::Duration kMemberDataAgeMax = absl::Seconds(10);
constexpr absl::Duration kClockDifferenceMax = absl::Seconds(30);
constexpr absl::Duration kBackupAgeMax = absl::Hours(1);

class ClusterExaminer {
 public:
  ClusterExaminer(const v1::OverviewResponse& overview, Problems* problems)
      : overview_(overview), problems_(problems) {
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
      AddProblem({"no-quorum", "",
                  fmt::format("there is no leader, and {} of {} members respond, so writes fail",
                              up_.size(), overview_.members_size()),
                  "If a majority is lost for good, see docs/run/recover.md. Otherwise check the "
                  "peer ports, and run on each member",
                  "sudo systemctl start holdfastd"},
                 problems_);
    }
    for (const Member& member : overview_.members()) {
      const std::string name = NameOf(member.id());
      if (!member.has_state() && member.client_urls().empty()) {
        AddProblem(
            {"member-down", name, fmt::format("member {} was added, but has not started", name),
             "Give it the settings that were printed when it was added, and run there",
             "sudo systemctl start holdfastd"},
            problems_);
      } else if (!member.has_state() && has_leader_ && successors.contains(member.id())) {
        AddProblem(
            {"member-down", name,
             fmt::format("member {} is being replaced by member {:x}, which has not caught up",
                         name, successors.at(member.id())),
             "Stop no other member. If this lasts, read the new member's log. If that says "
             "`snapshot refused`, free its disk, for example of damaged-*",
             "journalctl -u holdfastd -n 50"},
            problems_);
      } else if (!member.has_state()) {
        AddProblem({"member-down", name,
                    fmt::format("member {} does not respond ({})", name, member.silent_why()),
                    has_leader_ ? fmt::format("If it is gone for good, use `member replace {:x}`. "
                                              "Otherwise remove that cause, and run there",
                                              member.id())
                                : "Remove that cause, and run there",
                    "sudo systemctl restart holdfastd"},
                   problems_);
      } else if (has_leader_ && DataAgeOf(&member) > kMemberDataAgeMax) {
        AddProblem({"member-behind", name,
                    fmt::format("member {} has not caught up with the leader", name),
                    "Stop no other member. If this lasts, look for the cause in its log",
                    "journalctl -u holdfastd -n 50"},
                   problems_);
      }
    }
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
    for (const etcdserverpb::AlarmMember& alarm : overview_.alarms()) {
      const std::string name = NameOf(alarm.memberid());
      if (alarm.alarm() == etcdserverpb::NOSPACE) {
        AddProblem(
            {"no-space", name,
             fmt::format("member {} has run out of space, so writes that add data fail", name),
             "Free space or raise the quota (docs/run/maintain.md), and then run",
             "holdfastctl alarm disarm"},
            problems_);
      } else {
        AddProblem(
            {"corrupt", alarm.memberid() == 0 ? "" : name,
             alarm.memberid() == 0
                 ? "no majority of the members has the same data"
                 : fmt::format("the data of member {} differs from that of the others", name),
             "Follow docs/run/recover.md, beginning with the log", "journalctl -u holdfastd -n 50"},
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
      AddProblem({"clock", name,
                  fmt::format("the clock of member {} is {} {} another member's", name,
                              RoughDuration(absl::AbsDuration(ahead)),
                              ahead > absl::ZeroDuration() ? "ahead of" : "behind"),
                  "Run there", "sudo timedatectl set-ntp true"},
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
    AddProblem(
        {"versions", "",
         fmt::format("the members run different releases ({})", fmt::join(versions, ", ")),
         "Install the newest on one older member at a time (docs/run/upgrade.md), and run there",
         "sudo systemctl restart holdfastd"},
        problems_);
  }

  void CheckBackup(const std::vector<v1::Checkup>& checkups) const {
    absl::Duration age = absl::InfiniteDuration();
    for (const v1::Checkup& checkup : checkups) {
      if (checkup.has_backup_age_seconds())
        age = std::min(age, absl::Seconds(checkup.backup_age_seconds()));
    }
    if (age <= kBackupAgeMax) return;
    AddProblem({"backup", "",
                age == absl::InfiniteDuration()
                    ? "no member knows of a successful backup"
                    : fmt::format("the last backup succeeded {} ago", RoughDuration(age)),
                "Make sure that a job runs this every few minutes", "holdfastctl backup DIR"},
               problems_);
  }

 private:
  using Member = v1::MemberOverview;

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

}  // namespace

void AddProblem(const Finding& finding, Problems* problems) {
  v1::Diagnosis::Problem* const problem = problems->Add();
  problem->set_kind(std::string(finding.kind));
  problem->set_subject(std::string(finding.subject));
  problem->set_text(std::string(finding.text));
  problem->set_advice(std::string(finding.advice));
  problem->set_command(std::string(finding.command));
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
                       const std::vector<v1::Checkup>& checkups,
                       const std::map<uint64_t, uint64_t>& successors) {
  v1::Diagnosis diagnosis;
  const ClusterExaminer cluster(overview, diagnosis.mutable_problems());
  cluster.CheckQuorum(successors);
  cluster.CheckAlarms();
  cluster.CheckClocks();
  cluster.CheckVersions();
  for (const v1::Checkup& checkup : checkups)
    diagnosis.mutable_problems()->MergeFrom(checkup.problems());
  cluster.CheckBackup(checkups);
  DiagnoseClients(checkups, cluster.TimeWithoutQuorum(), &diagnosis);
  if (std::ssize(checkups) < overview.members_size())
    diagnosis.add_gaps(
        "the members that do not respond or run a release before 0.15.0, and their clients");
  LimitProblems(&diagnosis);
  return diagnosis;
}

}  // namespace holdfast::server
