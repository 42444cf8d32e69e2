// Tests mirrors to which the store denies access, over hours of virtual time.
#include <fstream>
#include <map>
#include <string>

#include "client/mirror/cache_listing.h"
#include "tests/client/mirror_set_fixture.h"

namespace holdfast::test {
namespace {

using LoadEnd = internal::UplinkSink::LoadEnd;

LoadEnd Denial(std::optional<absl::Duration> age = absl::Milliseconds(100)) {
  return {.status = absl::PermissionDeniedError("etcdserver: permission denied"), .age = age};
}
LoadEnd UnreachableLoadEnd() { return {absl::UnavailableError("refused")}; }
LoadEnd StalePermissionsLoadEnd() { return {absl::UnavailableError("holdfast: RIGHTS_TOO_OLD")}; }
Policy Forgetful() { return Policy::FailStatic().ForgetWhenDenied(absl::Hours(1)); }

class MirrorDeniedTest : public MirrorSetTest {
 protected:
  // Opens the mirrors and lets them run normally. Then all members deny access to "/a/".
  void OpenAndRevoke(std::vector<PrefixOptions> prefixes) {
    Serve();
    uplinks_->on_load = [this, serve = uplinks_->on_load](Line& to, const Line::Load& load) {
      const auto response = responses_.find(to.endpoint);
      if (response == responses_.end() || load.request.prefix() != "/a/") return serve(to, load);
      to.answered = response->second.status != UnreachableLoadEnd().status;
      to.sink.lock()->OnLoadEnd(to.number, load.feed, response->second);
    };
    Open(std::move(prefixes));
    AdvanceMinutes(2);
    SetAllResponses(Denial());
    WatchResponse cancel;
    cancel.set_watch_id(1);
    cancel.set_canceled(true);
    cancel.set_cancel_reason(
        "rpc error: code = PermissionDenied desc = etcdserver: permission denied");
    set_->OnWatch(line().number, cancel);
  }
  void SetAllResponses(const LoadEnd& end) {
    responses_ = {{"member0", end}, {"member1", end}, {"member2", end}};
  }
  void AdvanceMinutes(int minutes) { scheduler_->Advance(absl::Minutes(minutes)); }

  // How each member ends a load of "/a/". A member without an entry serves the prefix.
  std::map<std::string, LoadEnd> responses_;
};

TEST_F(MirrorDeniedTest, AMirrorKeepsItsDataReportsTheDenialAndRecovers) {
  OpenAndRevoke({{"/a/"}});
  AdvanceMinutes(180);
  EXPECT_EQ(Value("/a/k"), "v");
  EXPECT_EQ(mirror().link(), Link::kStale);
  EXPECT_TRUE(absl::IsPermissionDenied(mirror().status().denied));
  EXPECT_GE(mirror().fresh().MaxAge(), absl::Hours(3));
  EXPECT_NE(set_->Metrics().find("mirror_denied{prefix=\"/a/\"} 1"), std::string::npos);
  EXPECT_LT(connects(), 180u * 6);
  responses_.erase("member1");
  AdvanceMinutes(2);
  EXPECT_EQ(mirror().link(), Link::kLive);
  EXPECT_TRUE(mirror().status().denied.ok());
}

TEST_F(MirrorDeniedTest, TheOtherPrefixesNoticeNothing) {
  OpenAndRevoke({{"/a/"}, {"/b/"}});
  AdvanceMinutes(10);
  EXPECT_EQ(mirror("/b/").link(), Link::kLive);
  EXPECT_LT(line().loads.size(), 10u * 20);
  SetAllResponses(StalePermissionsLoadEnd());
  AdvanceMinutes(1);
  responses_.clear();
  AdvanceMinutes(1);
  EXPECT_EQ(mirror().link(), Link::kLive);
  EXPECT_EQ(connects(), 1u);
}

TEST_F(MirrorDeniedTest, ItForgetsInMemoryAndOnDiskExceptForOverrides) {
  EnableDiskCache();
  Serve();
  Open({{"/a/", Policy::FailStatic().Probation(absl::ZeroDuration())}, {"/b/"}});
  AdvanceMinutes(2);  // A cache file that has passed its probation has a different name.
  Close();
  std::ofstream(internal::OverridePath(dir_, "/a/")) << R"({"put": {"/a/his": "x"}})";
  with_defaults_ = false;
  OpenAndRevoke({{"/a/", Forgetful()}, {"/b/"}});
  size_t records = 0;
  mirror().OnChange(
      [&](const MirrorSnapshot&, const MirrorSnapshot& after) { records = after.size(); });
  AdvanceMinutes(59);
  EXPECT_EQ(Value("/a/k"), "v");
  AdvanceMinutes(5);
  EXPECT_TRUE(absl::IsDataLoss(mirror().Get("/a/k").status()));
  EXPECT_EQ(Value("/a/his"), "x");
  EXPECT_EQ(records, 1u);
  EXPECT_NE(mirror().Dump().find(", 0 of them for old versions"), std::string::npos)
      << mirror().Dump();
  AdvanceMinutes(30);
  EXPECT_EQ(mirror("/b/").link(), Link::kLive);
  EXPECT_LT(connects(), 12u);
  Close();
  const auto left =
      internal::ListGenerations(dir_, internal::Surroundings::OfThisMachine()).value();
  ASSERT_FALSE(left.empty());
  for (const auto& cache_file : left) EXPECT_EQ(cache_file.prefix, "/b/");
}

TEST_F(MirrorDeniedTest, AnUnreachableMemberIsIgnoredAndForgottenDataReturns) {
  EnableDiskCache();
  OpenAndRevoke({{"/a/", Forgetful()}});
  responses_["member2"] = UnreachableLoadEnd();
  AdvanceMinutes(65);
  EXPECT_TRUE(mirror().status().forgotten);
  EXPECT_EQ(Value("/a/k"), "none");
  responses_.clear();
  AdvanceMinutes(1);
  EXPECT_FALSE(mirror().status().forgotten);
  Close();
  RefuseAll();
  Open({{"/a/"}});
  EXPECT_EQ(Value("/a/k"), "v");
}

TEST_F(MirrorDeniedTest, OneMemberWithoutFreshPermissionsPreventsForgetting) {
  OpenAndRevoke({{"/a/", Forgetful()}});
  LoadEnd fenced = StalePermissionsLoadEnd();
  fenced.status = absl::DataLossError("etcdserver: corrupt cluster");
  for (const LoadEnd& response :
       {Denial(absl::Seconds(4)), Denial(std::nullopt), StalePermissionsLoadEnd(), fenced}) {
    responses_["member2"] = response;
    AdvanceMinutes(70);
    EXPECT_EQ(Value("/a/k"), "v");
  }
}

TEST_F(MirrorDeniedTest, AnOutageOrOneGrantRestartsTheTimer) {
  OpenAndRevoke({{"/a/", Forgetful()}});
  AdvanceMinutes(50);
  SetAllResponses(UnreachableLoadEnd());
  AdvanceMinutes(70);
  SetAllResponses(Denial());
  AdvanceMinutes(50);
  EXPECT_EQ(Value("/a/k"), "v");
  responses_.erase("member0");
  AdvanceMinutes(3);
  SetAllResponses(Denial());
  FailWatch(line(), UnreachableLoadEnd().status);
  AdvanceMinutes(50);
  EXPECT_EQ(Value("/a/k"), "v");
}

}  // namespace
}  // namespace holdfast::test
