// Tests the parts of the diagnosis that depend on time or on the number of clients.
// tests/ctl/doctor_test.py causes the problems on real processes.
#include "server/doctor/diagnosis.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include "client/mirror/reconnect_schedule.h"
#include "server/peers/peer_calls.h"
#include "server/request/reconnect_window.h"

namespace holdfast::server {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

class ClientDiagnosis : public ::testing::Test {
 protected:
  static void Report(ClientTable& member, const std::string& id, const std::string& fields = "") {
    v1::ReportRequest report;
    ASSERT_TRUE(google::protobuf::TextFormat::ParseFromString(fields, &report));
    report.set_client_id(id);
    if (report.name().empty()) report.set_name("shop");
    ASSERT_TRUE(member.Take(report, "10.100.100.100:5000").ok());
  }
  void RunFor(int minutes, ClientTable& member, const std::vector<std::string>& ids) {
    for (int i = 0; i < 2 * minutes; ++i) {
      for (const std::string& id : ids) Report(member, id);
      clock_.Advance(absl::Seconds(30));
    }
  }
  std::vector<v1::Checkup> Checkups() {
    std::vector<v1::Checkup> checkups(2);
    AddClientsToCheckup(a_, {}, &checkups.front());
    AddClientsToCheckup(b_, {}, &checkups.back());
    return checkups;
  }
  v1::Diagnosis Examine(absl::Duration outage = {}) {
    v1::Diagnosis diagnosis;
    DiagnoseClients(Checkups(), outage, &diagnosis);
    return diagnosis;
  }
  template <class Lines>
  static std::vector<std::string> Texts(const Lines& lines) {
    std::vector<std::string> texts;
    texts.reserve(lines.size());
    for (const auto& line : lines) texts.push_back(line.text());
    return texts;
  }
  std::vector<std::string> Found() { return Texts(Examine().problems()); }

