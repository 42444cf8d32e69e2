// Who a member without data turns out to be: decisions on what the others say, and the asking.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "absl/synchronization/mutex.h"
#include "base/strings.h"
#include "server/apply/cluster_version.h"
#include "server/config/flags.h"
#include "server/start/founding.h"
#include "server/start/join.h"
#include "server/start/repair.h"
#include "storage/damage.h"
#include "tests/scratch_dir.h"
#include "tests/server/peers/test_port.h"

namespace holdfast::server {
namespace {

using ::testing::AllOf;
using ::testing::HasSubstr;

constexpr NodeId kA(0xa), kB(0xb), kC(0xc), kNew(0xd);

// a, b and c vote; d was added.
ClusterView View() {
  ClusterView view;
  view.cluster_id = 0xc1;
  view.teller = kA;
  view.linearizable = true;
  view.membership.voters = {kA, kB, kC};
  view.membership.learners = {kNew};
  view.membership.promotions = {{kNew, NodeId(0)}};
  view.membership.peer_urls = {{kA, {"http://127.0.0.1:1"}},
                               {kB, {"http://127.0.0.1:2"}},
                               {kC, {"http://127.0.0.1:3"}},
                               {kNew, {"http://127.0.0.1:4"}}};
  for (const NodeId id : {kA, kB, kC}) view.published[id] = {.name = "x", .client_urls = {}};
  return view;
}

Config ConfigOf(const std::string& name, const std::string& cluster,
                const std::string& state = "existing") {
  absl::StatusOr<CommandLine> line = ParseCommandLine(
      {"--name=" + name, "--initial-cluster=" + cluster, "--initial-cluster-state=" + state,
       "--listen-peer-urls=http://127.0.0.1:9999"},
      {});
  EXPECT_TRUE(line.ok()) << line.status();
  return line->config;
}

constexpr char kThree[] = "a=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.1:3";
const std::string kFour = std::string(kThree) + ",d=http://127.0.0.1:4";

std::string TextOf(const absl::Status& status) { return std::string(base::Message(status)); }

TEST(Join, TheLearnerAtOurUrlsIsUs) {
  const auto identity = IdentityIn(View(), ConfigOf("d", kFour));
  ASSERT_TRUE(identity.ok()) << identity.status();
  EXPECT_EQ(identity->self, kNew);
  EXPECT_EQ(identity->cluster_id, 0xc1u);
  EXPECT_EQ(identity->bootstrap, View().membership);
}

TEST(Join, WhomNobodyAddedIsToldHow) {
  const auto identity =
      IdentityIn(View(), ConfigOf("e", std::string(kThree) + ",e=http://127.0.0.1:5"));
  EXPECT_EQ(identity.status().code(), absl::StatusCode::kNotFound);
  EXPECT_THAT(TextOf(identity.status()),
              HasSubstr("`holdfastctl member add e --peer-urls=http://127.0.0.1:5`"));
}

TEST(Join, AMemberThatHasRunMustNotComeBackWithoutItsData) {
  const auto voter = IdentityIn(View(), ConfigOf("c", kFour));
  EXPECT_EQ(voter.status().code(), absl::StatusCode::kFailedPrecondition);
  EXPECT_THAT(TextOf(voter.status()),
              AllOf(HasSubstr("has started before"), testing::Not(HasSubstr("member replace"))));

  ClusterView view = View();
  view.published[kNew] = {.name = "d", .client_urls = {}};
  EXPECT_THAT(TextOf(IdentityIn(view, ConfigOf("d", kFour)).status()),
              HasSubstr("has started before"));

  // It got its vote, and lost its disk, before it had said anything.
  view = View();
  view.published.erase(kC);
  const absl::Status unpublished = IdentityIn(view, ConfigOf("c", kFour)).status();
  EXPECT_THAT(TextOf(unpublished), HasSubstr("is already a voter"));
  EXPECT_TRUE(storage::DamageOf(unpublished).has_value());
}

TEST(Join, AReplacementAtTheSameUrlIsPreferredToWhomItReplaces) {
  ClusterView view = View();
  view.membership.peer_urls[kNew] = view.membership.peer_urls[kC];
  view.membership.promotions[kNew] = kC;
  const auto identity = IdentityIn(view, ConfigOf("c", kThree));
  ASSERT_TRUE(identity.ok()) << identity.status();
  EXPECT_EQ(identity->self, kNew);
}

TEST(Join, AReplacementAtAnotherUrlNeedNotNameTheOldOne) {
  ClusterView view = View();
  view.membership.promotions[kNew] = kC;
  const auto identity = IdentityIn(
      view, ConfigOf("c", "a=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.1:4"));
  ASSERT_TRUE(identity.ok()) << identity.status();
  EXPECT_EQ(identity->self, kNew);
}

TEST(Join, InitialClusterMustNameTheMembersThereAre) {
  EXPECT_THAT(TextOf(IdentityIn(View(), ConfigOf("d",
                                                 "a=http://127.0.0.1:1,b=http://127.0.0.1:2,"
                                                 "d=http://127.0.0.1:4"))
                         .status()),
              AllOf(HasSubstr("does not name the member c at http://127.0.0.1:3"),
                    HasSubstr("member count is unequal")));
  EXPECT_THAT(TextOf(IdentityIn(View(), ConfigOf("d", kFour + ",e=http://127.0.0.1:5")).status()),
              HasSubstr("lists 'e' at http://127.0.0.1:5, where the cluster has no member"));
}

TEST(Founding, AMemberThatHasRunIsRefused) {
  const Config config = ConfigOf("c", kThree, "new");
  const Identity identity = *IdentityOf(config);
  ClusterView view = View();
  view.cluster_id = identity.cluster_id;
  EXPECT_THAT(TextOf(CheckNeverStartedIn(view, config, identity)),
              HasSubstr("the member c, which replaced"));
  view.published.clear();
  EXPECT_TRUE(storage::DamageOf(CheckNeverStartedIn(view, config, identity)).has_value());
  view.membership.voters = {kA, kB};
  view.membership.learners = {kC, kNew};
  EXPECT_TRUE(CheckNeverStartedIn(view, config, identity).ok());
  view.published[identity.self] = {.name = "c", .client_urls = {}};
  EXPECT_THAT(
      TextOf(CheckNeverStartedIn(view, config, identity)),
      AllOf(HasSubstr("has already been bootstrapped"), testing::Not(HasSubstr("member replace"))));
  view.published.clear();
  view.membership.removed = {identity.self};
  EXPECT_THAT(TextOf(CheckNeverStartedIn(view, config, identity)),
              AllOf(HasSubstr("was removed from cluster"), HasSubstr("member add c")));
  view.cluster_id = 1;
  EXPECT_THAT(TextOf(CheckNeverStartedIn(view, config, identity)),
              AllOf(HasSubstr("is already running in cluster 1"), HasSubstr("state=existing")));
}

// What a and b tell c about a cluster that has had no leader.
std::vector<UrlAnswer> AnswersWithoutData(const Identity& identity) {
  std::vector<UrlAnswer> answers;
  for (const std::string url : {"http://127.0.0.1:1", "http://127.0.0.1:2"}) {
    ClusterView view;
    view.cluster_id = identity.cluster_id;
    view.teller = MemberId({url}, "etcd-cluster");
    view.membership = identity.bootstrap;
    answers.push_back({url, view});
  }
  return answers;
}

TEST(Founding, NeedsEveryMemberWithoutDataOrAQuorum) {
  const Config config = ConfigOf("c", kThree, "new");
  const Identity identity = *IdentityOf(config);
  std::vector<UrlAnswer> answers = AnswersWithoutData(identity);
  const auto why_it_waits = [&] {
    const absl::Status status = CheckMayFound(answers, config, identity);
    EXPECT_TRUE(status.ok() || absl::IsUnavailable(status)) << status;
    return TextOf(status);
  };
  EXPECT_EQ(why_it_waits(), "");
  answers[1].view->has_store = true;
  EXPECT_THAT(why_it_waits(), HasSubstr("the cluster has data at http://127.0.0.1:2."));
  answers[1].view = answers[0].view;
  EXPECT_THAT(why_it_waits(), HasSubstr("b at http://127.0.0.1:2 (another member responds there)"));
  answers[1].view = absl::UnavailableError("refused");
  EXPECT_THAT(why_it_waits(), HasSubstr("waiting for b at http://127.0.0.1:2 (refused):"));
  answers[0].view->has_store = answers[0].view->linearizable = true;
  EXPECT_EQ(why_it_waits(), "");
}

TEST(Founding, AFirstMemberThatWasAddedAgainJoins) {
  const Config config = ConfigOf("c", kThree, "new");
  Identity identity = *IdentityOf(config);
  std::vector<UrlAnswer> answers = AnswersWithoutData(identity);
  EXPECT_FALSE(WasAddedAgain(answers, config, identity));
  raft::Membership& membership = answers[0].view->membership;
  membership.voters.erase(identity.self);
  membership.learners = {kNew};
  membership.peer_urls[kNew] = {"http://127.0.0.1:3"};
  EXPECT_FALSE(WasAddedAgain(answers, config, identity)) << "the token is another cluster's";
  membership.removed = {identity.self};
  EXPECT_TRUE(WasAddedAgain(answers, config, identity));
  identity.cluster_id = 1;
  EXPECT_FALSE(WasAddedAgain(answers, config, identity)) << "it is about to be restored";
}

// --- the asking ---

// A member that says one thing after another; the last one for ever.
class Teller {
 public:
  // `base` has what the replies say besides their view.
  explicit Teller(raft::v1::MembersReply base = ReplyAt(kNewestClusterVersion))
      : base_(std::move(base)) {}
  static raft::v1::MembersReply ReplyAt(uint32_t level) {
    raft::v1::MembersReply reply;
    reply.set_level(level);
    return reply;
  }
  void Say(std::vector<ClusterView> views) {
    absl::MutexLock lock(&mutex_);
    views_ = std::move(views);
  }
  std::string url() const { return port_.url(); }
  size_t asked() const {
    absl::MutexLock lock(&mutex_);
    return asked_;
  }

