// Tests how a member turns the lost revocations in reports into problems (Accounts U10).
// tests/ctl/doctor_restore_test.py runs the commands after a real restore.
#include "server/doctor/restore_checkup.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include <map>
#include <string>
#include <vector>

namespace holdfast::server {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

class RestoreCheckup : public ::testing::Test {
 protected:
  static void Report(ClientTable& member, const std::string& id, const std::string& losses,
                     int count = 1) {
    v1::ReportRequest report;
    ASSERT_TRUE(google::protobuf::TextFormat::ParseFromString(
        fmt::format("client_id: '{}' prefixes {{ prefix: '/a/' lost_revocation_count: {} {} }}", id,
                    count, losses),
        &report));
    ASSERT_TRUE(member.Take(report, "10.0.0.1:5000").ok());
  }
  Problems Find() {
    std::vector<v1::Checkup> checkups(2);
    AddClientsToCheckup(a_, {}, &checkups.front());
    AddClientsToCheckup(b_, {}, &checkups.back());
    return FindLostRevocations(
        checkups, [&](const std::string& key) { return store_[key]; }, 1000);
  }
  std::vector<std::string> Commands() {
    std::vector<std::string> commands;
    for (const v1::Diagnosis::Problem& problem : Find()) {
      EXPECT_EQ(problem.prefix(), "/a/");
      commands.push_back(problem.command().substr(std::string("holdfastctl accounts ").size()));
    }
    return commands;
  }

  base::FakeClock clock_;
  ClientTable a_{&clock_, {}};
  ClientTable b_{&clock_, {}};
  std::map<std::string, std::string> store_;
};

TEST_F(RestoreCheckup, ListsARecordOnceUntilTheStoreOrAllMirrorsHaveEndedIt) {
  const std::string loss = "lost_revocations { record: 'users/-a b' disabled: true }";
  store_["/a/users/-a b"] = "{}";
  Report(a_, "1", loss);
  Report(b_, "2", loss);
  EXPECT_THAT(Commands(), ElementsAre("disable --prefix /a/ -- '-a b'"));
  store_["/a/users/-a b"] = R"({"disabled":true})";
  EXPECT_THAT(Commands(), IsEmpty());
  store_["/a/users/-a b"] = "{}";
  clock_.Advance(absl::Seconds(1));
  Report(b_, "1", "", 0);
  EXPECT_EQ(Commands().size(), 1);
  Report(b_, "2", "", 0);
  EXPECT_THAT(Commands(), IsEmpty());
}

TEST_F(RestoreCheckup, NoReportCanMakeACommandGrantAScope) {
  store_["/a/users/ann"] = R"({"scopes":["pay","read","write"]})";
  Report(a_, "1",
         "lost_revocations { record: 'users/ann' scopes: 'write' fresh_scopes: ['pay', 'admin'] }");
  EXPECT_THAT(Commands(), ElementsAre("scopes ann --scopes read --fresh-scopes pay --prefix /a/"));
}

TEST_F(RestoreCheckup, LeavesOutWhatNeedsNoCommand) {
  store_ = {{"/a/users/ann", "{}"},
            {"/a/users/odd", "[]"},
            {"/a/keys/anns", R"({"sha256":"1","user":"ann"})"},
            {"/a/keys/expired", R"({"sha256":"1","user":"bob","expires":999})"},
            {"/a/signers/s", R"({"public_key":"p"})"}};
  std::string losses = "lost_revocations { record: 'signers/s' shortened: true until: 1060 }";
  for (const char* const record :
       {"users/ann", "users/odd", "users/none", "keys/anns", "keys/expired", ""})
    losses += fmt::format("lost_revocations {{ record: '{}' removed: true }}", record);
  Report(a_, "1", losses, 7);
  EXPECT_THAT(Commands(),
              ElementsAre("remove ann --prefix /a/", "signer --after 0 --keep 60s --prefix /a/"));
}

TEST_F(RestoreCheckup, CountsWhatExceedsTheLimit) {
  std::string losses;
  for (int i = 0; i < 100; ++i) {
    store_[fmt::format("/a/users/{}", i)] = "{}";
    losses += fmt::format("lost_revocations {{ record: 'users/{}' sessions: true }}", i);
  }
  Report(a_, "1", losses, 500);
  const Problems problems = Find();
  ASSERT_EQ(problems.size(), 41);
  EXPECT_THAT(problems[0].text(), HasSubstr("460 or more records under /a/"));
}

}  // namespace
}  // namespace holdfast::server
