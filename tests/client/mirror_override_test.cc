// Tests a mirror's override file (docs/run/override.md). The override takes effect before the first
// read, and its values have no age.
#include <gtest/gtest.h>

#include <fstream>
#include <mutex>

#include "client/core/override_layer.h"
#include "client/mirror/cache_listing.h"
#include "tests/client/mirror_set_fixture.h"

namespace holdfast::test {
namespace {

class ProblemRecorder : public Observer {
 public:
  void OnRejected(const Rejection& rejection) override {
    std::lock_guard lock(mutex_);
    messages_.push_back(rejection.why.ToString());
  }
  void OnDiskProblem(std::string_view, const absl::Status& status) override {
    std::lock_guard lock(mutex_);
    messages_.push_back(status.ToString());
  }
  std::vector<std::string> messages() const {
    std::lock_guard lock(mutex_);
    return messages_;
  }

 private:
  mutable std::mutex mutex_;
  std::vector<std::string> messages_;
};

absl::Status NoPoison(const MirrorSnapshot&, const MirrorSnapshot& after) {
  absl::Status status;
  after.Scan("", [&status](const EntryView& entry) {
    if (entry.value == "poison") status = absl::InvalidArgumentError("poison");
    return status.ok();
  });
  return status;
}

class OverrideTest : public MirrorSetTest {
 protected:
  OverrideTest() {
    EnableDiskCache();
    observer_ = problems_ = std::make_shared<ProblemRecorder>();
  }

  void Override(const std::string& json) const {
    const std::string path = internal::OverridePath(dir_, "/a/");
    std::ofstream(path + ".new") << json;
    std::filesystem::rename(path + ".new", path);
  }
  // Opens the mirror as a caller of Client::Open sees it: when this returns, no background work has
  // run yet.
  void OpenAndReadAtOnce(Policy policy = Policy::FailStatic()) {
    CreateMirrorSet({{"/a/", std::move(policy)}});
    opened_ = set_->Open();
    ASSERT_TRUE(opened_.ok()) << opened_;
  }
  // Simulates an earlier run that left a disk cache.
  void RunBefore(Policy policy = Policy::FailStatic()) {
    Serve();
    Open({{"/a/", std::move(policy)}});
    SendEvent(line(), 1, "/a/old", "1", 11);
    scheduler_->Advance(absl::Seconds(2));
    Close();
  }

