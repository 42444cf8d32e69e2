// Tests how the reports that clients send to each member become the client groups of the cluster
// overview.
#include "server/doctor/client_census.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <vector>

#include "tests/server/kv/kv_test_util.h"

namespace holdfast::server {
namespace {

using raft::v1::ClientCensus;
using ::testing::ElementsAre;

// The reports that one member has received from its clients.
class MemberReports {
 public:
  MemberReports& Add(const std::string& id, const std::string& report, int64_t ms_ago = 0) {
    clients_.emplace_back(testing::Parse<v1::ReportRequest>(report), ms_ago);
    clients_.back().first.set_client_id(id);
    return *this;
  }
  // Returns the member's census as another member receives it, after serialization.
  ClientCensus Census(size_t bytes_max = kCensusBytesMax) const {
    const auto source = [this](const ClientVisitor& visit) {
      for (const auto& [report, ms_ago] : clients_) {
        visit(report, report.client_id() + ":1", absl::Milliseconds(ms_ago));
      }
    };
    const std::string bytes = TakeCensus(source, bytes_max).SerializeAsString();
    EXPECT_LE(bytes.size(), bytes_max);
    ClientCensus census;
    EXPECT_TRUE(census.ParseFromString(bytes));
    return census;
  }

 private:
  std::vector<std::pair<v1::ReportRequest, int64_t>> clients_;
};

std::string ReportText(const std::string& name, int revision, const std::string& more = "") {
  return fmt::format("name: '{}' prefixes {{ prefix: '/c/' link: 'live' revision: {} {} }}", name,
                     revision, more);
}

v1::OverviewResponse Grouped(const std::vector<ClientCensus>& censuses) {
  v1::OverviewResponse overview;
  GroupClients(censuses, &overview);
  return overview;
}

std::vector<std::string> Lines(const v1::OverviewResponse& overview) {
  std::vector<std::string> lines;
  for (const v1::ClientGroup& group : overview.clients()) {
    lines.push_back(fmt::format("{} x {} {} {} {}-{}", group.count(), group.name(), group.prefix(),
                                group.link(), group.lowest_revision(), group.highest_revision()));
    if (group.refused_revision() == 0) continue;
    lines.back() += fmt::format(" refuses {}: {}", group.refused_revision(), group.refused_why());
  }
  return lines;
}

TEST(ClientCensus, ClientsWithTheSameReportAreOneGroupAcrossMembers) {
  const v1::OverviewResponse overview =
      Grouped({MemberReports()
                   .Add("c", ReportText("edge", 7), 30)
                   .Add("a", ReportText("edge", 5), 40)
                   .Census(),
               MemberReports()
                   .Add("b", ReportText("edge", 9), 20)
                   .Add("d",
                        "name: 'edge' prefixes { prefix: '/c/' link: 'stale' revision: 2 } "
                        "prefixes { prefix: '/a/' link: 'live' revision: 3 }")
                   .Add("e", ReportText("api", 4))
                   .Add("f", "name: 'mirrors nothing'")
                   .Census()});
  EXPECT_THAT(Lines(overview), ElementsAre("1 x api /c/ live 4-4", "1 x edge /a/ live 3-3",
                                           "3 x edge /c/ live 5-9", "1 x edge /c/ stale 2-2"));
  EXPECT_THAT(overview.clients(2).peers(), ElementsAre("a:1", "b:1", "c:1"));
  EXPECT_EQ(overview.clients(2).heard_ms_ago(), 20u);
  EXPECT_FALSE(overview.clients_cut());
}

TEST(ClientCensus, RejectingClientsComeFirstWithTheNewestReason) {
  const ClientCensus census =
      MemberReports()
          .Add("a", ReportText("api", 9))
          .Add("b", ReportText("edge", 9))
          .Add("c", ReportText("edge", 5, "refused_revision: 8 refused_why: 'x'"))
          .Add("d", ReportText("edge", 5, "refused_revision: 9 refused_why: 'y'"))
          .Add("e", ReportText("edge", 4, "refused_revision: 7 refused_why: 'z'"))
          .Census();
  EXPECT_THAT(Lines(Grouped({census})),
              ElementsAre("3 x edge /c/ live 4-5 refuses 9: y", "1 x api /c/ live 9-9",
                          "1 x edge /c/ live 9-9"));
}

TEST(ClientCensus, TheNewestReportOfAClientThatChangedMembersIsUsed) {
  const ClientCensus before = MemberReports()
                                  .Add("a", ReportText("edge", 5, "refused_revision: 6"), 9000)
                                  .Add("b", ReportText("api", 5), 9000)
                                  .Census();
  const ClientCensus after =
      MemberReports().Add("a", ReportText("edge", 7), 100).Add("b", "", 100).Census();
  EXPECT_THAT(Lines(Grouped({before, after})), ElementsAre("1 x edge /c/ live 7-7"));
  EXPECT_THAT(Lines(Grouped({after, before})), ElementsAre("1 x edge /c/ live 7-7"));
  EXPECT_THAT(Lines(Grouped({after, after})), ElementsAre("1 x edge /c/ live 7-7"));
}

TEST(ClientCensus, AFullTableOfClientsWithFourMirrorsEachFitsOneResponse) {
  std::string report = "name: 'edge'";
  for (const char prefix : {'a', 'b', 'c', 'd'}) {
    report += fmt::format(" prefixes {{ prefix: '{}' link: 'live' revision: 3000000000 }}", prefix);
  }
  MemberReports reports;
  for (int i = 0; i < 20'000; ++i) reports.Add(fmt::format("{:016x}", i), report, 100'000);
  const v1::OverviewResponse overview = Grouped({reports.Census()});
  EXPECT_FALSE(overview.clients_cut());
  ASSERT_EQ(overview.clients_size(), 4);
  EXPECT_EQ(overview.clients(3).count(), 20'000u);
  EXPECT_EQ(overview.clients(3).peers_size(), kGroupPeersMax);
}

TEST(ClientCensus, TruncationKeepsTheRejectingClients) {
  MemberReports reports;
  for (int i = 0; i < 50; ++i)
    reports.Add(std::to_string(i), ReportText(fmt::format("host-{}", i), 9));
  reports.Add("last", ReportText("zoo", 5, "refused_revision: 9 refused_why: 'no'"));
  for (size_t bytes_max = 100; bytes_max < 300; ++bytes_max) {
    const v1::OverviewResponse overview = Grouped({reports.Census(bytes_max)});
    EXPECT_TRUE(overview.clients_cut());
    EXPECT_EQ(Lines(overview).at(0), "1 x zoo /c/ live 5-5 refuses 9: no");
  }
}

TEST(ClientCensus, WithTooManyGroupsTheFirstAreKeptComplete) {
  std::vector<ClientCensus> censuses;
  for (const char member : {'a', 'b'}) {
    MemberReports reports;
    for (int i = 2 * kClientGroupsMax; i > 0; --i) {
      reports.Add(fmt::format("{}{}", member, i), ReportText(fmt::format("host-{:04}", i), 9));
    }
    if (member == 'b') reports.Add("last", ReportText("zoo", 5, "refused_revision: 9"));
    censuses.push_back(reports.Census());
  }
  const v1::OverviewResponse overview = Grouped(censuses);
  EXPECT_TRUE(overview.clients_cut());
  ASSERT_EQ(overview.clients_size(), kClientGroupsMax);
  EXPECT_EQ(overview.clients(0).name(), "zoo");
  for (int i = 1; i < kClientGroupsMax; ++i) {
    EXPECT_EQ(Lines(overview)[i], fmt::format("2 x host-{:04} /c/ live 9-9", i));
  }
}

TEST(ClientCensus, InconsistentEntriesFromAnotherMemberAreIgnored) {
  const auto census = testing::Parse<ClientCensus>(
      "sayings { name: 'edge' prefix: '/c/' link: 'live' } "
      "clients { id: 1 sayings: [1, 4294967295, 0, 0] revisions: [1, 2, 3] }");
  EXPECT_THAT(Lines(Grouped({census})), ElementsAre("1 x edge /c/ live 3-3"));
}

}  // namespace
}  // namespace holdfast::server
