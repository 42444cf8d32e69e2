// Tests the Workers KV handler against a scripted store, for the cases that depend on time or on a
// race.
#include "workers_kv/handler.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <future>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "base/crc32c.h"
#include "base/proto_buffer.h"
#include "base/runtime.h"
#include "etcd/auth.pb.h"
#include "etcd/rpc.pb.h"
#include "wire/etcd/etcd_errors.h"
#include "workers_kv/layout.h"
#include "workers_kv/limits.h"

namespace holdfast::workers_kv {
namespace {

namespace pb = etcdserverpb;
using server::HttpResponse;
using testing::HasSubstr;

constexpr int64_t kClusterTime = 1'800'000'000;
constexpr char kSpaceId[] = "0123456789abcdef0123456789abcdef";

BackendReply ReplyOf(const google::protobuf::MessageLite& message, CallMetadata trailers = {}) {
  return {absl::OkStatus(), base::SerializeToBuffer(message), std::move(trailers)};
}

// Returns the reply to a read that found `value`. `consistency` is empty for a member's response.
BackendReply Found(const std::string& value, int64_t age_ms = 0,
                   const std::string& consistency = "", int64_t expires = 0) {
  pb::RangeResponse response;
  response.add_kvs()->set_value(value);
  response.mutable_kvs(0)->set_holdfast_expires(expires);
  return ReplyOf(response, {{"holdfast-age-ms", std::to_string(age_ms)},
                            {"holdfast-proof", "proven"},
                            {"holdfast-consistency", consistency}});
}

BackendReply Committed() {
  pb::TxnResponse response;
  response.mutable_header()->set_revision(10);
  response.set_succeeded(true);
  return ReplyOf(response);
}

BackendReply PartsAreGone(int64_t revision_of_key) {
  pb::TxnResponse response;
  response.add_responses()->mutable_response_range()->add_kvs()->set_mod_revision(revision_of_key);
  return ReplyOf(response);
}

std::string HeaderOf(const HttpResponse& response, const std::string& name) {
  return std::map(response.headers.begin(), response.headers.end())[name];
}

// A runtime whose wall clock is a year ahead, and whose uptime moves only when the test advances
// it.
class YearAheadRuntime final : public base::SystemRuntime {
 public:
  base::ClockSample Sample() const override { return uptime_.Sample(); }
  absl::Time WallTime() const override {
    return absl::FromUnixSeconds(kClusterTime) + absl::Hours(8760);
  }
  void Advance(absl::Duration time) { uptime_.Advance(time); }

 private:
  base::FakeClock uptime_;
};

class KvHandler : public testing::Test {
 protected:
  void TearDown() override { EXPECT_TRUE(script_.empty()); }

  HttpResponse SendRequest(const std::string& method, const std::string& target,
                           std::string body = "", server::HttpHeaders headers = {}) {
    server::HttpRequest request;
    request.method = method;
    request.body = std::move(body);
    request.headers = std::move(headers);
    EXPECT_TRUE(server::ParseTarget(target, &request));
    const auto response = std::make_shared<std::promise<HttpResponse>>();
    handler_.Handle(std::move(request), [response](auto r) { response->set_value(std::move(r)); });
    return response->get_future().get();
  }
  HttpResponse Get(server::HttpHeaders headers = {}) {
    return SendRequest("GET", key_, "", std::move(headers));
  }

  void Serve(const BackendCall& call, const std::function<void(BackendReply)>& done) {
    const auto respond = [done, reply = ScriptedReply(call)] { done(reply); };
    if (delay_time_ != nullptr && call.method.ends_with("/Status")) return delay_time_(respond);
    respond();
  }

  BackendReply ScriptedReply(const BackendCall& call) {
    if (call.method.ends_with("/Status")) {
      if (!store_is_up_) return {server::ErrNoLeader()};
      return {absl::OkStatus(), {}, time_trailers_};
    }
    pb::RangeRequest range;
    if (call.method.ends_with("/Txn")) base::ParseFromBuffer(call.request, &txns_.emplace_back());
    if (call.method.ends_with("/Range")) base::ParseFromBuffer(call.request, &range);
    if (range.key().starts_with(kNamespacesPrefix)) {
      if (!store_is_up_) return {server::ErrNoLeader()};
      return Found(Namespace{kSpaceId, "title", Namespace::DefaultPrefix(kSpaceId)}.Encode());
    }
    if (script_.empty()) {
      ADD_FAILURE() << "an unexpected call of " << call.method;
      return {server::ErrStopped()};
    }
    BackendReply reply = script_.front();
    script_.pop_front();
    return reply;
  }