  base::FakeClock clock_;
  ClientTable a_{&clock_, {}};
  ClientTable b_{&clock_, {}};
};

TEST_F(ClientDiagnosis, EachVanishedClientNeedsItsOwnSuccessor) {
  RunFor(5, a_, {"1", "2", "3"});
  RunFor(5, a_, {"1"});
  EXPECT_THAT(Found(), ElementsAre(HasSubstr("(and 1 more) has not reported for 5m")));
  Report(b_, "4");
  EXPECT_THAT(Found(), ElementsAre(HasSubstr("shop at 10.100.100.100 has not reported")));
  Report(b_, "5");
  EXPECT_THAT(Found(), IsEmpty());
}

TEST_F(ClientDiagnosis, AVanishedClientIsForgotten) {
  RunFor(1, a_, {"1"});
  RunFor(14, a_, {});
  EXPECT_EQ(Found().size(), 1);
  RunFor(1, a_, {});
  EXPECT_THAT(Found(), IsEmpty());
}

TEST_F(ClientDiagnosis, AClientThatMovesAndThenClosesHasNotVanished) {
  RunFor(5, a_, {"1"});
  RunFor(5, b_, {"1"});
  EXPECT_THAT(Found(), IsEmpty());
  Report(b_, "1", "leaving: true");
  RunFor(5, b_, {});
  EXPECT_THAT(Found(), IsEmpty());
}

TEST_F(ClientDiagnosis, ANewMachineStartsFromRejectedDataOnlyWithADefault) {
  const auto new_machine = [this](const std::string& live_keys) {
    Report(a_, "1",
           R"(site { is_fed: true }
                       prefixes { prefix: "/c/" revision: 5 refused_revision: 6 hold: "validator"
                                  refused_why: "/c/size: not a number" )" +
               live_keys + "}");
    return Texts(Examine().new_machines());
  };
  const auto is_blocked = ElementsAre(HasSubstr("would not start, because it rejects"));
  EXPECT_THAT(new_machine(""), is_blocked);
  EXPECT_THAT(new_machine(R"(live_keys { key: "/c/size" is_needed: true })"), is_blocked);
  EXPECT_THAT(new_machine(R"(live_keys { key: "/c/other" })"), is_blocked);
  EXPECT_THAT(new_machine(R"(live_keys { key: "/c/size" })"),
              ElementsAre(HasSubstr("would start from a site agent")));
}

TEST_F(ClientDiagnosis, AMemberThatHasRestartedMayHaveForgottenAnExit) {
  RunFor(5, a_, {"1"});
  RunFor(2, a_, {});
  ClientTable restarted(&clock_, {});
  std::vector<v1::Checkup> checkups = Checkups();
  AddClientsToCheckup(restarted, {}, &checkups.emplace_back());
  v1::Diagnosis diagnosis;
  DiagnoseClients(checkups, {}, &diagnosis);
  EXPECT_EQ(diagnosis.problems_size(), 0);
  EXPECT_EQ(Found().size(), 1);
}

TEST_F(ClientDiagnosis, AnAgentsReportOfALostConnectionIsNoOrderlyExit) {
  RunFor(5, a_, {"crashed", "early", "late"});
  Report(a_, "early", "leaving: true");
  for (const char* id : {"crashed", "early", "late"})
    Report(a_, id, "leaving: true disconnected: true");
  Report(a_, "late", "leaving: true");
  EXPECT_EQ(a_.clients(), 0);
  RunFor(2, a_, {});
  EXPECT_THAT(Found(), ElementsAre(HasSubstr("shop at 10.100.100.100 has not reported")));
}

TEST_F(ClientDiagnosis, ALaterLoginAtAnotherMemberEndsALockout) {
  for (const int accepted_ms_ago : {1000, 3000}) {
    std::vector<v1::Checkup> checkups(2);
    v1::Checkup::Rejection& rejection = *checkups.front().add_rejections();
    rejection.set_count(9);
    rejection.set_ms_ago(2000);
    checkups.back().add_rejections()->set_ms_ago(accepted_ms_ago);
    v1::Diagnosis diagnosis;
    DiagnoseClients(checkups, {}, &diagnosis);
    EXPECT_EQ(diagnosis.problems_size(), accepted_ms_ago > 2000 ? 1 : 0);
  }
}

TEST_F(ClientDiagnosis, JobsAndOverlappingDeploymentsAreNoProblem) {
  Report(a_, "job", "name: 'cron'");
  for (int i = 0; i < 30; ++i) {
    RunFor(1, a_, {fmt::to_string(i), fmt::to_string(i + 1)});
    EXPECT_THAT(Found(), IsEmpty()) << i;
  }
}

TEST_F(ClientDiagnosis, TheOutlookListsTheWeakestFirstAndCountsDown) {
  Report(a_, "1",
         "prefixes { prefix: 'a' outage {} } prefixes { prefix: 'b' outage { max_age_ms: 90000 } } "
         "prefixes { prefix: 'c' source: 'default' outage {} }");
  clock_.Advance(absl::Seconds(20));
  EXPECT_THAT(Texts(Examine().outlook()),
              ElementsAre(HasSubstr("c, because it has only its defaults"), HasSubstr("b for 90s"),
                          HasSubstr("a without a time limit")));
  EXPECT_EQ(Examine(absl::Seconds(15)).outlook(1).seconds(), 75);
  Report(a_, "1", "prefixes { prefix: 'b' outage { max_age_ms: 90000 age_ms: 60000 } }");
  clock_.Advance(
      absl::Seconds(28));  // Ages allow for a slow clock, and the result is rounded down.
  EXPECT_EQ(Examine().outlook(0).seconds(), 1);
  clock_.Advance(absl::Seconds(2));
  EXPECT_EQ(Examine().outlook(0).survives(), "no");
}

TEST_F(ClientDiagnosis, AStaleMirrorIsAProblemOfItsOwnOnlyWithAQuorum) {
  Report(a_, "1", "prefixes { prefix: 'a' link: 'stale' }");
  EXPECT_THAT(Found(), ElementsAre(HasSubstr("gets no updates of a")));
  EXPECT_EQ(Examine(absl::Minutes(1)).problems_size(), 0);
}

TEST_F(ClientDiagnosis, AFullTableFitsOneMessageAndOneLine) {
  for (size_t i = 0; i < ClientTable::Options().clients; ++i)
    Report(a_, fmt::to_string(i),
           fmt::format("prefixes {{ revision: {} refused_revision: 99999 }}", i));
  clock_.Advance(absl::Seconds(30));
  EXPECT_LT(Checkups().front().ByteSizeLong(), kPeerRpcBytesMax);
  EXPECT_THAT(Found(), ElementsAre(HasSubstr("(and 19999 more) holds")));
}

TEST_F(ClientDiagnosis, MirrorsAreMissingOnlyJustAfterARestartOfAllMembers) {
  const auto gaps = [](ClientTable& first, ClientTable& second) {
    std::vector<v1::Checkup> checkups(2);
    AddClientsToCheckup(first, {}, &checkups.front());
    AddClientsToCheckup(second, {}, &checkups.back());
    v1::Diagnosis diagnosis;
    DiagnoseClients(checkups, {}, &diagnosis);
    return diagnosis.gaps();
  };
  EXPECT_THAT(gaps(a_, b_), IsEmpty()) << "a new cluster";
  clock_.Advance(kReconnectWindow);
  ClientTable restarted(&clock_, {.has_restarted = true});
  ClientTable joined(&clock_, {});
  EXPECT_THAT(gaps(a_, restarted), IsEmpty());
  clock_.Advance(internal::ReconnectSchedule::Timing().backoff_max);
  EXPECT_THAT(gaps(restarted, joined), ElementsAre(HasSubstr("yet to reconnect")));
  clock_.Advance(kReconnectWindow);
  EXPECT_THAT(gaps(restarted, joined), IsEmpty());
}

TEST_F(ClientDiagnosis, WhatDoesNotFitIsNamedAsAGap) {
  for (int i = 0; i < 5000; ++i)
    Report(a_, fmt::to_string(i), fmt::format("name: '{:0250}' prefixes {{ denied: true }}", i));
  EXPECT_LT(Checkups().front().ByteSizeLong(), kPeerRpcBytesMax);
  EXPECT_THAT(
      Diagnose({}, Checkups()).gaps(),
      ElementsAre(HasSubstr("more lines"), HasSubstr("more services"), HasSubstr("too many"),
                  HasSubstr("more problems of the kind locked-out")));
}

}  // namespace
}  // namespace holdfast::server