  std::shared_ptr<ProblemRecorder> problems_;
};

TEST_F(OverrideTest, ItIsInForceBeforeTheFirstReadOfEveryKind) {
  RunBefore();
  Override(R"({"put": {"/a/k": "mended", "/a/new": "2"}, "delete": ["/a/old"]})");
  OpenAndReadAtOnce();
  EXPECT_EQ(Value("/a/k"), "mended");
  EXPECT_EQ(Value("/a/new"), "2");
  EXPECT_EQ(Value("/a/old"), "none");
  std::string visited;
  ASSERT_TRUE(mirror().Visit("/a/k", [&](const EntryView* entry) { visited = entry->value; }).ok());
  EXPECT_EQ(visited, "mended");
  EXPECT_EQ(mirror().Snapshot()->value.Find("/a/k")->value, "mended");
  EXPECT_EQ(mirror().Snapshot()->value.size(), 2u);
  EXPECT_EQ(mirror().Scan("/a/")->value.size(), 2u);
  EXPECT_TRUE(mirror().status().overridden);
}

TEST_F(OverrideTest, ItIsInForceWithNothingOnDiskAndAmongTheDefaults) {
  Override(R"({"put": {"/a/k": "mended"}, "delete": ["/a/gone"]})");
  OpenAndReadAtOnce(Policy::FailStatic());
  EXPECT_EQ(Value("/a/k"), "mended");
  EXPECT_EQ(Value("/a/default"), "1");
  const auto all = mirror().Snapshot();
  ASSERT_TRUE(all.ok());
  EXPECT_EQ(all->value.size(), 2u);
  EXPECT_EQ(all->fresh.source(), Source::kOverride);
  EXPECT_EQ(mirror().Scan("/a/d")->fresh.source(), Source::kDefault);
  // The store's data arrives, and the override still takes precedence over it.
  Serve();
  scheduler_->Advance(absl::Seconds(40));
  EXPECT_EQ(Value("/a/k"), "mended");
  EXPECT_EQ(Value("/a/default"), "none");
}

// An override exists to replace a value that crashes processes or that the service would reject, so
// the cache file is validated with the override applied.
TEST_F(OverrideTest, ACacheFileIsValidatedWithTheOverrideApplied) {
  Serve();
  Open({{"/a/", Policy::FailStatic()}});
  SendEvent(line(), 1, "/a/k", "poison", 11);
  scheduler_->Advance(absl::Seconds(2));
  Close();
  Override(R"({"put": {"/a/k": "mended"}})");
  with_defaults_ = false;
  OpenAndReadAtOnce(Policy::FailStatic().Validate(NoPoison));
  EXPECT_EQ(Value("/a/k"), "mended");
}

TEST_F(OverrideTest, ARejectedOverrideDoesNotHideTheCacheFile) {
  RunBefore();
  Override(R"({"put": {"/a/k": "poison"}})");
  OpenAndReadAtOnce(Policy::FailStatic().Validate(NoPoison, absl::Hours(1)));
  EXPECT_EQ(Value("/a/k"), "v");
  EXPECT_EQ(mirror().Get("/a/k")->fresh.source(), Source::kDisk);
  while (problems_->messages().empty()) scheduler_->Advance(absl::Milliseconds(100));
  EXPECT_NE(problems_->messages()[0].find("poison"), std::string::npos);
  EXPECT_EQ(Value("/a/k"), "v");
}

TEST_F(OverrideTest, AnUnreadableFileIsReported) {
  RunBefore();
  Override("{\"put\": {");
  OpenAndReadAtOnce();
  EXPECT_EQ(Value("/a/k"), "v");
  ASSERT_EQ(problems_->messages().size(), 1u);
  EXPECT_NE(problems_->messages()[0].find(".override.json"), std::string::npos);
}

// An overridden value is not part of any revision of the store (Freshness W6).
TEST_F(OverrideTest, AnOverriddenValueHasNoAgeAndTheOthersKeepTheirs) {
  RunBefore();
  Override(R"({"put": {"/a/k": "mended"}, "delete": ["/a/gone"]})");
  Serve(revision_);
  Open({{"/a/", Policy::FailStatic()}});
  scheduler_->Advance(absl::Seconds(3));
  const auto ageless = [](const Freshness& fresh) {
    return fresh.source() == Source::kOverride && fresh.proof() == Proof::kUnknown &&
           !fresh.Within(absl::Hours(1000));
  };
  EXPECT_TRUE(ageless(mirror().Get("/a/k")->fresh));
  EXPECT_TRUE(ageless(mirror().Get("/a/gone")->fresh)) << "that it is not there is his word too";
  EXPECT_TRUE(ageless(mirror().Snapshot()->fresh));
  EXPECT_TRUE(ageless(mirror().Scan("/a/")->fresh));
  for (const Freshness& fresh : {mirror().Get("/a/old")->fresh, mirror().Scan("/a/o")->fresh}) {
    EXPECT_EQ(fresh.source(), Source::kMirror);
    EXPECT_TRUE(fresh.Within(absl::Seconds(2)));
  }
}

// A value does not pass probation while an override hides it. Its probation begins when the
// override file is removed.
TEST_F(OverrideTest, AHiddenValueDoesNotPassProbation) {
  Serve();
  Open({{"/a/", Policy::FailStatic()}});
  scheduler_->Advance(absl::Seconds(70));
  SendEvent(line(), 1, "/a/k", "bad", 11);
  scheduler_->Advance(absl::Seconds(2));
  Close();
  Override(R"({"put": {"/a/k": "mended"}})");
  Serve(revision_);
  Open({{"/a/", Policy::FailStatic()}});
  scheduler_->Advance(absl::Minutes(10));
  std::filesystem::remove(internal::OverridePath(dir_, "/a/"));
  scheduler_->Advance(absl::Seconds(1));
  while (mirror().status().overridden) scheduler_->Drain();  // The disk thread checks for the file.
  EXPECT_EQ(Value("/a/k"), "bad");
  scheduler_->Advance(absl::Seconds(2));
  Close();
  const auto cache_files =
      internal::ListGenerations(dir_, {.clock = clock_,
                                       .wall = [] { return internal::WallReading{}; },
                                       .boot_id = "boot",
                                       .time_namespace = ""});
  ASSERT_TRUE(cache_files.ok());
  ASSERT_FALSE(cache_files->empty());
  EXPECT_FALSE(cache_files->front().good);
}

TEST_F(OverrideTest, OtherKeysReachTheDiskCacheAndTheOverrideDoesNot) {
  RunBefore();
  Override(R"({"put": {"/a/old": "mended"}})");
  Serve(revision_);
  Open({{"/a/", Policy::FailStatic()}});
  SendEvent(line(), 1, "/a/new", "2", revision_ + 1);
  scheduler_->Advance(absl::Seconds(2));
  Close();
  std::filesystem::remove(internal::OverridePath(dir_, "/a/"));
  uplinks_->on_load = nullptr;
  OpenAndReadAtOnce();
  EXPECT_EQ(Value("/a/new"), "2");
  EXPECT_EQ(Value("/a/old"), "1");
}

// The store's updates to an overridden key are kept until no override names that key.
TEST(OverlayTest, EachKeyGetsBackWhatTheStoreSentLast) {
  internal::VersionStore store;
  const std::vector<Entry> defaults;
  internal::Overlay overlay(&store, &defaults);
  const auto value = [&](const std::string& key) {
    const auto entry = store.Build(0).Find(key);
    return entry.has_value() ? std::string(entry->value) : "none";
  };
  internal::Override file;
  file.present = true;
  const auto set_override = [&](std::vector<Entry> put, std::vector<std::string> deleted) {
    file.put = std::move(put);
    file.deleted = std::move(deleted);
    overlay.SetOverride(file, store.Build(0));
  };
  for (const char* key : {"a", "b", "c"}) overlay.Put({.key = key, .value = "1"});
  set_override({{.key = "a", .value = "his"}, {.key = "new", .value = "his"}}, {"b"});
  overlay.Put({.key = "a", .value = "2"});
  overlay.Put({.key = "b", .value = "2"});
  EXPECT_EQ(value("a") + value("b") + value("c") + value("new"), "hisnone1his");
  set_override({{.key = "b", .value = "his"}}, {"c"});
  EXPECT_EQ(overlay.keys().size(), 4u) << "what the file before it named changes by his hand, too";
  EXPECT_EQ(value("a") + value("b") + value("c") + value("new"), "2hisnonenone");
  overlay.Delete("b");
  file = {};
  set_override({}, {});
  EXPECT_EQ(value("a") + value("b") + value("c") + value("new"), "2none1none");
}

TEST(OverlayTest, AFullSyncReplacesTheRecordsBeneathTheOverride) {
  internal::VersionStore store;
  const std::vector<Entry> defaults;
  internal::Overlay overlay(&store, &defaults);
  const auto shown = [&store] {
    std::string text;
    for (const Entry& entry : store.Build(0).Entries()) text += entry.key + "=" + entry.value + " ";
    return text;
  };
  for (const char* key : {"a", "b", "c", "d"}) overlay.Put({.key = key, .value = "old"});
  internal::Override file;
  file.present = true;
  file.put = {{.key = "a", .value = "mended"}, {.key = "b", .value = "mended"}};
  file.deleted = {"c"};
  overlay.SetOverride(file, store.Build(0));

  internal::RecordBatch records;
  for (const char* key : {"a", "c", "e"}) records.Add({.key = key, .value = "new"});
  overlay.Replace(std::move(records));
  EXPECT_EQ(shown(), "a=mended b=mended e=new ");
  overlay.SetOverride({}, store.Build(0));
  EXPECT_EQ(shown(), "a=new c=new e=new ");
}

}  // namespace
}  // namespace holdfast::test
