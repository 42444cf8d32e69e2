// Tests which URLs a client learns from a list of members, and how it keeps and saves them.
#include "client/reach/known_members.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <optional>
#include <string>
#include <vector>

#include <fmt/format.h>

#include "client/reach/learned_endpoints.h"
#include "client/reach/members_file.h"
#include "etcd/rpc.pb.h"
#include "tests/scratch_dir.h"

namespace holdfast::internal {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;
using UrlList = std::vector<std::string>;

constexpr uint64_t kOwnIncarnation = 0x1234'5678'9abc'def0;
constexpr uint64_t kStrangeIncarnation = 0x9999'9999'9999'9999;

std::vector<Endpoint> EndpointsAt(const UrlList& urls) {
  std::vector<Endpoint> endpoints;
  endpoints.reserve(urls.size());
  for (const std::string& url : urls) endpoints.push_back(ParseEndpoint(url).value());
  return endpoints;
}

// Returns the list of the first of these members.
etcdserverpb::MemberListResponse ListAdvertising(const std::vector<UrlList>& members) {
  etcdserverpb::MemberListResponse list;
  list.mutable_header()->set_cluster_id(7);
  list.mutable_header()->set_member_id(1);
  for (const UrlList& urls : members) {
    etcdserverpb::Member& member = *list.add_members();
    member.set_id(static_cast<uint64_t>(list.members_size()));
    member.mutable_clienturls()->Assign(urls.begin(), urls.end());
  }
  return list;
}

class KnownMembersTest : public testing::Test {
 protected:
  // Returns false if the list is ignored.
  bool Hear(const std::string& responder, const etcdserverpb::MemberListResponse& list) {
    const std::optional<MemberListVerdict> verdict = JudgeMemberList(
        list, ParseEndpoint(responder).value(), EndpointsAt(configured_), known_, incarnation_);
    if (!verdict.has_value()) return false;
    known_ = verdict->members;
    is_indirect_ = verdict->is_indirect;
    return true;
  }
  // Returns what a new client learns from the first of its endpoints.
  UrlList Learned(const UrlList& configured, const std::vector<UrlList>& members) {
    configured_ = configured;
    known_ = {};
    EXPECT_TRUE(Hear(configured.front(), ListAdvertising(members)));
    return known_.urls;
  }

