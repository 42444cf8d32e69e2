// Tests what a mirror serves at its start, and after the changes of an absence (G17).
#include <gmock/gmock.h>

#include "protocol/store_family.h"
#include "tests/client/start_fixture.h"

namespace holdfast::test {
namespace {

class MirrorStartTest : public StartTest {
 protected:
  // Delivers revisions together, as a watch does after an absence.
  void Replay(const std::vector<Records>& revisions) {
    for (const Records& changes : revisions) Send(changes);
    scheduler_->Advance(kApprovalPollTime);
  }

  static std::vector<Records> OneAtATime(const Records& changes) {
    std::vector<Records> revisions;
    for (const auto& change : changes) revisions.push_back({change});
    return revisions;
  }
};

TEST_F(MirrorStartTest, AProcessWithoutALifetimeReadsAndCachesTheClustersData) {
  for (const Policy& policy :
       {Policy::Latest(), Policy::FailStatic(), Policy::FailClosedAfter(absl::Hours(1))}) {
    Start(policy);
    ChangeWhileAway({{"/a/k", std::to_string(revision_)}});
    Start(policy);
    EXPECT_TRUE(mirror().WaitStarted({}));
    EXPECT_TRUE(ServesNewest());
    const auto serve = std::exchange(uplinks_->on_load, nullptr);
    Start(policy);
    EXPECT_FALSE(mirror().WaitStarted({})) << "the cluster is silent";
    EXPECT_TRUE(ServesNewest());
    uplinks_->on_load = serve;
  }
}

TEST_F(MirrorStartTest, TheStartEndsOnceEveryEndpointHasRefused) {
  Start();
  RefuseAll();
  Start();
  scheduler_->Advance(absl::Milliseconds(100));
  EXPECT_TRUE(mirror().WaitStarted({}));
}

TEST_F(MirrorStartTest, TheStartEndsWhenEventsHaveCaughtUpBetweenTwoProbes) {
  Start();
  const uint64_t newest = revision_ + 1;
  uplinks_->on_request = [&](Line& to, const WatchRequest& request) {
    if (request.has_holdfast_mark()) return RespondToProbe(to, request);
    WatchResponse created;
    created.set_watch_id(1);
    created.set_created(true);
    created.mutable_header()->set_revision(static_cast<int64_t>(newest));
    to.sink.lock()->OnWatch(to.number, created);
  };
  Start();
  scheduler_->Advance(absl::Milliseconds(10));
  ASSERT_FALSE(mirror().WaitStarted({})) << "the member is still reading its history";
  SendEvent(line(), 1, "/a/k", "2", newest);
  scheduler_->Advance(absl::Milliseconds(20));
  EXPECT_TRUE(mirror().WaitStarted({}));
}

TEST_F(MirrorStartTest, AParserFallsBackOnTheCacheAtEveryStart) {
  Start();
  ChangeWhileAway({{"/a/k", "typo"}, {"/a/other", "2"}});
  for (int start = 0; start < 5; ++start) {
    Start();
    EXPECT_EQ(OpenLive("/a/k"), "1");
    EXPECT_EQ(Value("/a/other"), "1");
    EXPECT_THAT(RejectionReason(), testing::HasSubstr("not a number"));
    scheduler_->Advance(absl::Seconds(40));
    EXPECT_GE(mirror().fresh().MaxAge(), absl::Seconds(40) * (start + 1));
  }
  Commit({{"/a/k", "3"}});
  EXPECT_TRUE(ServesNewest());
}

TEST_F(MirrorStartTest, AParserFindsItsValueAfterAnotherProcessHasCachedAMistake) {
  Start();
  ChangeWhileAway({{"/a/k", "typo"}});
  Start();
  Start();
  scheduler_->Advance(absl::Seconds(30));
  EXPECT_EQ(OpenLive("/a/k"), "1");
  Commit({{"/a/k", "2"}});
  EXPECT_TRUE(ServesNewest());
}

TEST_F(MirrorStartTest, ANewKeyOpensBeforeAndAfterAnInvalidOne) {
  Start();
  ChangeWhileAway({{"/a/k", "typo"}, {"/a/new", "7"}});
  Start();
  EXPECT_EQ(OpenLive("/a/new"), "7");
  EXPECT_EQ(OpenLive("/a/k"), "1");
  Start();
  EXPECT_EQ(OpenLive("/a/k"), "1");
  EXPECT_EQ(OpenLive("/a/new"), "7");
}

TEST_F(MirrorStartTest, AFailOpenServiceStartsWithItsDefaultsAfterAnOldMistake) {
  const Policy policy = Policy::FailOpenAfter(absl::Minutes(1), {{.key = "/a/k", .value = "9"}});
  Start(policy);
  ChangeWhileAway({{"/a/k", "typo"}});
  scheduler_->Advance(absl::Minutes(2));
  Start(policy);
  EXPECT_NE(OpenLive("/a/k"), "error");
  EXPECT_EQ(Value("/a/k"), "9");
  Commit({{"/a/k", "3"}});
  EXPECT_TRUE(ServesNewest());
}

TEST_F(MirrorStartTest, AFailOpenLiveValueBeginsWithItsDefaultIfTheCacheHasTheMistake) {
  store_["/a/k"] = "typo";
  const Policy policy = Policy::FailOpenAfter(absl::Minutes(1), {{.key = "/a/k", .value = "9"}});
  Start(policy);
  Start(policy);
  EXPECT_EQ(OpenLive("/a/k"), "9");
  Commit({{"/a/k", "3"}});
  EXPECT_TRUE(ServesNewest());
}

TEST_F(MirrorStartTest, TheStartGoesOnToTheNextMemberIfOneIsCutOff) {
  Start();
  uplinks_->on_request = [this](Line& to, const WatchRequest& request) {
    age_ = absl::Seconds(to.endpoint == "member0" ? 30 : 0);
    if (request.has_holdfast_mark()) RespondToProbe(to, request);
  };
  Start(Policy::Latest().ClusterWait(absl::Hours(1)));
  EXPECT_EQ(line().endpoint, "member1");
  EXPECT_TRUE(mirror().fresh().Within(absl::Seconds(1)));
}

TEST_F(MirrorStartTest, TheStartGoesOnToTheNextMemberHoweverSlowTheCutOffOneWas) {
  Start();
  Close();
  // The start is driven from here, as an agent's is, so that time can pass in it.
  std::optional<WatchRequest> probe;
  uplinks_->on_request = [&](Line& to, const WatchRequest& request) {
    age_ = absl::ZeroDuration();
    if (!request.has_holdfast_mark()) return;
    to.endpoint == "member0" ? void(probe = request) : RespondToProbe(to, request);
  };
  start_empty_ = true;
  Open({{"/a/", Policy::Latest().ClusterWait(absl::Milliseconds(100))}});
  scheduler_->Advance(absl::Milliseconds(500));
  ASSERT_TRUE(probe.has_value());
  age_ = absl::Seconds(30);
  RespondToProbe(line(), *probe);
  scheduler_->Advance(absl::ZeroDuration());
  EXPECT_EQ(line().endpoint, "member1");
}

TEST_F(MirrorStartTest, ACachedMistakeDoesNotOutliveItsCorrection) {
  store_["/a/k"] = "typo";
  Start();
  EXPECT_EQ(OpenLive("/a/k"), "error");
  ChangeWhileAway({{"/a/k", "2"}});
  Start();
  EXPECT_EQ(OpenLive("/a/k"), "2");
}

TEST_F(MirrorStartTest, AGuardDoesNotKeepAServiceFromStarting) {
  Start(Policy::FailStatic());
  ChangeWhileAway({{"/a/new", "1"}, {"/a/large", ValueOfSize(10'000)}});
  Start(Policy::FailStatic());
  EXPECT_EQ(OpenLive("/a/absent"), "error");
  ASSERT_FALSE(ServesNewest());
  EXPECT_EQ(OpenLive("/a/new"), "1");
  EXPECT_TRUE(ServesNewest());
}

TEST_F(MirrorStartTest, AParserDoesNotLiftAGuardThatOnlyTheServiceMayLift) {
  Start(Policy::FailStatic());
  ChangeWhileAway({{"/a/new", "1"}, {"/a/large", ValueOfSize(10'000)}});
  Start(Policy::FailStatic().IgnoreAccept());
  EXPECT_EQ(OpenLive("/a/new"), "error");
  EXPECT_FALSE(ServesNewest());
}

TEST_F(MirrorStartTest, FallingBackUndoesNoRevocation) {
  const Policy closed = Policy::FailClosedAfter(absl::Hours(1));
  Start(closed);
  ChangeWhileAway({{"/a/k", "typo"}, {"/a/other", ""}});
  extra_fields_["/a/k"].set_version(2);
  for (int start = 0; start < 3; ++start) {
    Start(closed);
    EXPECT_EQ(OpenLive("/a/other"), "error");
    EXPECT_EQ(OpenLive("/a/k"), "1");
    EXPECT_EQ(Value("/a/other"), "error");
  }
  RefuseAll();
  Start(closed);
  EXPECT_EQ(Value("/a/other"), "error");
}

TEST_F(MirrorStartTest, TheLogNamesAProblemOnceAMinuteAndSaysWhenItEnds) {
  using testing::HasSubstr;
  Start(Policy::Latest().MaxBytes(1000));
  internal::MirrorLog log;
  const auto logged = [&] { return Logged(log); };
  EXPECT_EQ(logged(), "");
  Commit({{"/a/large", ValueOfSize(2000)}});
  EXPECT_THAT(logged(), HasSubstr("holds revision"));
  EXPECT_EQ(logged(), "");
  Commit({{"/a/large", ""}});
  EXPECT_THAT(logged(), HasSubstr("accepts updates again"));
  Commit({{"/a/large", ValueOfSize(2000)}});
  EXPECT_EQ(logged(), "");
  scheduler_->Advance(internal::MirrorLog::kInterval);
  EXPECT_THAT(logged(), HasSubstr("holds revision"));
  Commit({{"/a/large", ""}});

  const auto serve = std::exchange(uplinks_->on_load, nullptr);
  FailWatch(line(), absl::UnavailableError("gone"));
  scheduler_->Advance(internal::MirrorLog::kInterval);
  EXPECT_THAT(logged(), HasSubstr("is stale"));
  uplinks_->on_load = serve;
  FailWatch(line(), absl::UnavailableError("gone"));
  scheduler_->Advance(internal::MirrorLog::kInterval);
  EXPECT_THAT(logged(), HasSubstr("follows the cluster again"));
}

TEST_F(MirrorStartTest, ARefusedStoreStaysTheCauseWhileOtherEndpointsAreDown) {
  const auto logged = std::make_shared<std::string>();
  log_ = [logged](const internal::MirrorImpl&, std::string_view why) { *logged = why; };
  const auto cause = [&] {
    scheduler_->Advance(absl::Seconds(1));
    return *logged;
  };
  Start();
  Start();  // With a cache, it opens without waiting.
  ASSERT_TRUE(opened_.ok());
  RefuseAll();
  const auto refuse = uplinks_->on_load;
  uplinks_->on_load = [refuse](Line& to, const Line::Load& load) {
    if (to.endpoint != "member1") return refuse(to, load);
    to.answered = true;
    to.sink.lock()->OnLoadEnd(to.number, load.feed, {protocol::OtherStoreError(0, kIncarnation)});
  };
  FailWatch(line(), absl::UnavailableError("gone"));
  for (int i = 0; i < 60; ++i)
    ASSERT_THAT(cause(), testing::StartsWith("member1: holdfast: OTHER_STORE"));
  EXPECT_TRUE(mirror().refuses_store());
  RefuseAll();
  scheduler_->Advance(absl::Minutes(1));
  EXPECT_EQ(cause(), "refused");
  EXPECT_FALSE(mirror().refuses_store());
}

TEST_F(MirrorStartTest, LatestTakesAnyEditButNoEmptyReplacement) {
  Start();
  for (const Records& edit : {Keys(0, 50, ValueOfSize(5000)), Keys(0, 50, ""),
                              Records{{"/a/k", ""}, {"/a/other", ""}}, Keys(0, 2, "v")}) {
    Commit(edit);
    EXPECT_TRUE(ServesNewest());
  }
  ++incarnation_;
  store_.clear();
  Reload();
  EXPECT_EQ(Value("/a/1000"), "v");
}

TEST_F(MirrorStartTest, GuardsPassTheSumOfSmallChanges) {
  Add(Keys(0, 40, ValueOfSize(100)));
  Start(Policy::FailStatic());
  Replay(OneAtATime(Keys(40, 400, ValueOfSize(100))));
  EXPECT_TRUE(ServesNewest()) << RejectionReason();
  Replay(OneAtATime(Keys(0, 300, "")));
  EXPECT_TRUE(ServesNewest()) << RejectionReason();
}

TEST_F(MirrorStartTest, GuardsNameTheOneLargeChangeOfAnAbsence) {
  Add(Keys(0, 40, ValueOfSize(100)));
  Start(Policy::FailStatic());
  std::vector<Records> revisions = OneAtATime(Keys(40, 200, ValueOfSize(100)));
  revisions[99] = Keys(0, 90, "");
  const uint64_t mistake = revision_ + 100;
  Replay(revisions);
  EXPECT_THAT(RejectionReason(), testing::HasSubstr("undo " + std::to_string(mistake) + " /a/`"));
  Commit(Keys(0, 90, ValueOfSize(100)));
  EXPECT_TRUE(ServesNewest()) << RejectionReason();
}

TEST_F(MirrorStartTest, AFullSyncHoldsAMassDeletionHoweverManyRevisionsHavePassed) {
  for (const int writes_elsewhere : {0, 20, 1'000'000}) {
    // A new cache has no earlier hold, and no earlier keys to which the deletion would be a revert.
    EnableDiskCache();
    Add(Keys(0, 100, "v"));
    Start(Policy::FailStatic());
    ChangeWhileAway(Keys(0, 60, ""));
    revision_ += writes_elsewhere;
    Start(Policy::FailStatic());
    Commit({{"/a/k", std::to_string(revision_)}});
    EXPECT_EQ(Value("/a/1000"), "v") << writes_elsewhere;
    EXPECT_THAT(RejectionReason(), testing::HasSubstr("`holdfastctl history /a/`"));
    Accept();
    EXPECT_TRUE(ServesNewestAfterPoll());
  }
}

TEST_F(MirrorStartTest, AFullSyncPassesGradualGrowthWithAFewDeletions) {
  Add(Keys(0, 100, ValueOfSize(100)));
  Start(Policy::FailStatic());
  ChangeWhileAway(Keys(0, 30, ""));
  Add(Keys(100, 400, ValueOfSize(100)));
  revision_ += 300;
  uplinks_->on_load = [this](Line& to, const Line::Load& load) {
    v1::LoadResponse whole;
    whole.mutable_head()->set_kind(v1::LoadHead::SNAPSHOT);
    whole.mutable_head()->set_revision(revision_);
    whole.mutable_head()->set_incarnation(incarnation_);
    whole.mutable_head()->set_cluster_id(7);
    whole.set_last(true);
    for (const auto& [key, value] : store_) {
      mvccpb::KeyValue& record = *whole.add_records();
      record.set_key(key);
      record.set_value(value);
      record.set_version(1);
      record.set_mod_revision(static_cast<int64_t>(revision_) - whole.records_size() % 300);
    }
    to.sink.lock()->OnLoadPart(to.number, load.feed, whole);
    to.sink.lock()->OnLoadEnd(to.number, load.feed, {absl::OkStatus()});
  };
  Start(Policy::FailStatic());
  EXPECT_TRUE(ServesNewest()) << RejectionReason();
}

}  // namespace
}  // namespace holdfast::test
