// Each caller has at most one costly write in flight, and other writes overtake it (Wire W11).
#include "server/kv/write_pacer.h"

#include <fmt/format.h>
#include <grpcpp/grpcpp.h>
#include <gtest/gtest.h>

#include <string>
#include <utility>

#include "absl/synchronization/notification.h"
#include "tests/server/kv/kv_test_member.h"
#include "tests/server/kv/kv_test_util.h"

namespace holdfast::server {
namespace {

class WritePacerTest : public ::testing::Test, protected testing::TestMember {
 protected:
  // "large/" has more bytes than a cheap write may visit, and "large/0" has two versions.
  WritePacerTest() : TestMember({}) {
    for (const char* key : {"large/0", "large/0", "large/1", "large/2", "small/0"}) {
      etcdserverpb::PutRequest put;
      put.set_key(key);
      if (key[0] == 'l') put.mutable_value()->resize(WritePacer::kCostlyWork);
      grpc::ClientContext context;
      etcdserverpb::PutResponse response;
      EXPECT_TRUE(stub_->Put(&context, put, &response).ok());
    }
  }
  WritePacer& pacer() { return service_->reads()->pacer(); }
  bool IsCostlyTxn(const std::string& text) {
    const auto txn = testing::Parse<etcdserverpb::TxnRequest>(text);
    return pacer().IsCostly({.txn = &txn});
  }
};

TEST_F(WritePacerTest, AWriteIsCostlyByWhatItWouldVisit) {
  for (const char* form :
       {"compare {{ {} }}", "failure {{ request_range {{ {} }} }}",
        "success {{ request_txn {{ success {{ request_delete_range {{ {} }} }} }} }}"}) {
    EXPECT_TRUE(IsCostlyTxn(fmt::format(fmt::runtime(form), "key: 'l' range_end: 'm'"))) << form;
    EXPECT_FALSE(IsCostlyTxn(fmt::format(fmt::runtime(form), "key: 's' range_end: 't'"))) << form;
    EXPECT_FALSE(IsCostlyTxn(fmt::format(fmt::runtime(form), "key: 'large/0'"))) << form;
  }
  const std::string old_get = "success { request_range { key: 'large/0' revision: 2 } }";
  EXPECT_TRUE(IsCostlyTxn(old_get + old_get));
}

TEST_F(WritePacerTest, ACallersNextWriteWaitsForTheResultAndAnotherCallersDoesNot) {
  absl::Notification first;
  absl::Notification second;
  absl::Notification other;
  WritePacer::Permit held;
  const auto hold = [&](absl::StatusOr<WritePacer::Permit> permit) {
    held = *std::move(permit);
    first.Notify();
  };
  ASSERT_TRUE(pacer().Pace({}, "a", hold).ok());
  ASSERT_TRUE(pacer().Pace({}, "a", [&](const auto&) { second.Notify(); }).ok());
  ASSERT_TRUE(pacer().Pace({}, "b", [&](const auto&) { other.Notify(); }).ok());
  first.WaitForNotification();
  other.WaitForNotification();
  EXPECT_FALSE(second.HasBeenNotified());
  held.reset();
  second.WaitForNotification();
}

TEST_F(WritePacerTest, OnlyCostlyWritesOfTheServiceNeedThePacer) {
  const auto remove = [this](const std::string& text) {
    grpc::ClientContext context;
    etcdserverpb::DeleteRangeResponse response;
    const auto request = testing::Parse<etcdserverpb::DeleteRangeRequest>(text);
    return stub_->DeleteRange(&context, request, &response).ok() ? response.deleted() : -1;
  };
  pacer().Stop();
  EXPECT_EQ(remove("key: 's' range_end: 't'"), 1);
  EXPECT_EQ(remove("key: 'l' range_end: 'm'"), -1);
}

}  // namespace
}  // namespace holdfast::server