  UrlList configured_;
  KnownMembers known_;
  uint64_t incarnation_ = kOwnIncarnation;
  bool is_indirect_ = false;
};

TEST_F(KnownMembersTest, LearnsOnlyTheMembersThatAreAtNoConfiguredEndpoint) {
  EXPECT_THAT(Learned({"A:2379", "[2001:DB8:0::1]:2379"}, {{"http://a:2379/", "http://a2:2379"},
                                                           {"http://[2001:db8::1]:2379"},
                                                           {"http://c:2379", "http://c2:2379"},
                                                           {}}),
              ElementsAre("http://c2:2379", "http://c:2379"));
  EXPECT_FALSE(is_indirect_);
}

TEST_F(KnownMembersTest, NeverGoesAroundATunnelOrAnAgent) {
  for (const char* const tunnel : {"127.0.0.1:2379", "a:12379", "https://a:2379", "unix:///a"}) {
    EXPECT_THAT(Learned({tunnel}, {{"http://a:2379"}, {"https://b:2379"}}), IsEmpty()) << tunnel;
    EXPECT_TRUE(is_indirect_);
  }
  EXPECT_THAT(Learned({"agent:1"}, {}), IsEmpty());
  EXPECT_TRUE(is_indirect_);
  EXPECT_THAT(Learned({"agent:1", "other:1"}, {{"http://agent:1"}, {"http://agent:1"}}), IsEmpty());
  EXPECT_TRUE(is_indirect_);
}

TEST_F(KnownMembersTest, ForgetsTheMembersOnceItsEndpointHasBecomeATunnel) {
  EXPECT_THAT(Learned({"a:1"}, {{"http://a:1"}, {"http://b:1"}}), ElementsAre("http://b:1"));
  EXPECT_TRUE(Hear("a:1", ListAdvertising({{"http://c:1"}, {"http://b:1"}})));
  EXPECT_THAT(known_.urls, IsEmpty());
}

TEST_F(KnownMembersTest, TakesALoopbackUrlOnlyFromALoopbackEndpoint) {
  for (const char* const host : {"localhost", "LocalHost.", "b.localhost", "127.0.0.2", "127.1",
                                 "[::1]", "[0:0::1]", "[::ffff:127.0.0.1]", "0.0.0.0", "[::]"}) {
    const std::string url = fmt::format("http://{}:2", host);
    EXPECT_THAT(Learned({"a:1", "127.0.0.1:1"}, {{"http://a:1"}, {url}}), IsEmpty()) << url;
    EXPECT_THAT(Learned({"127.0.0.1:1", "a:1"}, {{"http://a:1"}, {url}}), IsEmpty())
        << "that endpoint is a tunnel";
    EXPECT_EQ(Learned({"127.0.0.1:1"}, {{"http://127.0.0.1:1"}, {url}}).size(), 1U) << url;
  }
  EXPECT_EQ(Learned({"a:1"}, {{"http://a:1"}, {"http://127.example:1"}}).size(), 1U);
}

TEST_F(KnownMembersTest, NeverTakesHttpAfterHttps) {
  const std::vector<UrlList> members = {
      {"https://a:1", "http://a:2"}, {"http://b:2", "https://b:1"}, {"http://c:2"}};
  EXPECT_THAT(Learned({"https://a:1"}, members), ElementsAre("https://b:1"));
  EXPECT_THAT(Learned({"http://a:2", "https://z:1"}, members), ElementsAre("https://b:1"));
  EXPECT_EQ(Learned({"http://a:2"}, members).size(), 3U);
  EXPECT_TRUE(Hear("https://b:1", ListAdvertising({{"https://b:1"}, {"http://d:2"}})));
  EXPECT_THAT(known_.urls, ElementsAre("https://b:1"));
}

TEST_F(KnownMembersTest, SkipsWhatIsNoUrlOfAServer) {
  const UrlList bad = {"",           "b:1",          "unix:///b",     "unixs://b:1",
                       "http://b",   "http://b:0",   "http://b c:1",  "http://b:1\nend",
                       "ftp://b:21", "http://b:1/x", "http://b:99999"};
  const UrlList long_name = {fmt::format("http://{}:1", std::string(400, 'b'))};
  EXPECT_THAT(Learned({"a:1"}, {{"http://a:1"}, bad, long_name}), IsEmpty());
}

TEST_F(KnownMembersTest, KeepsFollowingAfterTheLastConfiguredMemberHasGone) {
  Learned({"a:1"}, {{"http://a:1"}, {"http://b:1"}});
  etcdserverpb::MemberListResponse of_removed = ListAdvertising({{"http://b:1"}});
  of_removed.mutable_header()->set_member_id(99);
  EXPECT_FALSE(Hear("a:1", of_removed));
  EXPECT_TRUE(Hear("b:1", ListAdvertising({{"http://b:1"}, {"http://c:1"}})));
  EXPECT_FALSE(Hear("b:1", ListAdvertising({{"http://x:1"}}))) << "b is not advertised";
  EXPECT_TRUE(Hear("c:1", ListAdvertising({{"http://c:1"}, {"http://d:1"}})));
  EXPECT_THAT(known_.urls, ElementsAre("http://c:1", "http://d:1"));
  EXPECT_TRUE(known_.is_confirmed);
}

TEST_F(KnownMembersTest, AnotherEtcdClusterAtALearnedAddressTeachesNothing) {
  incarnation_ = 0;
  Learned({"a:1"}, {{"http://a:1"}, {"http://b:1"}});
  etcdserverpb::MemberListResponse other = ListAdvertising({{"http://b:1"}, {"http://x:1"}});
  other.mutable_header()->set_cluster_id(8);
  EXPECT_FALSE(Hear("b:1", other));
}

TEST_F(KnownMembersTest, AClusterAtAMinorityOfTheEndpointsIsNotConfirmed) {
  Learned({"a:1", "b:1", "c:1"}, {{"http://a:1"}, {"http://b:1"}});
  EXPECT_TRUE(known_.is_confirmed);
  incarnation_ = kStrangeIncarnation;
  EXPECT_TRUE(Hear("a:1", ListAdvertising({{"http://a:1"}, {"http://x:1"}})));
  EXPECT_FALSE(known_.is_confirmed);
}

TEST_F(KnownMembersTest, StaysWithinItsLimitsAndKeepsOneUrlOfEachMember) {
  UrlList many;
  for (size_t i = 1; i < kEndpointsMax; ++i) many.push_back(fmt::format("http://b:{}", i));
  const UrlList learned = Learned({"a:1"}, {{"http://a:1"}, many, {"http://z:1"}});
  EXPECT_EQ(learned.size(), kLearnedUrlsMax);
  EXPECT_EQ(learned.back(), "http://z:1");
  EXPECT_EQ(Learned(many, {{"http://b:1"}, {"http://y:1"}, {"http://z:1"}}).size(), 1U);
}

class LearnedEndpointsTest : public testing::Test {
 protected:
  static UrlList NamesIn(const EndpointList& list) {
    UrlList names;
    for (const Endpoint& endpoint : list.All()) names.push_back(endpoint.name);
    return names;
  }