 private:
  absl::StatusOr<raft::v1::MembersReply> Next() {
    absl::MutexLock lock(&mutex_);
    const ClusterView& view = views_[std::min(asked_++, views_.size() - 1)];
    if (view.cluster_id == 0) return absl::UnavailableError("starting");
    raft::v1::MembersReply reply = base_;
    reply.set_cluster_id(view.cluster_id);
    reply.set_member_id(view.teller.value);
    reply.set_linearizable(view.linearizable);
    reply.set_membership(view.membership.Encode());
    for (const auto& [id, attributes] : view.published) reply.add_published()->set_id(id.value);
    return reply;
  }

  const raft::v1::MembersReply base_;
  mutable absl::Mutex mutex_;
  std::vector<ClusterView> views_;
  size_t asked_ = 0;
  const TestPort port_{0, {}, [this](Messenger* messenger) {
                         kAskMembers.ServeOnThread(messenger,
                                                   [this](auto&, auto&) { return Next(); });
                       }};
};

constexpr JoinTimes kFast = {
    .ask = absl::Seconds(10), .retry = absl::Milliseconds(1), .give_up = absl::Seconds(30)};

// A cluster of one voter, which `teller` plays, and the learner d.
ClusterView Small(const std::string& teller_url) {
  ClusterView view = View();
  view.membership.voters = {kA};
  view.membership.peer_urls = {{kA, {teller_url}}, {kNew, {"http://127.0.0.1:4"}}};
  view.published = {{kA, {}}};
  return view;
}

Config ConfigOfD(const Teller& teller) {
  return ConfigOf("d", "a=" + teller.url() + ",d=http://127.0.0.1:4");
}

TEST(Join, AsksUntilAMemberKnows) {
  Teller teller;
  const ClusterView right = Small(teller.url());
  ClusterView old = right;  // of a member that lags behind and does not know d yet
  old.linearizable = false;
  old.membership.learners.clear();
  old.membership.promotions.clear();
  old.membership.peer_urls.erase(kNew);
  teller.Say({ClusterView(), old, right});
  const auto identity = Join(TestPort().messenger(), ConfigOfD(teller), kFast);
  ASSERT_TRUE(identity.ok()) << identity.status();
  EXPECT_EQ(identity->self, kNew);
  EXPECT_EQ(teller.asked(), 3u);
}

TEST(Join, ACertainNoIsFinal) {
  Teller teller;
  ClusterView view = Small(teller.url());
  view.membership.learners.clear();
  view.membership.peer_urls.erase(kNew);
  teller.Say({view});
  const auto identity = Join(TestPort().messenger(), ConfigOfD(teller), kFast);
  EXPECT_EQ(identity.status().code(), absl::StatusCode::kFailedPrecondition);
  EXPECT_THAT(TextOf(identity.status()), HasSubstr("holdfastctl member add d"));
  EXPECT_EQ(teller.asked(), 1u);
}

absl::StatusOr<Identity> JoinThrough(const raft::v1::MembersReply& base) {
  Teller teller(base);
  teller.Say({Small(teller.url())});
  return Join(TestPort().messenger(), ConfigOfD(teller), kFast);
}

TEST(Join, AClusterOfAnUnsupportedReleaseIsRefusedWithAdvice) {
  EXPECT_THAT(TextOf(JoinThrough(Teller::ReplyAt(kOldestPeerVersion - 1)).status()),
              AllOf(HasSubstr("member a runs a release before 1.0.0"), HasSubstr(kOldPeerAdvice)));
}

TEST(Join, AMemberThatKeepsItsStoreFormatIsAcceptedDespiteItsLevel) {
  raft::v1::MembersReply reply = Teller::ReplyAt(3);
  reply.set_keeps_format(true);
  EXPECT_EQ(JoinThrough(reply).status(), absl::OkStatus());
}

// Auth G4.
TEST(Join, TheCommitIndexIsKeptOnlyIfTheClusterMayHaveUsers) {
  raft::v1::MembersReply reply = Teller::ReplyAt(kNewestClusterVersion);
  reply.set_commit(77);
  EXPECT_EQ(JoinThrough(reply).value().joined_at, Index());
  reply.set_data_level(kNewestClusterVersion);
  EXPECT_EQ(JoinThrough(reply).value().joined_at, Index(77));
  reply.set_has_never_had_users(true);
  const Identity without_users = JoinThrough(reply).value();
  EXPECT_EQ(without_users.joined_at, Index());
  EXPECT_EQ(without_users.level, kNewestClusterVersion);
}

TEST(UnsupportedCluster, RepairsNoMemberAndStillCountsAsRunning) {
  Teller teller(Teller::ReplyAt(kOldestPeerVersion - 1));
  const ClusterView view = Small(teller.url());
  teller.Say({view});
  const ScratchDir dir;
  Config config = ConfigOfD(teller);
  config.data_dir = dir / "";
  const Identity self = {.cluster_id = view.cluster_id, .self = kNew, .bootstrap = view.membership};
  const TestPort own;
  EXPECT_THAT(TextOf(RepairMember(own.messenger(), config, self, std::nullopt)),
              HasSubstr(kOldPeerAdvice));
  EXPECT_THAT(TextOf(CheckNobodyResponds(own.messenger(), {teller.url()}, {view.cluster_id},
                                         [](const ClusterView&) { return true; })),
              HasSubstr("member a responds"));
}

TEST(Join, WithoutAnAnswerItSaysWhomItAsked) {
  JoinTimes times = kFast;
  times.give_up = absl::Milliseconds(50);
  const auto identity = Join(TestPort().messenger(),
                             ConfigOf("d", "a=http://127.0.0.1:1,d=http://127.0.0.1:4"), times);
  EXPECT_THAT(TextOf(identity.status()),
              AllOf(HasSubstr("tried http://127.0.0.1:1 ("), HasSubstr("gave up after")));
}

TEST(Join, AloneThereIsNobodyToAsk) {
  EXPECT_THAT(
      TextOf(Join(TestPort().messenger(), ConfigOf("d", "d=http://127.0.0.1:4"), kFast).status()),
      HasSubstr("names no other member"));
}

TEST(Founding, OnePeerThatKnowsUsIsEnough) {
  Teller teller;
  const Config config =
      ConfigOf("c", "a=http://127.0.0.1:1,b=" + teller.url() + ",c=http://127.0.0.1:3", "new");
  const Identity identity = *IdentityOf(config);
  ClusterView view = View();
  view.cluster_id = identity.cluster_id;
  view.linearizable = false;  // old news is news enough
  view.published[identity.self] = {.name = "c", .client_urls = {}};
  teller.Say({view});
  const auto answers = AskOthers(TestPort().messenger(), config, identity.self, kFast);
  EXPECT_THAT(TextOf(CheckMayFound(answers, config, identity)),
              HasSubstr("has already been bootstrapped"));
}

}  // namespace
}  // namespace holdfast::server
