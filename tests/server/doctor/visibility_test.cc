// Tests what a user without the role root sees of clients and problems (Auth P10). Everything that
// it must not see has the word "secret" in it.
#include "server/request/visibility.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "base/check.h"
#include "server/doctor/client_census.h"
#include "server/doctor/diagnosis.h"
#include "server/rights/auth_change.h"

namespace holdfast::server {
namespace {

using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;

// Ann may read /team/, and write /secret/.
class LimitedView : public ::testing::Test {
 protected:
  LimitedView() {
    for (const char* const change : {
             "kind: ADD_USER user: 'root' password_hash: 'h'",
             "kind: GRANT_ROLE user: 'root' role: 'root'",
             "kind: ENABLE token_key: 'k'",
             "kind: ADD_USER user: 'ann'",
             "kind: ADD_ROLE role: 'r'",
             "kind: GRANT_ROLE user: 'ann' role: 'r'",
             "kind:GRANT_PERMISSION role:'r' permission{read:true key:'/team/' range_end:'/team0'}",
             "kind:GRANT_PERMISSION role:'r' permission{write:true key:'/s' range_end:'/t'}",
         })
      CHECK_OK(ChangeAuth(FromText<auth::v1::Change>(change), 0, tables_.get()).status());
  }
  template <class Message>
  static Message FromText(const std::string& text) {
    Message message;
    CHECK(google::protobuf::TextFormat::ParseFromString(text, &message));
    return message;
  }
  Visibility Of(const char* user) const {
    return Visibility({tables_, {Caller::Kind::kUser, tables_->FindUser(user)->id()}});
  }
  static void Report(ClientTable& member, const std::string& fields) {
    ASSERT_TRUE(member.Take(FromText<v1::ReportRequest>(fields), "10.0.0.1:5000").ok());
  }
  void ReportAll() {
    Report(a_,
           "client_id: 'secret-1' name: 'shop' callers: 7 never_stale: '/secret/codes/' "
           "prefixes { prefix: '/secret/' refused_revision: 5 refused_why: 'secret' } "
           "prefixes { prefix: '/team/a/' refused_revision: 6 refused_why: 'a typo' }");
    // A wider prefix has keys that Ann may not read.
    Report(a_,
           "client_id: '2' name: 'secret' former_prefixes: '/team/' "
           "prefixes { prefix: '/' refused_revision: 6 } prefixes { prefix: '/team' }");
  }
  v1::Diagnosis Examine() {
    std::vector<v1::Checkup> checkups = {extra_, {}};
    AddClientsToCheckup(a_, {}, &checkups.front());
    AddClientsToCheckup(b_, {}, &checkups.back());
    return Diagnose(FromText<v1::OverviewResponse>("members { state { leader: 1 age_ms: 0 } }"),
                    Of("ann").PartOf(checkups), {.is_limited = true});
  }
  std::vector<std::string> Kinds() {
    std::vector<std::string> kinds;
    const v1::Diagnosis diagnosis = Examine();
    for (const v1::Diagnosis::Problem& problem : diagnosis.problems()) {
      if (problem.kind() != "few-voters") kinds.push_back(problem.kind());
    }
    return kinds;
  }

  const std::shared_ptr<AuthTables> tables_ = std::make_shared<AuthTables>();
  base::FakeClock clock_;
  ClientTable a_{&clock_, {}};
  ClientTable b_{&clock_, {}};
  v1::Checkup extra_;
};

TEST_F(LimitedView, AppliesToEverybodyButRoot) {
  EXPECT_TRUE(Of("ann").is_limited());
  EXPECT_FALSE(Of("root").is_limited());
  EXPECT_FALSE(Visibility({std::make_shared<AuthTables>(), {}}).is_limited());
}

TEST_F(LimitedView, AListingHasOnlyTheMirrorsOfReadablePrefixes) {
  ReportAll();
  v1::ClientsResponse all;
  a_.Fill(&all);
  const v1::ClientsResponse part = Of("ann").PartOf(all);
  EXPECT_TRUE(part.limited());
  ASSERT_EQ(part.clients_size(), 1);
  EXPECT_FALSE(part.clients(0).report().has_callers());
  EXPECT_THAT(part.SerializeAsString(), HasSubstr("a typo"));
  EXPECT_THAT(part.SerializeAsString(), Not(HasSubstr("secret")));
}

TEST_F(LimitedView, TheGroupsOfTheWebUiFollowTheSameRule) {
  ReportAll();
  const std::vector censuses = {TakeCensus([&](const ClientVisitor& visit) { a_.Visit(visit); })};
  v1::OverviewResponse overview;
  GroupClients(Of("ann").PartOf(censuses), &overview);
  ASSERT_EQ(overview.clients_size(), 1);
  EXPECT_EQ(overview.clients(0).refused_why(), "a typo");
}

TEST_F(LimitedView, ADiagnosisHasOnlyReadablePrefixesAndTheOwnUser) {
  ReportAll();
  extra_ = FromText<v1::Checkup>(R"(
      problems { kind: 'prefix-limit' prefix: '/team/' }
      problems { kind: 'secret' prefix: '/secret/' }
      problems { kind: 'secret' prefix: '' }
      problems { kind: 'secret' subject: '/team/' }
      certificates { name: 'ann' has_mirror: true }
      certificates { name: 'secret' lasting: 1 }
      rejections { name: 'ann' credential: 'password' count: 9 }
      rejections { name: 'ann' credential: 'peer' why: 'secret' count: 9 }
      rejections { name: 'secret' credential: 'password' count: 9 })");
  const auto watches = {a_.watches().Add("/team/", "x"), a_.watches().Add("/secret/", "y")};
  EXPECT_THAT(Kinds(), ElementsAre("prefix-limit", "client-certificate", "held", "locked-out"));
  const v1::Diagnosis diagnosis = Examine();
  EXPECT_EQ(diagnosis.outlook_size(), 1);
  EXPECT_EQ(diagnosis.unreported(), 1);
  EXPECT_THAT(diagnosis.gaps(), Contains(HasSubstr("needs the role root")));
  EXPECT_THAT(diagnosis.SerializeAsString(), Not(HasSubstr("secret")));
}

TEST_F(LimitedView, AVanishedClientStaysVisibleUnlessItHasLeftAtAnotherMember) {
  for (int i = 0; i < 2; ++i) {
    ReportAll();
    clock_.Advance(absl::Seconds(30));
  }
  clock_.Advance(absl::Minutes(5));
  EXPECT_THAT(Kinds(), ElementsAre("vanished"));
  Report(b_, "client_id: 'secret-1' name: 'shop' leaving: true");
  EXPECT_THAT(Kinds(), IsEmpty());
}

TEST_F(LimitedView, AMemberOfTheLastReleaseIsAGap) {
  EXPECT_THAT(Examine().gaps(), Not(Contains(HasSubstr("1.0.0"))));
  EXPECT_THAT(Diagnose({}, {v1::Checkup()}, {.is_limited = true}).gaps(),
              Contains(HasSubstr("1.0.0")));
}

}  // namespace
}  // namespace holdfast::server