  const std::string dir_ = NewScratchDir();
  const std::vector<Endpoint> configured_ = EndpointsAt({"https://a:1", "https://b:1"});
  const KnownMembers saved_ = {.cluster_id = 7,
                               .incarnation = kOwnIncarnation,
                               .is_confirmed = true,
                               .urls = {"https://d:1"}};
};

TEST_F(LearnedEndpointsTest, AnEndpointKeepsItsIndexAndAVacantOneIsUsedAgain) {
  EndpointList list(configured_);
  SeenStores stores("", 2);
  LearnedEndpoints learned(&list, &stores, "", 1);
  std::vector<size_t> changed;
  const auto use = [&](const UrlList& urls) {
    changed.clear();
    learned.Use({.urls = urls}, [&](size_t index, const Endpoint&) { changed.push_back(index); });
  };
  use({"https://c:1"});
  use({"https://c:1", "https://d:1"});
  EXPECT_THAT(changed, ElementsAre(3));
  use({"https://d:1"});
  EXPECT_THAT(NamesIn(list), ElementsAre("a:1", "b:1", "", "d:1"));
  EXPECT_EQ(list.count(), 3U);
  use({"https://d:1", "https://e:1"});
  EXPECT_THAT(NamesIn(list), ElementsAre("a:1", "b:1", "e:1", "d:1"));
  EXPECT_EQ(list.At(2).tls, configured_.back().tls) << "it has the client's certificates";
}

TEST_F(LearnedEndpointsTest, ARestartHasTheSavedUrlsAndTheirStore) {
  ASSERT_TRUE(WriteMembersFile(dir_, configured_, saved_).ok());
  EndpointList list({configured_[1], configured_[0]});
  SeenStores stores("", 2);
  const LearnedEndpoints learned(&list, &stores, dir_, 1);
  EXPECT_THAT(NamesIn(list), ElementsAre("b:1", "a:1", "d:1"));
  EXPECT_FALSE(stores.Admit({.cluster_id = 7, .incarnation = kStrangeIncarnation}, 2).ok());
}

TEST_F(LearnedEndpointsTest, AClientWithOtherEndpointsDoesNotUseTheFile) {
  ASSERT_TRUE(WriteMembersFile(dir_, configured_, saved_).ok());
  EXPECT_THAT(ReadMembersFile(dir_, EndpointsAt({"https://a:1", "https://x:1"})).urls, IsEmpty());
  EXPECT_THAT(ReadMembersFile(dir_, EndpointsAt({"a:1", "b:1"})).urls, IsEmpty());
  ASSERT_TRUE(WriteMembersFile(dir_, configured_, {}).ok());
  EXPECT_TRUE(std::filesystem::is_empty(dir_));
}

TEST_F(LearnedEndpointsTest, ADamagedFileIsIgnored) {
  const auto read = [&](const std::string& text) {
    std::ofstream(MembersFilePath(dir_, configured_)) << text;
    return ReadMembersFile(dir_, configured_);
  };
  const std::string head = "holdfast-members 1 0000000000000007 123456789abcdef0 1\n";
  const std::string whole = head + "https://d:1\nend\n";
  EXPECT_EQ(read(whole), saved_);
  for (size_t size = 0; size < whole.size(); ++size)
    EXPECT_EQ(read(whole.substr(0, size)), KnownMembers()) << size;
  EXPECT_EQ(read(head + "http://d:1\nend\n"), KnownMembers());
  EXPECT_EQ(read(head + "https://localhost:1\nend\n"), KnownMembers());
}

}  // namespace
}  // namespace holdfast::internal
