// Tests mirrors to which the store denies access, over hours of virtual time.
#include <fstream>
#include <map>
#include <string>

#include "tests/client/mirror_set_fixture.h"

namespace holdfast::test {
namespace {

using LoadEnd = internal::UplinkSink::LoadEnd;

LoadEnd Denial(std::optional<absl::Duration> age = absl::Milliseconds(100)) {
  return {.status = absl::PermissionDeniedError("etcdserver: permission denied"), .age = age};
}
LoadEnd Away() { return {absl::UnavailableError("refused")}; }
LoadEnd OldRights() { return {absl::UnavailableError("holdfast: RIGHTS_TOO_OLD")}; }
Policy Forgetful() { return Policy::FailStatic().ForgetWhenDenied(absl::Hours(1)); }

class MirrorDeniedTest : public MirrorSetTest {
 protected:
  // Opens the mirrors and lets them run normally. Then all members deny access to "/a/".
  void OpenAndRevoke(std::vector<PrefixOptions> prefixes) {
    Serve();
    uplinks_->on_load = [this, serve = uplinks_->on_load](Line& to, const Line::Load& load) {
      const auto said = says_.find(to.endpoint);
      if (said == says_.end() || load.request.prefix() != "/a/") return serve(to, load);
      to.answered = said->second.status != Away().status;
      to.sink.lock()->OnLoadEnd(to.number, load.feed, said->second);
    };
    Open(std::move(prefixes));
    Pass(2);
    AllSay(Denial());
    WatchResponse cancel;
    cancel.set_watch_id(1);
    cancel.set_canceled(true);
    cancel.set_cancel_reason(
        "rpc error: code = PermissionDenied desc = etcdserver: permission denied");
    set_->OnWatch(line().number, cancel);
  }
  void AllSay(const LoadEnd& end) {
    says_ = {{"member0", end}, {"member1", end}, {"member2", end}};
  }
  void Pass(int minutes) { scheduler_->Advance(absl::Minutes(minutes)); }

  // How each member ends a load of "/a/". A member without an entry serves the prefix.
  std::map<std::string, LoadEnd> says_;
};

TEST_F(MirrorDeniedTest, ItKeepsWhatItHasSaysWhyAndComesBack) {
  OpenAndRevoke({{"/a/"}});
  Pass(180);
  EXPECT_EQ(Value("/a/k"), "v");
  EXPECT_EQ(mirror().link(), Link::kStale);
  EXPECT_TRUE(absl::IsPermissionDenied(mirror().status().denied));
  EXPECT_GE(mirror().fresh().MaxAge(), absl::Hours(3));
  EXPECT_NE(set_->Metrics().find("mirror_denied{prefix=\"/a/\"} 1"), std::string::npos);
  EXPECT_LT(connects(), 180u * 6);
  says_.erase("member1");
  Pass(2);
  EXPECT_EQ(mirror().link(), Link::kLive);
  EXPECT_TRUE(mirror().status().denied.ok());
}

TEST_F(MirrorDeniedTest, TheOtherPrefixesNoticeNothing) {
  OpenAndRevoke({{"/a/"}, {"/b/"}});
  Pass(10);
  EXPECT_EQ(mirror("/b/").link(), Link::kLive);
  EXPECT_LT(line().loads.size(), 10u * 20);
  AllSay(OldRights());
  Pass(1);
  says_.clear();
  Pass(1);
  EXPECT_EQ(mirror().link(), Link::kLive);
  EXPECT_EQ(connects(), 1u);
}

TEST_F(MirrorDeniedTest, ItForgetsInMemoryAndOnDiskButForTheOperatorsValues) {
  KeepOnDisk();
  Serve();
  Open({{"/a/", Policy::FailStatic().Probation(absl::ZeroDuration())}, {"/b/"}});
  Pass(2);  // A cache file that has passed its probation has a different name.
  Close();
  std::ofstream(internal::OverridePath(dir_, "/a/")) << R"({"put": {"/a/his": "x"}})";
  with_defaults_ = false;
  OpenAndRevoke({{"/a/", Forgetful()}, {"/b/"}});
  size_t records = 0;
  mirror().OnChange(
      [&](const MirrorSnapshot&, const MirrorSnapshot& after) { records = after.size(); });
  Pass(59);
  EXPECT_EQ(Value("/a/k"), "v");
  Pass(5);
  EXPECT_TRUE(absl::IsDataLoss(mirror().Get("/a/k").status()));
  EXPECT_EQ(Value("/a/his"), "x");
  EXPECT_EQ(records, 1u);
  EXPECT_NE(mirror().Dump().find(", 0 of them for old versions"), std::string::npos)
      << mirror().Dump();
  Pass(30);
  EXPECT_EQ(mirror("/b/").link(), Link::kLive);
  EXPECT_LT(connects(), 12u);
  Close();
  const auto left =
      internal::ListGenerations(dir_, internal::Surroundings::OfThisMachine()).value();
  ASSERT_FALSE(left.empty());
  for (const auto& generation : left) EXPECT_EQ(generation.prefix, "/b/");
}

TEST_F(MirrorDeniedTest, AMemberThatIsAwayHasNoSayAndWhatWasForgottenComesBack) {
  KeepOnDisk();
  OpenAndRevoke({{"/a/", Forgetful()}});
  says_["member2"] = Away();
  Pass(65);
  EXPECT_TRUE(mirror().status().forgotten);
  EXPECT_EQ(Value("/a/k"), "none");
  says_.clear();
  Pass(1);
  EXPECT_FALSE(mirror().status().forgotten);
  Close();
  RefuseAll();
  Open({{"/a/"}});
  EXPECT_EQ(Value("/a/k"), "v");
}

TEST_F(MirrorDeniedTest, OneMemberWithoutFreshRightsKeepsTheCopy) {
  OpenAndRevoke({{"/a/", Forgetful()}});
  LoadEnd fenced = OldRights();
  fenced.status = absl::DataLossError("etcdserver: corrupt cluster");
  for (const LoadEnd& said :
       {Denial(absl::Seconds(4)), Denial(std::nullopt), OldRights(), fenced}) {
    says_["member2"] = said;
    Pass(70);
    EXPECT_EQ(Value("/a/k"), "v");
  }
}

TEST_F(MirrorDeniedTest, AnOutageOrOneYesBeginsTheTimeAnew) {
  OpenAndRevoke({{"/a/", Forgetful()}});
  Pass(50);
  AllSay(Away());
  Pass(70);
  AllSay(Denial());
  Pass(50);
  EXPECT_EQ(Value("/a/k"), "v");
  says_.erase("member0");
  Pass(3);
  AllSay(Denial());
  Fail(line(), Away().status);
  Pass(50);
  EXPECT_EQ(Value("/a/k"), "v");
}

}  // namespace
}  // namespace holdfast::test
