// Tests what a member offers to the mirrors that check in, and which mirrors it ignores.
#include "server/rollouts/check_ins.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include <fmt/format.h>

#include "server/peers/peer_calls.h"
#include "server/rollouts/census_rounds.h"
#include "tests/server/kv/kv_test_util.h"

namespace holdfast::server::testing {
namespace {

class RolloutCheckIns : public ::testing::Test {
 protected:
  RolloutCheckIns() {
    staged_.current = Parse<v1::Rollout>(
        "id: 5 incarnation: 7 state: TRYING base_revision: 5 rule { step_ms: 60000 }");
    staged_.changes =
        std::make_shared<ChangeSet>(ChangeSet{{"/a/x/k", "new"}, {"/a/y/k", std::nullopt}});
    staged_.chosen = {1};
  }

  v1::CheckInResponse CheckIn(const std::string& mirror) {
    v1::CheckInResponse response;
    CHECK_OK(table_.HandleCheckIn(
        state_, Parse<v1::CheckInRequest>(fmt::format("mirrors {{ {} }}", mirror)), call_,
        &response));
    return response;
  }
  v1::Census Census() const { return table_.TakeCensus(5, call_.now); }

  StagingState state_;
  StagedPrefix& staged_ = state_.prefixes["/a/"];
  CheckIns table_;
  CheckIns::CallInfo call_ = {.now = absl::Hours(1),
                              .incarnation = 7,
                              .may_read = [](std::string_view) { return absl::OkStatus(); }};
};

TEST_F(RolloutCheckIns, OnlyAChosenMirrorGetsTheChangeAndOnlyItsOwnKeys) {
  EXPECT_EQ(CheckIn("id: 2 prefix: '/a/'").offers_size(), 0);
  EXPECT_EQ(Text(CheckIn("id: 1 prefix: '/a/y/'").offers(0)),
            R"(mirror: 1 rollout: 5 base_revision: 5 changes { key: "/a/y/k" deleted: true })");
  EXPECT_EQ(CheckIn("id: 1 prefix: '/'").offers(0).changes_size(), 2);
  EXPECT_EQ(CheckIn("id: 1 prefix: '/' trials { rollout: 5 }").offers(0).changes_size(), 0);
}

TEST_F(RolloutCheckIns, AMirrorThatHasNoKeyOfTheChangeDoesNotCount) {
  CheckIn("id: 2 prefix: '/a/z/'");
  EXPECT_EQ(Census().mirrors_size(), 0);
}

TEST_F(RolloutCheckIns, AMirrorThatTwoRolloutsHaveChosenGetsTheOlderChange) {
  StagedPrefix& older = state_.prefixes["/b/"] = staged_;
  older.current->set_id(4);
  older.changes = std::make_shared<ChangeSet>(ChangeSet{{"/b/k", "new"}});
  for (const char* trial : {"", "trials { rollout: 4 }", "trials { rollout: 5 }"}) {
    const v1::CheckInResponse response = CheckIn(fmt::format("id: 1 prefix: '/' {}", trial));
    ASSERT_EQ(response.offers_size(), 1);
    EXPECT_EQ(response.offers(0).rollout(), 4) << trial;
  }
}

TEST_F(RolloutCheckIns, AStaleMemberRenewsNoTrial) {
  call_.age = absl::Seconds(10);
  EXPECT_EQ(CheckIn("id: 1 prefix: '/a/'").valid_ms(), 50'000);
  for (const auto age : {std::optional(absl::Seconds(11)), std::optional<absl::Duration>()}) {
    call_.age = age;
    const v1::CheckInResponse response = CheckIn("id: 1 prefix: '/a/'");
    EXPECT_EQ(response.valid_ms(), 0);
    EXPECT_EQ(response.offers_size(), 0);
  }
}

TEST_F(RolloutCheckIns, ARolloutFromABackupIsOfferedToNobody) {
  call_.incarnation = 8;
  EXPECT_EQ(CheckIn("id: 1 prefix: '/a/'").offers_size(), 0);
}

TEST_F(RolloutCheckIns, AClientThatMayNotReadIsIgnoredAndGetsTheReason) {
  call_.may_read = [](std::string_view) { return absl::PermissionDeniedError("denied"); };
  const v1::CheckInResponse response =
      CheckIn("id: 1 prefix: '/a/' trials { rollout: 5 state: REJECTED }");
  EXPECT_THAT(response.ignored(0).why(), ::testing::HasSubstr("only a client that may read /a/"));
  EXPECT_EQ(response.offers_size(), 0);
  EXPECT_EQ(Census().mirrors_size(), 0);
}

TEST_F(RolloutCheckIns, AMirrorThatWasNotChosenCannotFailATrial) {
  CheckIn("id: 2 prefix: '/a/' trials { rollout: 5 state: REJECTED }");
  EXPECT_EQ(Census().mirrors(0).state(), v1::Census::Mirror::UNABLE);
}

TEST_F(RolloutCheckIns, AFailureOutlastsACheckInThatWasDelayed) {
  CheckIn("id: 1 prefix: '/a/' trials { rollout: 5 state: BAD why: 'a\\033[2Jb' }");
  CheckIn("id: 1 prefix: '/a/' trials { rollout: 5 state: SERVING }");
  EXPECT_EQ(Census().mirrors(0).state(), v1::Census::Mirror::BAD);
  EXPECT_EQ(Census().mirrors(0).why().find('\033'), std::string::npos);
}

TEST_F(RolloutCheckIns, TooManyCredentialPrefixesProtectTheWholeStagedPrefix) {
  staged_.current->set_prefix("/a/");
  ChangeSet changes;
  for (size_t i = 0; i < 2 * kCredentialPrefixesMax; ++i) changes[fmt::format("/a/{}/k", i)] = "v";
  staged_.changes = std::make_shared<ChangeSet>(changes);
  for (size_t i = 0; i < changes.size(); ++i)
    CheckIn(fmt::format("id: {0} prefix: '/a/{0}/' holds_revocations: true", i));
  const CredentialPrefixes credentials = CredentialPrefixesIn({{1, Census()}});
  EXPECT_EQ(credentials.size(), kCredentialPrefixesMax + 1);
  for (const auto& [key, value] : changes) ASSERT_TRUE(IsCredentialKey(credentials, key)) << key;
}

TEST_F(RolloutCheckIns, AFullTableFitsOneMessageAndStillAdmitsChosenMirrors) {
  v1::CheckInRequest request;
  request.set_name(std::string(1000, 'n'));
  for (int i = 0; i < CheckIns::kMirrorsPerRequestMax; ++i) {
    request.add_mirrors()->set_unable(std::string(1000, 'u'));
  }
  for (uint64_t id = 2; id < CheckIns::kMirrorsDefault + 2000;) {
    for (v1::MirrorCheckIn& mirror : *request.mutable_mirrors()) mirror.set_id(id++);
    v1::CheckInResponse response;
    ASSERT_TRUE(table_.HandleCheckIn(state_, request, call_, &response).ok());
  }
  CheckIn("id: 1 prefix: '/a/'");
  EXPECT_EQ(Census().mirrors_size(), CheckIns::kMirrorsDefault + 1);
  EXPECT_TRUE(table_.HasOverflowed());
  v1::Census::Mirror full;
  for (const auto set : {&v1::Census::Mirror::set_kind, &v1::Census::Mirror::set_client,
                         &v1::Census::Mirror::set_connection, &v1::Census::Mirror::set_machine,
                         &v1::Census::Mirror::set_cache, &v1::Census::Mirror::set_up_ms,
                         &v1::Census::Mirror::set_served_ms, &v1::Census::Mirror::set_used_ms}) {
    (full.*set)(UINT32_MAX);
  }
  const size_t bytes_per_mirror =
      Census().ByteSizeLong() / CheckIns::kMirrorsDefault + full.ByteSizeLong();
  EXPECT_LT(bytes_per_mirror * CheckIns::kMirrorsMax, ReplyBytesMaxOf(kCensusPath));

  request.add_mirrors();
  v1::CheckInResponse response;
  EXPECT_TRUE(absl::IsInvalidArgument(table_.HandleCheckIn(state_, request, call_, &response)));
  table_.SyncWithState(StagingState(), call_.now);
  EXPECT_EQ(Census().mirrors_size(), 0);
}

}  // namespace
}  // namespace holdfast::server::testing
