// Tests that the library sends the reason for a write to the server. changes_test.py checks that it
// reaches the history.
#include <memory>
#include <set>
#include <string>
#include <vector>

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "holdfast/client.h"
#include "tests/client/fake_server.h"

namespace holdfast {
namespace {

class WhyTest : public testing::Test {
 protected:
  // Returns the metadata value for `key` of each write that arrived, or "none" for a write without
  // it.
  std::vector<std::string> Sent(const std::string& key) const {
    std::vector<std::string> all;
    for (const test::Seen& seen : server_.seen()) {
      if (seen.method.starts_with("Session")) continue;
      all.push_back(seen.metadata.contains(key) ? seen.metadata.at(key) : "none");
    }
    return all;
  }

  test::FakeServer server_{test::FakeServer::Sessions::kYes};
  const std::unique_ptr<Client> client_ =
      Client::Open({.endpoints = {server_.endpoint()}, .retry = {.max_attempts = 2}}).value();
};

TEST_F(WhyTest, EveryKindOfWriteCarriesTheEncodedReason) {
  EXPECT_TRUE(client_->Put("k", "v", WriteOptions().Why("new limits")).ok());
  EXPECT_TRUE(client_->Delete("k", {.why = " 100% "}).ok());
  EXPECT_TRUE(client_->DeletePrefix("k", {.why = "ö\n\x7f~"}).ok());
  EXPECT_TRUE(client_->Commit(Txn().Then({Op::Put("k", "v")}), {.why = " "}).ok());
  EXPECT_TRUE(client_->Put("k", "v").ok());
  EXPECT_THAT(Sent("holdfast-why"),
              testing::ElementsAre("new limits", "%20100%25%20", "%C3%B6%0A%7F~", "%20", "none"));
}

TEST_F(WhyTest, AReasonThatTheHistoryCannotStoreIsNotSent) {
  for (const std::string& why : {std::string(kWhyBytesMax + 1, 'x'), std::string("\xff")}) {
    EXPECT_TRUE(absl::IsInvalidArgument(client_->Put("k", "v", {.why = why}).status()));
  }
  EXPECT_EQ(server_.calls(), 0);
  EXPECT_TRUE(client_->Put("k", "v", {.why = std::string(kWhyBytesMax, 'x')}).ok());
}

TEST_F(WhyTest, EveryAttemptHasTheSameReasonAndRequestId) {
  server_.SetHandler([](const test::Seen& seen) {
    return seen.method == "Put"
               ? test::Answer::Error(grpc::StatusCode::UNAVAILABLE, "Socket closed")
               : test::Answer::Ok();
  });
  const absl::Status unknown = client_->Put("k", "v", {.why = "once"}).status();
  ASSERT_TRUE(MaybeCommitted(unknown)) << unknown;
  server_.Always(test::Answer::Ok());
  EXPECT_TRUE(client_->Resolve(unknown).ok());
  EXPECT_THAT(Sent("holdfast-why"), testing::ElementsAre("once", "once", "once"));
  const std::vector<std::string> request_ids = Sent("holdfast-session");
  EXPECT_THAT(std::set(request_ids.begin(), request_ids.end()),
              testing::ElementsAre(testing::Ne("none")));
}

}  // namespace
}  // namespace holdfast
