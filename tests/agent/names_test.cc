// Tests which identity the agent uses for a forwarded call, which keys a token may read, and the
// limits on calls in flight.
#include <gmock/gmock.h>
#include <grpcpp/test/client_context_test_peer.h>
#include <gtest/gtest.h>

#include "agent/mirror/local_read.h"
#include "agent/serve/forward.h"
#include "agent/store/token_authorizer.h"
#include "base/runtime.h"

namespace holdfast::agent {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;
using testing::Pair;

// These tests open no connections.
class ForwardingTest : public testing::Test {
 protected:
  ~ForwardingTest() override { engine_.Close(); }

  std::multimap<std::string, std::string> SentMetadata(bool has_certificate, Identity identity,
                                                       const std::string& token) {
    const MemberClient::Connection connection = {
        .endpoint = 0,
        .channel = nullptr,
        .agent_token = {std::make_shared<const base::Secret>("agent's"), 1}};
    grpc::ClientContext context;
    MemberClient(base::Runtime::System(), &engine_.dispatcher(), has_certificate)
        .PrepareContext({.path = "/etcdserverpb.KV/Put", .identity = identity, .token = token},
                        connection, &context);
    return grpc::testing::ClientContextTestPeer(&context).GetSendInitialMetadata();
  }

  internal::Engine engine_{{.endpoints = {"127.0.0.1:1"}}};
};

TEST_F(ForwardingTest, TheAgentsIdentityIsUsedOnlyWhereConfigured) {
  EXPECT_THAT(SentMetadata(false, Identity::kCaller, ""), IsEmpty());
  EXPECT_THAT(SentMetadata(true, Identity::kCaller, "mine"), ElementsAre(Pair("token", "mine")));
  EXPECT_THAT(SentMetadata(true, Identity::kCaller, ""), ElementsAre(Pair("token", "none")));
  EXPECT_THAT(SentMetadata(true, Identity::kCaller, "\xff"), ElementsAre(Pair("token", "none")));
  EXPECT_THAT(SentMetadata(true, Identity::kAgent, "mine"), ElementsAre(Pair("token", "agent's")));
}

TEST_F(ForwardingTest, CallsAndBytesInFlightAreLimitedAndReleased) {
  MemberClient members(base::Runtime::System(), &engine_.dispatcher(), false);
  std::vector<MemberClient::Ticket> tickets = {members.Admit(kForwardedBytesMax)};
  EXPECT_EQ(members.Admit(1), nullptr);
  while (tickets.back() != nullptr) tickets.push_back(members.Admit(0));
  EXPECT_EQ(tickets.size(), kForwardedCallsMax + 1);
  tickets.clear();
  EXPECT_NE(members.Admit(kForwardedBytesMax), nullptr);
}

TEST(Metadata, HopByHopAndInvalidEntriesAreNotForwarded) {
  EXPECT_TRUE(MayForward("hasleader", "true"));
  EXPECT_TRUE(MayForward("x-bin", "\xff\n"));
  for (const char* key : {":path", "grpc-timeout", "te", "a!b", ""}) {
    EXPECT_FALSE(MayForward(key, "v")) << key;
  }
  EXPECT_FALSE(MayForward("x", "\xff"));
}

TEST(MemberList, ClientUrlsPointAtTheAgent) {
  etcdserverpb::MemberListResponse list;
  list.add_members()->add_clienturls("https://a:2379");
  list.add_members();
  ListenerConfig listener;
  listener.path = "/run/agent.sock";
  RewriteClientUrls(listener, &list);
  EXPECT_THAT(list.members(0).clienturls(), ElementsAre("unix:///run/agent.sock"));
  EXPECT_THAT(list.members(1).clienturls(), IsEmpty());
}

TEST(ByToken, KeysMustBeCoveredByPermissionsThatAreFreshEnough) {
  v1::WhoAmIResponse permissions;
  const auto code = [&permissions](const KeySpan& keys, int age_ms = 0) {
    return MayRead(permissions, absl::Milliseconds(age_ms), keys).code();
  };
  EXPECT_EQ(code({"a", ""}), absl::StatusCode::kOk) << "auth is off";
  permissions.set_auth_enabled(true);
  EXPECT_EQ(code({"a", "b"}), absl::StatusCode::kPermissionDenied) << "nothing is readable";
  for (const auto& [begin, end, limit] : {std::tuple("b", "d", 0), {"c", "f", 100}, {"x", "", 0}}) {
    v1::Readable::Interval* const interval = permissions.mutable_readable()->add_intervals();
    interval->set_begin(begin);
    interval->set_end(end);
    interval->set_max_age_ms(limit);
  }
  for (const KeySpan& keys : {KeySpan{"b", "f"}, {"y", ""}, {"c", "a"}, KeySpan::Of("e", "")}) {
    EXPECT_EQ(code(keys), absl::StatusCode::kOk) << keys.begin;
  }
  for (const KeySpan& keys :
       {KeySpan{"a", "c"}, {"b", "g"}, {"b", ""}, {"f", "a"}, KeySpan::Of("f", "")}) {
    EXPECT_EQ(code(keys), absl::StatusCode::kPermissionDenied) << keys.begin;
  }
  EXPECT_EQ(code({"b", "d"}, 101), absl::StatusCode::kOk);
  EXPECT_EQ(code({"b", "e"}, 101), absl::StatusCode::kUnavailable) << "too old is not denied";
  permissions.set_max_age_ms(50);
  EXPECT_EQ(code({"b", "d"}, 51), absl::StatusCode::kUnavailable);
}

TEST(LocalRead, AnOversizedResponseIsRejectedBeforeItIsBuilt) {
  internal::VersionStore store;
  const std::string value(1000, 'v');
  for (const char* key : {"a", "b", "c"}) store.Put({.key = key, .value = value});
  const MirrorSnapshot records = store.Build(1);
  etcdserverpb::RangeRequest request;
  request.set_key("a");
  request.set_range_end("z");
  etcdserverpb::RangeResponse response;
  EXPECT_TRUE(absl::IsResourceExhausted(LocalRead(records, 1, 2500).Evaluate(request, &response)));
  EXPECT_EQ(response.kvs_size(), 0);
  request.set_limit(2);
  EXPECT_TRUE(LocalRead(records, 1, 2500).Evaluate(request, &response).ok());
  EXPECT_EQ(response.count(), 3);
  // With a limit that is too high, it is shortened instead.
  request.set_limit(3);
  request.set_sort_order(etcdserverpb::RangeRequest::DESCEND);
  response.Clear();
  EXPECT_TRUE(LocalRead(records, 1, 2500).Evaluate(request, &response).ok());
  ASSERT_EQ(response.kvs_size(), 2);
  EXPECT_EQ(response.kvs(0).key(), "c");
  EXPECT_TRUE(response.more());
}

}  // namespace
}  // namespace holdfast::agent
