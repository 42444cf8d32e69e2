// Tests the clock by which Workers KV hides expired keys that the store has not deleted yet.
#include "workers_kv/expiry_clock.h"

#include <gtest/gtest.h>

#include <string>

#include "base/proto_buffer.h"
#include "etcd/rpc.pb.h"
#include "wire/etcd/call_terms.h"

namespace holdfast::workers_kv {
namespace {

using KeyState = ExpiryClock::KeyState;

constexpr int64_t kNow = 1'800'000'000;
constexpr int64_t kDay = int64_t{24} * 3600;

class KvExpiryClock : public testing::Test {
 protected:
  static std::string Ms(int64_t seconds) { return std::to_string(seconds * 1000); }
  void ReceiveTime(int64_t time, int64_t revision = 1) {
    etcdserverpb::StatusResponse status;
    status.mutable_header()->set_revision(revision);
    clock_.Record({{}, base::SerializeToBuffer(status), {{server::kTimeKey, Ms(time)}}}, uptime_);
  }
  void ReceiveDisputedTime(int64_t earliest, int64_t latest) {
    clock_.Record({.status = {},
                   .trailers = {{server::kEarliestTimeKey, Ms(earliest)},
                                {server::kLatestTimeKey, Ms(latest)}}},
                  uptime_);
  }
  // Returns the state of a key on a machine whose own wall clock has never been set.
  KeyState StateOf(int64_t expires, int64_t revision = 1) {
    return clock_.Read(uptime_, absl::UnixEpoch()).StateOf(expires, revision);
  }

  ExpiryClock clock_;
  absl::Duration uptime_ = absl::Hours(1);
};

TEST_F(KvExpiryClock, BetweenClocksThatDisagreeAKeyIsInDoubt) {
  ReceiveDisputedTime(kNow - kDay, kNow);
  EXPECT_EQ(StateOf(kNow - kDay), KeyState::kExpired);
  EXPECT_EQ(StateOf(kNow), KeyState::kInDoubt);
  EXPECT_EQ(StateOf(kNow + 1), KeyState::kAlive);
  EXPECT_EQ(StateOf(0), KeyState::kAlive);
}

TEST_F(KvExpiryClock, AnEarlierAgreementSettlesADispute) {
  ReceiveTime(kNow);
  ReceiveDisputedTime(kNow - kDay, kNow);
  EXPECT_EQ(StateOf(kNow), KeyState::kExpired);
  ReceiveDisputedTime(kNow, kNow + kDay);
  EXPECT_EQ(StateOf(kNow + 1), KeyState::kAlive);
}

TEST_F(KvExpiryClock, AHiddenKeyStaysHiddenWhenTheTimeGoesBackAndANewKeyLives) {
  ReceiveTime(kNow, /*revision=*/5);
  EXPECT_EQ(StateOf(kNow - 10, /*revision=*/6), KeyState::kExpired);
  for (int64_t second = 0; second < 100; ++second, uptime_ += absl::Seconds(1)) {
    ReceiveTime(kNow - kDay + second, /*revision=*/6);
    EXPECT_EQ(StateOf(kNow - 10, /*revision=*/5), KeyState::kExpired);
    EXPECT_EQ(StateOf(kNow - 10, /*revision=*/6), KeyState::kAlive);
  }
}

TEST_F(KvExpiryClock, AfterARebootTheStoredTimeIsALowerBound) {
  clock_.RestoreBootTime(absl::FromUnixSeconds(kNow) - uptime_, /*is_exact=*/false);
  EXPECT_FALSE(clock_.has_cluster_time());
  EXPECT_EQ(StateOf(kNow), KeyState::kExpired);
  EXPECT_EQ(StateOf(kNow + 1), KeyState::kAlive);
}

}  // namespace
}  // namespace holdfast::workers_kv
