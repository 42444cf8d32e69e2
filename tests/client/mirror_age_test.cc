// Tests that a mirror reports an age only for a value that is part of the data at the revision to
// which the age applies (Freshness W3, W4 and W6).
#include <gtest/gtest.h>

#include "absl/synchronization/notification.h"
#include "holdfast/live.h"
#include "tests/client/mirror_set_fixture.h"

namespace holdfast::test {
namespace {

class MirrorAgeTest : public MirrorSetTest {
 protected:
  // Opens a live value that keeps the text as it is.
  std::shared_ptr<internal::LiveCore> OpenLive(const std::string& key) {
    absl::StatusOr<std::shared_ptr<internal::LiveCore>> live = absl::UnknownError("");
    std::atomic<bool> done = false;
    std::thread opener([&] {
      live =
          mirror().OpenLive(key, [](std::string_view text) -> absl::StatusOr<internal::AnyValue> {
            return std::make_shared<const std::string>(text);
          });
      done = true;
    });
    while (!done) scheduler_->Drain();
    opener.join();
    EXPECT_TRUE(live.ok()) << live.status();
    return *live;
  }
  static std::string Text(const internal::AnyValue& value) {
    return *std::static_pointer_cast<const std::string>(value);
  }
  // Runs the scheduler until `condition` holds, so that the validator's thread can finish.
  template <class Condition>
  void RunUntil(Condition condition) {
    while (!condition()) scheduler_->Drain();
  }
  void Delete(const std::string& key, uint64_t revision) {
    WatchResponse response;
    response.set_watch_id(1);
    mvccpb::Event* event = response.add_events();
    event->set_type(mvccpb::Event::DELETE);
    event->mutable_kv()->set_key(key);
    event->mutable_kv()->set_mod_revision(static_cast<int64_t>(revision));
    revision_ = revision;
    line().sink.lock()->OnWatch(line().number, response);
  }
};

TEST_F(MirrorAgeTest, ALiveValueIsReadTogetherWithItsAge) {
  Serve();
  Open({{"/a/", Policy::FailStatic()}});
  const auto live = OpenLive("/a/k");
  scheduler_->Advance(absl::Seconds(1));
  const auto now = live->Read();
  ASSERT_TRUE(now.ok()) << now.status();
  EXPECT_EQ(Text(now->value), "v");
  EXPECT_EQ(now->incarnation, kIncarnation);
  EXPECT_TRUE(now->fresh.Within(absl::Seconds(2)));
  EXPECT_EQ(now->fresh.revision(), 10u);
}

TEST_F(MirrorAgeTest, ALiveValueWhoseKeyIsGoneHasNoAge) {
  Serve();
  Open({{"/a/", Policy::FailStatic()}});
  const auto live = OpenLive("/a/k");
  SendEvent(line(), 1, "/a/other", "1", 11);
  Delete("/a/k", 12);
  for (int i = 0; i < 5; ++i) {
    scheduler_->Advance(absl::Seconds(1));
    EXPECT_EQ(Text(live->Current()), "v");
    EXPECT_EQ(live->fresh().proof(), Proof::kUnknown);
    EXPECT_EQ(live->fresh().MaxAge(), absl::InfiniteDuration());
    EXPECT_EQ(live->Read()->fresh.proof(), Proof::kUnknown);
  }
  EXPECT_TRUE(mirror().Get("/a/k")->fresh.Within(absl::Seconds(2))) << "that it is gone has one";
  SendEvent(line(), 1, "/a/k", "v", 13);  // The same value as before.
  scheduler_->Advance(absl::Seconds(2));
  EXPECT_TRUE(live->fresh().Within(absl::Seconds(2)));
  EXPECT_EQ(Text(live->Read()->value), "v");
}

TEST_F(MirrorAgeTest, ALiveValueBeyondItsBoundIsTheDefaultWithoutAnAge) {
  Serve();
  with_defaults_ = false;
  Open({{"/a/", Policy::FailOpenAfter(absl::Hours(1), {{.key = "/a/k", .value = "built in"}})}});
  scheduler_->Advance(absl::Seconds(1));
  const auto live = OpenLive("/a/k");
  EXPECT_EQ(Text(live->Read()->value), "v");
  RefuseAll();
  FailWatch(line(), absl::UnavailableError("gone"));
  scheduler_->Advance(absl::Hours(2));
  const auto now = live->Read();
  ASSERT_TRUE(now.ok()) << now.status();
  EXPECT_EQ(Text(now->value), "built in");
  EXPECT_EQ(now->fresh.source(), Source::kDefault);
  EXPECT_EQ(now->fresh.proof(), Proof::kUnknown);
  EXPECT_EQ(Text(live->Current()), "built in");
  EXPECT_EQ(live->fresh().source(), Source::kDefault);
}

absl::Status NoPoison(const MirrorSnapshot&, const MirrorSnapshot& after) {
  const auto entry = after.Find("/a/k");
  return entry.has_value() && entry->value == "poison" ? absl::InvalidArgumentError("poison")
                                                       : absl::OkStatus();
}

// A snapshot arrives with its own age (Freshness W3). Here the mirror rejects the next revision
// before any bookmark arrives.
TEST_F(MirrorAgeTest, TheFirstSnapshotHasAnAgeIfTheNextUpdateIsRejected) {
  Serve();
  load_age_ = absl::Milliseconds(200);
  uplinks_->on_request = nullptr;
  with_defaults_ = false;
  Open({{"/a/", Policy::FailClosedAfter(absl::Hours(1))
                    .Validate(NoPoison, absl::Hours(1))
                    .Defaults({{.key = "/a/d", .value = "1"}})}});
  RunUntil([&] { return mirror().status().updates == 1; });
  const WatchRequest probe = line().requests[1];
  SendEvent(line(), 1, "/a/k", "poison", 11);
  RespondToProbe(line(), probe);
  RunUntil([&] { return mirror().status().refused_revision == 11; });
  ASSERT_EQ(Value("/a/k"), "v") << mirror().Dump();
  const Freshness fresh = mirror().Get("/a/k")->fresh;
  EXPECT_EQ(fresh.proof(), Proof::kProven);
  EXPECT_TRUE(fresh.superseded());
  scheduler_->Advance(absl::Minutes(10));
  EXPECT_GE(fresh.MaxAge(), absl::Minutes(10)) << "W4: it grows";
  scheduler_->Advance(absl::Hours(1));
  EXPECT_EQ(mirror().Get("/a/k").status().code(), absl::StatusCode::kFailedPrecondition);
}

// One bookmark arrives for the snapshot that is being validated, and another for a newer revision.
// The first one must determine the age.
TEST_F(MirrorAgeTest, AProofThatArrivesDuringValidationIsKept) {
  Serve();
  uplinks_->on_request = nullptr;
  absl::Notification release_validator;
  Open(
      {{"/a/", Policy::FailStatic().Validate(
                   [&release_validator](const MirrorSnapshot& before, const MirrorSnapshot& after) {
                     release_validator.WaitForNotification();
                     return NoPoison(before, after);
                   },
                   absl::Hours(1))}});
  RespondToProbe(line(), line().requests[1]);
  scheduler_->Advance(absl::Seconds(2));
  SendEvent(line(), 1, "/a/k", "poison", 11);
  RespondToProbe(line(), line().requests.back());
  release_validator.Notify();
  RunUntil([&] { return mirror().status().refused_revision == 11; });
  const Freshness fresh = mirror().Get("/a/k")->fresh;
  EXPECT_EQ(fresh.proof(), Proof::kProven);
  EXPECT_GE(fresh.MaxAge(), absl::Seconds(2));
  EXPECT_LT(fresh.MaxAge(), absl::Seconds(3));
}

}  // namespace
}  // namespace holdfast::test
