// Tests the output of `holdfastctl -w json`. Older fields keep the form that scripts rely on, and
// fields in the uniform format appear next to them. The ids are above 2^53, so a reader that rounds
// numbers would change them.
#include "ctl/output/output.h"

#include <gtest/gtest.h>
#include <nlohmann/json.hpp>

#include "ctl/common/json_fields.h"

namespace holdfast::ctl {
namespace {

using nlohmann::json;

constexpr uint64_t kCluster = 0xfedcba9876543211;
constexpr uint64_t kMember = 0x8000000000000001;

etcdserverpb::ResponseHeader HeaderAt(int64_t revision) {
  etcdserverpb::ResponseHeader header;
  header.set_cluster_id(kCluster);
  header.set_member_id(kMember);
  header.set_revision(revision);
  header.set_raft_term(2);
  return header;
}

etcdserverpb::Member TheMember() {
  etcdserverpb::Member member;
  member.set_id(kMember);
  member.set_name("a");
  member.add_peerurls("http://a:2380");
  member.add_clienturls("http://a:2379");
  return member;
}

TEST(CtlOutput, NamesInSnakeCase) {
  EXPECT_EQ(SnakeCase("totalKey"), "total_key");
  EXPECT_EQ(SnakeCase("peerURLs"), "peer_urls");
  EXPECT_EQ(SnakeCase("ID"), "id");
  EXPECT_EQ(SnakeCase("raft_term"), "raft_term");
}

TEST(CtlOutput, AnIdIsPrintedAsANumberAndAsAHexString) {
  const WriteResult written{.token = {.revision = 5, .cluster_id = kCluster}, .deleted = 2};
  const json header = json::parse(R"({
    "cluster_id": 18364758544493064721, "cluster_id_hex": "fedcba9876543211", "revision": 5})");
  EXPECT_EQ(json::parse(PutJson(written))["header"], header);
  EXPECT_EQ(json::parse(DeleteJson(written))["header"], header);
  EXPECT_EQ(json::parse(EntryJson({.key = "k", .value = "v", .lease = 0x7fffffffffffffff})),
            json::parse(R"({"key": "aw==", "value": "dg==", "create_revision": 0,
                            "mod_revision": 0, "version": 0,
                            "lease": 9223372036854775807, "lease_hex": "7fffffffffffffff"})"));
}

TEST(CtlOutput, StatusHasTheIdsOfMemberClusterAndLeader) {
  etcdserverpb::StatusResponse status;
  *status.mutable_header() = HeaderAt(5);
  status.set_leader(kMember);
  const json one =
      json::parse(StatusJson({{.endpoint = "a:2379", .status = status, .fresh = {}}}))[0];
  EXPECT_EQ(one["member_id"], kMember);
  EXPECT_EQ(one["member_id_hex"], "8000000000000001");
  EXPECT_EQ(one["cluster_id"], kCluster);
  EXPECT_EQ(one["cluster_id_hex"], "fedcba9876543211");
  EXPECT_EQ(one["leader"], kMember);
  EXPECT_EQ(one["leader_hex"], "8000000000000001");
}

TEST(CtlOutput, MembersHaveOldAndNewNames) {
  const json member = json::parse(R"({
    "ID": 9223372036854775809, "id_hex": "8000000000000001", "name": "a",
    "isLearner": false, "is_learner": false,
    "peerURLs": ["http://a:2380"], "peer_urls": ["http://a:2380"],
    "clientURLs": ["http://a:2379"], "client_urls": ["http://a:2379"]})");
  EXPECT_EQ(json::parse(MemberAnswerJson({HeaderAt(5), TheMember(), {TheMember()}})),
            json({{"header",
                   {{"cluster_id", kCluster},
                    {"cluster_id_hex", "fedcba9876543211"},
                    {"member_id", kMember},
                    {"member_id_hex", "8000000000000001"},
                    {"raft_term", 2}}},
                  {"member", member},
                  {"members", {member}}}));
  MemberList list;
  *list.response.add_members() = TheMember();
  json listed = member;
  listed["role"] = "voter";
  EXPECT_EQ(json::parse(MembersJson(list, {}))["members"], json::array({listed}));
}

// Returns a response with a put and then a delete. The store is already at a later revision.
etcdserverpb::WatchResponse PutAndDelete() {
  etcdserverpb::WatchResponse response;
  *response.mutable_header() = HeaderAt(9);
  mvccpb::KeyValue* put = response.add_events()->mutable_kv();
  put->set_key("k");
  put->set_value("v");
  put->set_create_revision(6);
  put->set_mod_revision(6);
  put->set_version(1);
  put->set_lease(0x7fffffffffffffff);
  mvccpb::Event* deleted = response.add_events();
  deleted->set_type(mvccpb::Event::DELETE);
  deleted->mutable_kv()->set_key("k");
  deleted->mutable_kv()->set_mod_revision(7);
  *deleted->mutable_prev_kv() = response.events(0).kv();
  return response;
}

TEST(CtlOutput, AWatchHasEachRecordAsGetPrintsIt) {
  const std::string line = WatchJson(PutAndDelete());
  EXPECT_EQ(line.find('\n'), line.size() - 1);
  const json old_record = json::parse(R"({
    "key": "aw==", "value": "dg==", "create_revision": "6", "mod_revision": "6", "version": "1",
    "lease": "9223372036854775807"})");
  const json record = json::parse(EntryJson({.key = "k",
                                             .value = "v",
                                             .create_revision = 6,
                                             .mod_revision = 6,
                                             .version = 1,
                                             .lease = 0x7fffffffffffffff}));
  const json all = json::parse(line);
  EXPECT_EQ(all["header"], json::parse(R"({
    "cluster_id": "18364758544493064721", "cluster_id_hex": "fedcba9876543211",
    "member_id": "9223372036854775809", "member_id_hex": "8000000000000001",
    "revision": "9", "raft_term": "2"})"));
  EXPECT_EQ(all["revision"], 7) << "where to go on: the rest up to 9 may be still to come";
  EXPECT_EQ(all["events"][0], json({{"kv", old_record}, {"entry", record}}));
  EXPECT_EQ(all["events"][1], json({{"type", "DELETE"},
                                    {"kv", {{"key", "aw=="}, {"mod_revision", "7"}}},
                                    {"prev_kv", old_record},
                                    {"entry", json::parse(R"({"key": "aw==", "create_revision": 0,
                                            "mod_revision": 7, "version": 0})")},
                                    {"previous", record}}));
}

}  // namespace
}  // namespace holdfast::ctl