  const std::string key_ = std::string("/kv/") + kSpaceId + "/key";
  std::deque<BackendReply> script_;
  std::vector<pb::TxnRequest> txns_;
  bool store_is_up_ = true;
  CallMetadata time_trailers_ = {{"holdfast-time-ms", std::to_string(kClusterTime * 1000)}};
  // If this is set, it receives the function that responds to a query of the time.
  std::function<void(std::function<void()>)> delay_time_;
  YearAheadRuntime runtime_;
  Handler handler_{{.runtime = &runtime_,
                    .backend = [this](const BackendCall& call, auto done) { Serve(call, done); },
                    .memory = std::make_shared<MemoryBudget>(&runtime_, std::nullopt)}};
};

TEST_F(KvHandler, TheCacheStatusTellsTheSourceAndTheAge) {
  const std::pair<BackendReply, std::string> cases[] = {{Found("v", 3000), "MISS"},
                                                        {Found("v", 3000, "stale"), "HIT"},
                                                        {Found("v", 3001, "stale"), "STALE"},
                                                        {Found("v", 3001), "STALE"},
                                                        {Found("v", 0, "held"), "STALE"}};
  for (const auto& [reply, status] : cases) {
    script_ = {reply};
    EXPECT_EQ(HeaderOf(Get(), "CF-Cache-Status"), status);
  }
}

TEST_F(KvHandler, DataOlderThanTheCacheTtlIsUsedOnlyIfTheClusterCannotDoBetter) {
  script_ = {Found("old", 61'000), Found("new")};
  EXPECT_EQ(Get().body, "new");
  script_ = {Found("old", 61'000), {server::ErrNoLeader()}};
  EXPECT_EQ(Get().body, "old");
  // This is how an agent responds for a prefix with "linearizable": "strict".
  script_ = {Found("old", 61'000, "stale"), {server::ErrNoLeader()}};
  EXPECT_EQ(Get().status, 503);
  script_ = {Found("old", 61'000), {server::ErrPermissionDenied()}};
  EXPECT_EQ(Get().status, 403);
  script_ = {Found("old", 2000, "stale"), Found("old", 2000, "stale")};
  EXPECT_EQ(Get({{"Holdfast-Max-Age-Ms", "1000"}}).status, 503);
}

TEST_F(KvHandler, AReadWaitsForAWriteThatTheMirrorLacks) {
  script_ = {Committed(), Found("old", 0, "stale"), Found("new", 0, "linearizable")};
  EXPECT_EQ(SendRequest("PUT", key_, "new").status, 200);
  EXPECT_EQ(Get().body, "new");
  runtime_.Advance(absl::Seconds(10));
  script_ = {Found("restored", 0, "stale")};
  EXPECT_EQ(Get().body, "restored");
}

TEST_F(KvHandler, AKeyExpiresByTheClustersTimeEvenInAnOutage) {
  script_ = {Found("v", 0, "stale", kClusterTime + 100)};
  EXPECT_EQ(Get().status, 200);
  store_is_up_ = false;
  for (const auto& [seconds, status] : {std::pair(99, 200), std::pair(1, 404)}) {
    runtime_.Advance(absl::Seconds(seconds));
    script_ = {Found("v", 5000, "stale", kClusterTime + 100)};
    EXPECT_EQ(Get().status, status);
  }
}

TEST_F(KvHandler, AReadAsksForTheTimeAgainAfterItWasInDoubt) {
  const CallMetadata agreed = std::exchange(
      time_trailers_, {{"holdfast-earliest-time-ms", std::to_string(kClusterTime * 1000)},
                       {"holdfast-latest-time-ms", std::to_string((kClusterTime + 1000) * 1000)}});
  script_.assign(2, Found("v", 0, "", kClusterTime + 100));
  EXPECT_EQ(Get().status, 503);
  time_trailers_ = agreed;
  runtime_.Advance(absl::Seconds(10));
  std::promise<std::function<void()>> asked;
  delay_time_ = [&asked](std::function<void()> respond) { asked.set_value(std::move(respond)); };
  std::future<HttpResponse> response = std::async(std::launch::async, [this] { return Get(); });
  asked.get_future().get()();
  EXPECT_EQ(response.get().status, 200);
}

TEST_F(KvHandler, AKeyIsDecodedOnceAndNeverNormalized) {
  script_ = {Committed()};
  EXPECT_EQ(SendRequest("PUT", key_ + "%2F..//a+%252F", "v").status, 200);
  EXPECT_EQ(txns_.at(0).success(0).request_put().key(),
            Namespace::DefaultPrefix(kSpaceId) + "key/..//a+%2F");
}

TEST_F(KvHandler, AWriteIsReportedAsFailedOnlyIfThatIsCertain) {
  const std::pair<absl::Status, int> cases[] = {
      {server::ErrNoLeader(), 503},
      {absl::UnavailableError("holdfast: not sent: no member"), 503},
      {server::ErrTimeout(), 504},
      {server::ErrTimeoutDueToLeaderFail(), 504},
      {absl::UnavailableError("Socket closed"), 504},
      {absl::DeadlineExceededError(""), 504},
      {absl::CancelledError(""), 504},
      {server::ErrNoSpace(), 507},
      {server::ErrTooManyRequests(), 429}};
  for (const auto& [error, status] : cases) {
    script_ = {{error}};
    const HttpResponse response = SendRequest("PUT", key_, "v");
    EXPECT_EQ(response.status, status) << error;
    EXPECT_EQ(response.reason.starts_with("outcome unknown"), status == 504);
  }
}

TEST_F(KvHandler, AnUploadThatDiesLeavesOnlyPartsAndNeedsNoClock) {
  script_ = {Committed(), {server::ErrNoLeader()}};
  EXPECT_EQ(SendRequest("PUT", key_, std::string(3 * kPartBytes, 'v')).status, 503);
  ASSERT_EQ(txns_.size(), 2u);
  for (const pb::TxnRequest& txn : txns_) {
    ASSERT_EQ(txn.success_size(), 1);
    EXPECT_THAT(txn.success(0).request_put().key(), HasSubstr("\xffkey\xff"));
    EXPECT_EQ(txn.success(0).request_put().holdfast_ttl(), 0);
  }
}

TEST_F(KvHandler, AnUploadThatLostItsPartsSucceedsOnlyIfTheKeyWasWrittenMeanwhile) {
  const std::string value(kPartBytes + 1, 'v');
  script_ = {Committed(), Committed(), PartsAreGone(11)};
  EXPECT_EQ(SendRequest("PUT", key_, value).status, 200);
  script_ = {Committed(), Committed(), PartsAreGone(9)};
  EXPECT_EQ(SendRequest("PUT", key_, value).status, 409);
}

TEST_F(KvHandler, AReaderNeverGetsPartsThatDoNotMatch) {
  const BackendReply manifest = Found(Manifest{kSpaceId, 5, base::Crc32c("whole")}.Encode());
  script_ = {manifest, ReplyOf(pb::RangeResponse()), Found("replaced")};
  EXPECT_EQ(Get().body, "replaced");
  script_ = {manifest, Found("whale"), manifest, Found("whole")};
  EXPECT_EQ(Get().body, "whole");
  script_ = {manifest, Found("whale"), manifest, Found("whale"), manifest, Found("whale")};
  EXPECT_THAT(Get().body, HasSubstr("missing or damaged"));
}

TEST_F(KvHandler, ABulkWriteThatStopsIsAnErrorAndNamesTheRest) {
  std::string keys = "[";
  for (int i = 0; i < 52; ++i) keys += (i == 0 ? "\"" : ",\"") + std::to_string(i) + "\"";
  script_ = {Committed(), {server::ErrTimeout()}};
  const HttpResponse response = SendRequest(
      "DELETE", std::string("/client/v4/accounts/a/storage/kv/namespaces/") + kSpaceId + "/bulk",
      keys + "]");
  EXPECT_EQ(response.status, 504);
  EXPECT_THAT(response.body,
              HasSubstr(R"({"successful_key_count":50,"unsuccessful_keys":["50","51"]})"));
}

TEST_F(KvHandler, APasswordIsUsedAgainOnlyWhenItsTokenHasExpired) {
  pb::AuthenticateResponse login;
  login.set_token("token");
  const server::HttpHeaders password = {{"X-Auth-Email", "ann"}, {"X-Auth-Key", "secret"}};
  script_ = {ReplyOf(login), Found("1"), Found("2"), {server::ErrInvalidAuthToken()},
             ReplyOf(login), Found("3")};
  for (const char* value : {"1", "2", "3"}) EXPECT_EQ(Get(password).body, value);
  script_ = {{server::ErrInvalidAuthToken()}, {server::ErrAuthFailed()}};
  EXPECT_EQ(Get(password).status, 401);
  // No member is reachable, so the login fails. The agent first allows anonymous reads, and then
  // denies them.
  script_ = {
      {server::ErrNoLeader()}, Found("4"), {server::ErrNoLeader()}, {server::ErrUserEmpty()}};
  EXPECT_EQ(Get(password).body, "4");
  EXPECT_THAT(Get(password).reason, HasSubstr("cannot log in"));
}

}  // namespace
}  // namespace holdfast::workers_kv
