// Tests how the checkups of several members become one diagnosis.
#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "server/doctor/diagnosis.h"

namespace holdfast::server {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;

// The members a, b and c have the ids 1, 2 and 3, and begin without a problem.
class ClusterDiagnosis : public ::testing::Test {
 protected:
  static constexpr uint64_t kDayMs = 86'400'000;

  ClusterDiagnosis() {
    for (const char* const name : {"a", "b", "c"}) {
      v1::MemberOverview& member = *overview_.add_members();
      member.set_id(overview_.members_size());
      member.set_name(name);
      member.add_client_urls("http://host");
      member.mutable_state()->set_leader(1);
      member.mutable_state()->set_age_ms(0);
      v1::Checkup& checkup = checkups_.emplace_back();
      checkup.set_author(member.id());
      checkup.set_uptime_ms(kDayMs);
      checkup.set_backup_age_seconds(1);
    }
  }
  void StopLastMember() {
    overview_.mutable_members(2)->clear_state();
    checkups_.pop_back();
  }
  void FillQuota(int member, std::string_view text) {
    AddMemberProblem({"low-space", overview_.members(member).name(), text, "Grow it", "",
                      v1::Diagnosis::Problem::DATA},
                     checkups_.at(member).mutable_problems());
  }
  // Gives the cluster one client, at whose endpoints these members have responded.
  v1::ReportRequest& SetEndpoints(const std::vector<uint64_t>& ids) {
    v1::Checkup& checkup = checkups_.front();
    checkup.clear_clients();
    checkup.clear_reports();
    checkup.add_clients()->set_known_seconds(600);
    checkup.mutable_clients(0)->set_is_connected(true);
    v1::ReportRequest& report = *checkup.add_reports();
    for (const uint64_t id : ids) {
      v1::ReportRequest::Endpoint& endpoint = *report.add_endpoints();
      endpoint.set_address(fmt::format("host{}", report.endpoints_size()));
      endpoint.set_member_id(id);
    }
    return report;
  }
  std::vector<std::string> Lines(const DiagnosisOptions& options = {}) const {
    std::vector<std::string> lines;
    const v1::Diagnosis diagnosis = Diagnose(overview_, checkups_, options);
    for (const auto& one : diagnosis.summary())
      lines.push_back(
          fmt::format("{}: {}. {}: {}", one.kind(), one.text(), one.advice(), one.command()));
    return lines;
  }

  v1::OverviewResponse overview_;
  std::vector<v1::Checkup> checkups_;
};

TEST_F(ClusterDiagnosis, OneProblemOfSeveralMembersIsOneLineWithItsCause) {
  EXPECT_THAT(Lines(), IsEmpty());
  FillQuota(0, "is at 90 %");
  FillQuota(1, "is at 91 %");
  FillQuota(2, "is at 90 %");
  const DiagnosisOptions options = {.find_cause = [](const auto&) { return "It is /jobs/"; }};
  EXPECT_THAT(Lines(options),
              ElementsAre("low-space: each of the members a and c is at 90 %; member b is at 91 %. "
                          "It is /jobs/. Grow it: "));
  EXPECT_EQ(Diagnose(overview_, checkups_).problems_size(), 3);
  for (const uint64_t id : {1, 2, 3}) {
    overview_.add_alarms()->set_alarm(etcdserverpb::NOSPACE);
    overview_.mutable_alarms()->rbegin()->set_memberid(id);
  }
  EXPECT_THAT(Lines(options), ElementsAre(HasSubstr("no-space: each of the members a, b and c has "
                                                    "run out of space, so writes that add data "
                                                    "fail. It is /jobs/. Grow")));
}

TEST_F(ClusterDiagnosis, APausedMemberIsNotAlsoBehind) {
  overview_.mutable_members(2)->mutable_state()->set_age_ms(kDayMs);
  EXPECT_THAT(Lines(), ElementsAre(HasSubstr("member-behind")));
  overview_.mutable_members(2)->mutable_state()->set_paused(true);
  EXPECT_THAT(Lines(), IsEmpty());
}

TEST_F(ClusterDiagnosis, TheAdviceFitsThePlatform) {
  StopLastMember();
  EXPECT_THAT(Lines(), ElementsAre(HasSubstr(": systemctl status")));
  EXPECT_THAT(Lines({.platform = kKubernetes}), ElementsAre(HasSubstr(": kubectl describe")));
}

TEST_F(ClusterDiagnosis, ABackupIsMissedOnlyIfTheMembersWouldKnowOfIt) {
  for (v1::Checkup& checkup : checkups_) {
    checkup.clear_backup_age_seconds();
    checkup.set_has_joined(true);
    checkup.set_uptime_ms(60'000);
  }
  EXPECT_THAT(Lines(), IsEmpty());
  EXPECT_THAT(Diagnose(overview_, checkups_).gaps(), ElementsAre(HasSubstr("the backups")));
  checkups_.front().set_uptime_ms(kDayMs);
  EXPECT_THAT(Lines(), ElementsAre(HasSubstr("backup:")));
  StopLastMember();
  EXPECT_THAT(Lines(), ElementsAre(HasSubstr("member-down:")));
}

TEST_F(ClusterDiagnosis, EndpointsThatAReplacementHasLeftBehindAreNamed) {
  SetEndpoints({1, 77, 0});
  EXPECT_THAT(Lines(), ElementsAre(HasSubstr("finds no member at host2 or host3, and has no "
                                             "endpoint that reaches member b or c")));
  checkups_.front().mutable_clients(0)->set_known_seconds(10);
  EXPECT_THAT(Lines(), IsEmpty());
}

TEST_F(ClusterDiagnosis, LoadBalancersAgentsAndSpareEndpointsRaiseNoAlarm) {
  for (const std::vector<uint64_t>& ids :
       std::vector<std::vector<uint64_t>>{{}, {0}, {77}, {2, 2}, {1, 2, 3, 77}}) {
    SetEndpoints(ids);
    EXPECT_THAT(Lines(), IsEmpty());
  }
  SetEndpoints({0, 0}).add_prefixes()->mutable_outage()->set_behind_agent(true);
  EXPECT_THAT(Lines(), IsEmpty());
}

TEST_F(ClusterDiagnosis, AMemberThatCouldNotGiveItsIdRaisesNoAlarm) {
  SetEndpoints({1, 2, 0});
  checkups_.back().set_uptime_ms(1000);
  EXPECT_THAT(Lines(), IsEmpty());
  checkups_.back().set_uptime_ms(kDayMs);
  overview_.mutable_members(2)->mutable_state()->set_paused(true);
  EXPECT_THAT(Lines(), IsEmpty());
}

}  // namespace
}  // namespace holdfast::server
