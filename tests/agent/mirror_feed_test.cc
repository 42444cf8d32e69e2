// Tests the features of a mirror that the agent relies on: freshness probes on demand, running
// without probation, and rejecting invalid data from a member.
#include <fstream>
#include <sstream>

#include <gmock/gmock.h>

#include "tests/client/mirror_set_fixture.h"

namespace holdfast::test {
namespace {

class MirrorFeed : public MirrorSetTest {
 protected:
  void Begin() {
    Serve();
    Open({{"/a/", Policy::FailStatic()}});
    uplinks_->on_request = [this](Line& to, const WatchRequest& request) {
      if (!request.has_holdfast_mark()) return;
      ++probes_;
      RespondToProbe(to, request);
    };
  }
  int probes_ = 0;
};

TEST_F(MirrorFeed, WaitingForAWriteToOtherKeysSendsAProbeAtOnce) {
  Begin();
  revision_ = 12;
  EXPECT_FALSE(mirror().WaitFor({.revision = 12}, absl::Nanoseconds(1)).ok());
  scheduler_->Drain();
  EXPECT_TRUE(mirror().WaitFor({.revision = 12}, absl::ZeroDuration()).ok());
  EXPECT_EQ(probes_, 1);
}

TEST_F(MirrorFeed, ALaggingMemberIsProbedWithBackoff) {
  Begin();
  mirror().RequestBookmarks(12);
  scheduler_->Advance(absl::Milliseconds(900));
  EXPECT_GT(probes_, 5);
  EXPECT_LT(probes_, 15);
}

TEST_F(MirrorFeed, AForeignOrOldEventIsDroppedAndCausesAReconnect) {
  Begin();
  for (const auto& [key, revision] : {std::pair("/b/k", 11), std::pair("/a/k", 10)}) {
    const size_t before = connects();
    SendEvent(line(), 1, key, "nonsense", revision);
    revision_ = 10;
    scheduler_->Advance(absl::Seconds(5));
    EXPECT_EQ(connects(), before + 1);
    EXPECT_EQ(mirror().Snapshot().value().value.size(), 1u);
    EXPECT_EQ(Value("/a/k"), "v");
  }
}

TEST_F(MirrorFeed, ALoadWithAKeyOfAnotherPrefixIsRejected) {
  uplinks_->on_load = [this](Line& to, const Line::Load& load) {
    RespondToLoad(to, load, v1::LoadHead::SNAPSHOT, {{"/a/k", "v"}, {"/b/k", "v"}});
  };
  Open({{"/a/", Policy::FailStatic()}});
  EXPECT_EQ(Value("/a/k"), "none");
  EXPECT_THAT(set_->Dump(), testing::HasSubstr(R"(the key "/b/k" for the prefix "/a/")"));
}

TEST_F(MirrorFeed, WithoutProbationEveryCacheFileIsGoodAtOnce) {
  EnableDiskCache();
  Serve();
  Open({{"/a/", Policy::FailStatic().Probation(absl::ZeroDuration())}});
  scheduler_->Advance(absl::Seconds(1));
  SendEvent(line(), 1, "/a/k", "new", 11);
  scheduler_->Drain();
  // Looks at the files that a kill would leave at this instant, before the next tick.
  done_ = false;
  std::thread writer([this] {
    set_->WriteCopies();
    done_ = true;
  });
  while (!done_) scheduler_->Drain();
  writer.join();
  bool has_newest = false;
  for (const auto& file : std::filesystem::directory_iterator(dir_)) {
    const std::string name = file.path().filename();
    std::ostringstream bytes;
    bytes << std::ifstream(file.path()).rdbuf();
    const bool has_key = bytes.str().find("/a/k") != std::string::npos;
    EXPECT_EQ(has_key, name.ends_with(".good")) << name;
    has_newest |= bytes.str().find("new") != std::string::npos;
  }
  EXPECT_TRUE(has_newest);
}

TEST(Snapshot, ScansFromAnyKeyOn) {
  internal::VersionStore store;
  for (int i = 1000; i < 9000; i += 2) store.Put({.key = std::to_string(i)});
  const MirrorSnapshot records = store.Build(1);
  for (int from = 1000; from <= 9000; from += 37) {
    int next = from + from % 2;
    records.ScanFrom(std::to_string(from), [&next](const EntryView& entry) {
      const bool right = entry.key == std::to_string(next);
      next += right ? 2 : 0;
      return right;
    });
    EXPECT_EQ(next, 9000) << from;
  }
}

}  // namespace
}  // namespace holdfast::test
