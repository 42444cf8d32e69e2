// Tests that the override of a key ends with a newer write of the same value, and only then (G17).
#include <gtest/gtest.h>

#include <filesystem>
#include <string>

#include "client/disk/override_file.h"
#include "protocol/store_family.h"
#include "tests/client/start_fixture.h"

namespace holdfast::test {
namespace {

class OverrideEndTest : public StartTest {
 protected:
  OverrideEndTest() { written_at_ = revision_; }

  void StartOverridden(const std::string& json, const Policy& policy = Policy::Latest()) {
    Start(policy);
    Close();
    WriteOverride(json);
    Start(policy);
    scheduler_->Advance(absl::Seconds(2));
  }

  // Returns the keys that the file still has, once the mirror has finished its work on the disk.
  std::string Overridden() {
    scheduler_->Advance(absl::Seconds(2));
    FlushDisk();
    const auto file = internal::ReadOverride(internal::OverridePath(dir_, "/a/"), "/a/");
    if (!file.ok()) return "unreadable";
    std::string keys = file->present ? "" : "no file";
    for (const Entry& entry : file->put) keys += entry.key;
    for (const std::string& key : file->deleted) keys += key;
    return keys;
  }
};

TEST_F(OverrideEndTest, EachKeyEndsByItselfAndLaterChangesArrive) {
  for (const Policy& policy : {Policy::Latest(), Policy::FailClosedAfter(absl::Hours(1))}) {
    store_ = {{"/a/k", "1"}, {"/a/other", "1"}};
    ++revision_;
    StartOverridden(R"({"put": {"/a/k": "5"}, "delete": ["/a/other"]})", policy);
    Commit({{"/a/k", "4"}, {"/a/other", "2"}});
    EXPECT_EQ(Overridden(), "/a/k/a/other");
    Send({{"/a/k", "5"}});
    Commit({{"/a/k", "6"}});
    EXPECT_EQ(Overridden(), "/a/other");
    EXPECT_EQ(Value("/a/k"), "6");
    Commit({{"/a/other", ""}});
    EXPECT_EQ(Overridden(), "no file");
    EXPECT_FALSE(mirror().status().overridden);
    BeginOutage();
    Start(policy);
    EXPECT_EQ(Value("/a/k") + Value("/a/other"), "6none");
    EndOutage();
  }
}

TEST_F(OverrideEndTest, AnOverrideOfTheValueThatTheClusterHasHoldsItInPlace) {
  StartOverridden(R"({"put": {"/a/k": "1"}, "delete": ["/a/new"]})");
  scheduler_->Advance(absl::Hours(1));
  Commit({{"/a/k", "bad"}, {"/a/new", "bad"}});
  EXPECT_EQ(Overridden(), "/a/k/a/new");
  EXPECT_EQ(Value("/a/k") + Value("/a/new"), "1none");
}

TEST_F(OverrideEndTest, AWriteThatALaggingMirrorStillReceivesDoesNotEndIt) {
  age_ = absl::Minutes(5);
  StartOverridden(R"({"put": {"/a/k": "5"}})");
  Commit({{"/a/k", "5"}});
  Commit({{"/a/k", "bad"}});
  age_ = absl::Milliseconds(100);
  scheduler_->Advance(absl::Seconds(30));
  EXPECT_EQ(Overridden(), "/a/k");
}

TEST_F(OverrideEndTest, AShortJobEndsItAfterAWriteInItsAbsence) {
  StartOverridden(R"({"put": {"/a/k": "5"}})");
  ChangeWhileAway({{"/a/k", "5"}});
  written_at_ = revision_;
  Start();
  Close();
  EXPECT_FALSE(std::filesystem::exists(internal::OverridePath(dir_, "/a/")));
}

TEST_F(OverrideEndTest, ItStaysWhileTheMirrorRejectsTheWrite) {
  const auto no_poison = [](const MirrorSnapshot&, const MirrorSnapshot& after) {
    return after.Find("/a/poison") ? absl::InvalidArgumentError("poison") : absl::OkStatus();
  };
  StartOverridden(R"({"put": {"/a/k": "5"}})", Policy::Latest().Validate(no_poison));
  Commit({{"/a/k", "5"}, {"/a/poison", "1"}});
  EXPECT_EQ(Overridden(), "/a/k");
  Commit({{"/a/poison", ""}});
  EXPECT_EQ(Overridden(), "no file");
}

TEST_F(OverrideEndTest, AWriteInAnotherClusterOfTheSameDirectoryDoesNotEndIt) {
  endpoint_stem_ = "10.0.0.1:237";
  StartOverridden(R"({"put": {"/a/k": "5"}})");
  Close();
  endpoint_stem_ = "10.0.1.1:237";
  incarnation_ += uint64_t{1} << protocol::kFamilyShift;
  Start();
  scheduler_->Advance(absl::Seconds(2));
  Commit({{"/a/k", "5"}});
  EXPECT_EQ(Overridden(), "/a/k");
}

}  // namespace
}  // namespace holdfast::test
