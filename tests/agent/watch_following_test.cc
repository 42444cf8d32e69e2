// Tests the watches that follow reads (Agent W7 to W9), first case by case and then against a
// model.
#include <fstream>
#include <map>
#include <memory>
#include <optional>

#include <gmock/gmock.h>

#include "base/rng.h"
#include "client/core/rollout_participant.h"
#include "client/mirror/trial_use.h"
#include "tests/agent/watch_world.h"
#include "tests/scratch_dir.h"
#include "tests/seed.h"

namespace holdfast::agent {
namespace {

using etcdserverpb::WatchCreateRequest;
using etcdserverpb::WatchResponse;
using testing::ElementsAre;
using testing::IsEmpty;
using Values = std::map<std::string, std::string>;

// A cluster with its whole history, and an agent that mirrors all its keys.
class FollowedPrefix {
 public:
  struct Limits {
    size_t buffer_bytes = kEventBufferBytes;
    size_t changes_bytes = kServedChangesBytesMax;
  };
  // The prefix is empty at revision 10, where the agent first loads it.
  explicit FollowedPrefix(Limits limits) : limits_(limits) { Restart(10); }

  WatchHub& hub() { return process_->hub; }
  WatchHub::Topic* topic() const { return process_->topic; }
  std::string path() const { return dir_.path() + "/served"; }
  int64_t head() const { return static_cast<int64_t>(history_.size()) - 1; }
  int64_t served() const { return static_cast<int64_t>(process_->info.revision); }
  const internal::VersionInfo& info() const { return process_->info; }

  // Writes one revision to the cluster. An empty value deletes its key.
  void Write(const Values& changes) {
    Revision next = {history_.back().records};
    for (const auto& [key, value] : changes) {
      if (value.empty() && next.records.erase(key) == 0) continue;
      if (!value.empty()) next.records[key] = {key, value, 0, history_.size()};
      mvccpb::Event* const event = next.response.add_events();
      event->set_type(value.empty() ? mvccpb::Event::DELETE : mvccpb::Event::PUT);
      event->mutable_kv()->set_key(key);
      event->mutable_kv()->set_value(value);
      event->mutable_kv()->set_mod_revision(head() + 1);
    }
    history_.push_back(std::move(next));
  }
  // Replaces the cluster by a backup of `revision`, whose revisions go on after `bump` more.
  void RestoreCluster(int64_t revision, int bump) {
    history_.resize(revision + 1);
    for (int i = 0; i < bump; ++i) Write({});
    ++incarnation_;
    FullSync();
  }

  // These bring the mirror up to date, with and without the events.
  void Follow() {
    for (int64_t revision = served() + 1; revision <= head(); ++revision) {
      for (const mvccpb::Event& event : history_[revision].response.events()) {
        const auto record = history_[revision].records.find(event.kv().key());
        event.type() == mvccpb::Event::PUT ? process_->overlay.Put(internal::ToView(record->second))
                                           : process_->overlay.Delete(event.kv().key());
      }
      hub().OnEvents(topic(), history_[revision].response);
    }
    Publish(head());
  }
  void FullSync() { Load(head()); }
  void WriteAndFollow(const Values& changes) {
    Write(changes);
    Follow();
  }

  // These replace any earlier override or trial. Without values, they only end it.
  void SetOverride(const Values& values) {
    override_ = values;
    process_->info.trial = nullptr;
    process_->info.layer = process_->overlay.SetOverride(FileOf(values), process_->store.head());
    Publish(served());
  }
  void SetTrial(const Values& values) {
    const auto trial = std::make_shared<internal::ProposedChange>();
    trial->keys = FileOf(values);
    for (Entry& record : trial->keys.put) record.mod_revision = served() + 1;
    override_.clear();
    process_->overlay.SetProposedChange(trial->keys, process_->store.head());
    process_->info.layer = nullptr;
    process_->info.trial = values.empty() ? nullptr : trial;
    process_->info.trial_use = std::make_shared<internal::TrialUse>(trial->keys);
    Publish(served());
  }
  void ShowDefaults(bool is_shown) {
    shows_defaults_ = is_shown;
    Publish(served());
  }

  // Starts a new process, whose cache has `revision`. Its streams must be gone.
  void Restart(int64_t revision, std::optional<Values> override = std::nullopt,
               std::optional<std::string> handed_over = std::nullopt) {
    process_ = std::make_unique<Process>(limits_.buffer_bytes);
    Load(revision);
    if (override.has_value()) override_ = *override;
    if (!override_.empty()) SetOverride(Values(override_));
    const auto defaults = [this](bool) {
      return shows_defaults_ ? std::optional(defaults_) : std::nullopt;
    };
    hub().FollowReads(topic(), {path(), std::move(handed_over), defaults, limits_.changes_bytes});
    hub().OnBaseEvents(topic(), revision, history_[revision].response);
  }
  void Reload() { Restart(served(), std::nullopt, hub().HandOver(topic())); }

  Values Read(const KeySpan& keys) const {
    Values values;
    for (const Entry& entry : (shows_defaults_ ? defaults_ : process_->store.head()).Entries()) {
      if (keys.Contains(entry.key)) values[entry.key] = entry.value;
    }
    return values;
  }

 private:
  struct Revision {
    std::map<std::string, Entry> records;
    WatchResponse response = {};
  };
  struct Process {
    explicit Process(size_t buffer_bytes) : topic(hub.AddTopic(/*checked=*/true, buffer_bytes)) {}
    WatchHub hub;
    WatchHub::Topic* topic;
    const std::vector<Entry> no_defaults;
    internal::VersionStore store;
    internal::Overlay overlay{&store, &no_defaults};
    internal::VersionInfo info;
  };

  static internal::Override FileOf(const Values& values) {
    internal::Override file;
    file.present = !values.empty();
    for (const auto& [key, value] : values)
      value.empty() ? file.deleted.push_back(key) : file.put.push_back({key, value});
    return file;
  }
  static MirrorSnapshot MakeDefaults() {
    internal::VersionStore store;
    store.Put({.key = "/a/x", .value = "default"});
    return store.Build(0);
  }
  void Load(int64_t revision) {
    process_->overlay.Replace({});
    for (const auto& [key, record] : history_[revision].records)
      process_->overlay.Put(internal::ToView(record));
    process_->info.store.incarnation = incarnation_;
    hub().OnLoaded(topic(), {{0, incarnation_}, revision});
    Publish(revision);
  }
  void Publish(int64_t revision) {
    internal::VersionInfo& info = process_->info;
    info.revision = revision;
    info.usable = true;
    info.hidden = process_->overlay.hidden();
    hub().OnPublished(topic(), process_->store.Build(revision), info, {});
  }

  const Limits limits_;
  const ScratchDir dir_;
  const MirrorSnapshot defaults_ = MakeDefaults();
  std::vector<Revision> history_{11};
  uint64_t incarnation_ = 1;
  Values override_;
  bool shows_defaults_ = false;
  std::unique_ptr<Process> process_;
};

class Following : public testing::Test {
 protected:
  explicit Following(FollowedPrefix::Limits limits = {}) : a_(limits) {}

  // Opens a new stream with one watch, and consumes its `created` response.
  void Watch(int64_t start = 0, bool is_by_token = false) {
    stream_.emplace(&a_.hub(), [] {});
    stream_->FollowReads(is_by_token);
    WatchCreateRequest request = PrefixWatchRequest("/a/", start);
    request.set_prev_kv(true);
    ASSERT_TRUE(stream_->Create(a_.topic(), 1, request).ok());
    ASSERT_TRUE(stream_->Next(&created_) && created_.created());
  }
  std::vector<std::string> Drain() { return DrainResponses(*stream_); }
  std::vector<std::string> Resume(int64_t start) {
    Watch(start);
    stream_->Release();
    return Drain();
  }

  FollowedPrefix a_;
  std::optional<WatchHub::Stream> stream_;
  WatchResponse created_;
};

TEST_F(Following, TheClustersEventsArriveOnceAndInOrder) {
  Watch();
  a_.WriteAndFollow({{"/a/x", "1"}, {"/a/y", "1"}});
  a_.WriteAndFollow({{"/a/x", ""}});
  a_.WriteAndFollow({{"/a/y", "2"}});
  const std::string all = "1@13 /a/x=1 /a/y=1 /a/x=(was 1) /a/y=2(was 1)";
  EXPECT_THAT(Drain(), ElementsAre(all));
  EXPECT_THAT(Resume(11), ElementsAre(all));
  EXPECT_EQ(created_.header().revision(), 10);
}

TEST_F(Following, AnOverrideAndItsEndArriveAsEventsOfTheCurrentRevision) {
  a_.WriteAndFollow({{"/a/x", "1"}, {"/a/y", "1"}});
  Watch();
  a_.SetOverride({{"/a/x", "mine"}, {"/b/other", "mine"}});
  EXPECT_THAT(Drain(), ElementsAre("1@11 /a/x=mine(was 1)"));
  a_.WriteAndFollow({{"/a/x", "2"}, {"/a/y", "2"}});
  EXPECT_THAT(Drain(), ElementsAre("1@12 /a/y=2(was 1)"));
  a_.SetOverride({});
  EXPECT_THAT(Drain(), ElementsAre("1@12 /a/x=2(was mine)"));
}

TEST_F(Following, ACorrectedValueArrivesWithoutTheRejectedOne) {
  Watch();
  a_.Write({{"/a/x", "oops"}});
  a_.WriteAndFollow({{"/a/x", "good"}});
  EXPECT_THAT(Drain(), ElementsAre("1@12 /a/x=good"));
}

TEST_F(Following, ATrialArrivesCountsAsUsedAndIsTakenBack) {
  Watch();
  a_.SetTrial({{"/a/new", "tried"}});
  EXPECT_EQ(a_.info().trial_use->unused(), 1);
  EXPECT_THAT(Drain(), ElementsAre("1@10 /a/new=tried"));
  EXPECT_EQ(a_.info().trial_use->unused(), 0);
  a_.SetTrial({});
  EXPECT_THAT(Drain(), ElementsAre("1@10 /a/new=(was tried)"));
}

TEST_F(Following, AFullSyncKeepsTheRevisionsOfTheRecords) {
  a_.WriteAndFollow({{"/a/gone", "1"}, {"/a/same", "1"}});
  Watch();
  a_.Write({{"/a/z", "1"}});
  a_.Write({{"/a/gone", ""}});
  a_.Write({{"/a/y", "1"}});
  a_.Write({});
  a_.FullSync();
  WatchResponse response;
  ASSERT_TRUE(stream_->Next(&response));
  EXPECT_EQ(FormatWatchResponse(response), "1@15 /a/z=1 /a/y=1 /a/gone=(was 1)");
  std::vector<int64_t> revisions;
  for (const mvccpb::Event& event : response.events()) revisions.push_back(RevisionOf(event));
  EXPECT_THAT(revisions, ElementsAre(12, 14, 15));
}

TEST_F(Following, ALargeDifferenceComesInResponsesThatAClientAccepts) {
  Watch();
  for (int i = 0; i < 18; ++i)
    a_.Write({{fmt::format("/a/{}", i), std::string(kWatchResponseBytes, 'v')}});
  a_.FullSync();
  int events = 0;
  for (WatchResponse response; stream_->Next(&response); events += response.events_size()) {
    EXPECT_LT(response.ByteSizeLong(), 2 * kWatchResponseBytes);
    EXPECT_LE(stream_->queued(), 16);
  }
  EXPECT_EQ(events, 18);
}

TEST_F(Following, AWatchResumesAfterACrashThatLostChangesAndAnOverride) {
  a_.WriteAndFollow({{"/a/x", "1"}, {"/a/same", "1"}});
  a_.WriteAndFollow({{"/a/y", "1"}});
  a_.SetOverride({{"/a/x", "mine"}});
  a_.Restart(11, Values());
  EXPECT_THAT(Resume(13), ElementsAre(testing::AnyOf("1@12 /a/x=1 /a/y=", "1@12 /a/y= /a/x=1")));
  EXPECT_TRUE(a_.hub().MayHaveRestamped(a_.topic(), "/a/x", 12));
  EXPECT_FALSE(a_.hub().MayHaveRestamped(a_.topic(), "/a/x", 11));
  a_.Follow();
  EXPECT_THAT(Drain(), ElementsAre("1@12 /a/y=1"));
  EXPECT_FALSE(a_.hub().MayHaveRestamped(a_.topic(), "/a/y", 12));
}

TEST_F(Following, ARepeatedDifferenceWaitsAndNoProgressOvertakesIt) {
  a_.SetOverride({{"/a/x", "mine"}});
  a_.WriteAndFollow({});
  Watch(11);
  EXPECT_TRUE(stream_->has_held_watches());
  stream_->NotifyProgress();
  EXPECT_THAT(Drain(), IsEmpty());
  stream_->RequestProgress();
  EXPECT_THAT(Drain(), ElementsAre("1@10 /a/x=mine", "-1@11"));
  EXPECT_THAT(Resume(12), IsEmpty());
}

TEST_F(Following, AClientThatSendsAProbeGetsOnlyTheClustersEvents) {
  a_.SetOverride({{"/a/x", "mine"}});
  Watch(11);
  etcdserverpb::WatchMark probe;
  probe.set_watch_id(1);
  stream_->RequestBookmark(probe);
  stream_->Release();
  EXPECT_THAT(Drain(), ElementsAre("1@10"));
  a_.SetOverride({});
  EXPECT_THAT(Drain(), ElementsAre("1@10 canceled 11"));
}

TEST_F(Following, AWatchByTokenGetsNothingOfAnotherStoreBeforeItIsAuthorizedAgain) {
  Watch(0, /*is_by_token=*/true);
  a_.Write({{"/a/x", "1"}});
  a_.RestoreCluster(11, 5);
  EXPECT_THAT(Drain(), IsEmpty());
  EXPECT_TRUE(stream_->must_resume());
}

TEST_F(Following, AWatchFromBeforeADamagedFileIsCancelled) {
  a_.WriteAndFollow({{"/a/x", "1"}});
  a_.WriteAndFollow({{"/a/x", ""}});
  a_.WriteAndFollow({});
  std::fstream(a_.path(), std::ios::in | std::ios::out).seekp(12).put('!');
  a_.Restart(13);
  EXPECT_THAT(Resume(12), ElementsAre("1@13 canceled 14"));
}

class FollowingInLittleMemory : public Following {
 protected:
  FollowingInLittleMemory() : Following({.changes_bytes = 1000}) {}
  void ChangeMany(const std::string& value) {
    Values changes;
    for (int i = 0; i < 10; ++i) changes[fmt::format("/a/{}", i)] = value;
    a_.Write(changes);
  }
};

TEST_F(FollowingInLittleMemory, ForgottenDeletionsCancelOnlyAWatchThatNeedsThem) {
  ChangeMany("1");
  a_.Follow();
  Watch();
  ChangeMany("");
  a_.Follow();
  EXPECT_THAT(Drain(), ElementsAre(testing::HasSubstr("/a/9=(was 1)")));
  stream_.reset();
  a_.WriteAndFollow({});
  a_.Restart(13);
  EXPECT_THAT(Resume(12), ElementsAre("1@13 canceled 14"));
  EXPECT_THAT(Resume(13), IsEmpty());
}

TEST_F(FollowingInLittleMemory, WatchesWorkAgainAfterTooLargeAStepBack) {
  ChangeMany("1");
  a_.Follow();
  Watch();
  a_.RestoreCluster(10, 0);
  EXPECT_THAT(Drain(), ElementsAre("1@11 canceled 11"));
  EXPECT_THAT(Resume(11), IsEmpty());
  a_.WriteAndFollow({{"/a/x", "1"}});
  EXPECT_THAT(Drain(), ElementsAre("1@11 /a/x=1"));
}

// A client that reads once, and then applies the events of a watch that it resumes after each
// disconnection.
class ModelClient {
 public:
  // Go's client resumes after its last event, and that of Node.js after the last header.
  ModelClient(FollowedPrefix* prefix, KeySpan keys, bool is_go)
      : prefix_(*prefix), keys_(std::move(keys)), is_go_(is_go), values_(prefix->Read(keys_)) {
    Connect();
    Receive(1);
  }

  void Disconnect() { stream_.reset(); }
  void RequestProgress() {
    if (stream_.has_value()) stream_->RequestProgress();
  }
  void Receive(size_t responses) {
    if (!stream_.has_value()) Connect();
    stream_->Release();
    for (WatchResponse response; responses-- > 0 && stream_->Next(&response);) Apply(response);
  }
  void ExpectToCatchUp() {
    Receive(SIZE_MAX);
    EXPECT_EQ(values_, prefix_.Read(keys_));
  }

 private:
  void Connect() {
    WatchCreateRequest request;
    request.set_key(keys_.begin);
    request.set_range_end(keys_.end);
    request.set_start_revision(next_);
    stream_.emplace(&prefix_.hub(), [] {});
    stream_->FollowReads(/*is_by_token=*/false);
    ASSERT_TRUE(stream_->Create(prefix_.topic(), 1, request).ok());
  }
  void Apply(const WatchResponse& response) {
    ASSERT_FALSE(response.canceled());
    const int64_t header = response.header().revision();
    for (const mvccpb::Event& event : response.events()) {
      EXPECT_GE(RevisionOf(event), next_ - 1);
      EXPECT_LE(RevisionOf(event), header);
      if (event.type() == mvccpb::Event::PUT) {
        values_[event.kv().key()] = event.kv().value();
      } else {
        values_.erase(event.kv().key());
      }
      next_ = RevisionOf(event) + 1;
    }
    EXPECT_GE(header, next_ - 1);
    if (!is_go_ || (!response.created() && response.events().empty())) next_ = header + 1;
    if (next_ == 0) next_ = header;
  }

  FollowedPrefix& prefix_;
  const KeySpan keys_;
  const bool is_go_;
  Values values_;
  int64_t next_ = 0;
  std::optional<WatchHub::Stream> stream_;
};

Values RandomChanges(base::Rng& rng, size_t at_least) {
  Values changes;
  for (size_t count = at_least + rng.Below(3); count > 0; --count) {
    // A large value splits a difference into several responses.
    const std::string value(rng.OneIn(40) ? kWatchResponseBytes : 1, "abc"[rng.Below(3)]);
    changes[fmt::format("/a/{}", "xyzuvw"[rng.Below(6)])] = rng.OneIn(3) ? "" : value;
  }
  return changes;
}

void TakeRandomStep(base::Rng& rng, FollowedPrefix& a, std::deque<ModelClient>& clients) {
  ModelClient& client = clients[rng.Below(clients.size())];
  const auto earlier = [&rng](int64_t revision) {
    return std::max<int64_t>(10, revision - static_cast<int64_t>(rng.Below(4)));
  };
  const uint64_t step = rng.Below(26);
  if (step >= 23) {
    for (ModelClient& one : clients) one.Disconnect();
  }
  if (step < 6) return a.Write(RandomChanges(rng, 0));
  if (step < 10) return a.Follow();
  if (step < 13) return client.Receive(1 + rng.Below(2));
  switch (step) {
    case 13:
      return a.FullSync();
    case 14:
      return a.SetOverride(RandomChanges(rng, 0));
    case 15:
      return a.SetTrial(RandomChanges(rng, 0));
    case 16:
      return a.ShowDefaults(rng.OneIn(4));
    case 17:
      return a.RestoreCluster(earlier(a.head()), static_cast<int>(rng.Below(2) * 6));
    case 18:
      return client.RequestProgress();
    case 19:
    case 20:
      return client.Disconnect();
    case 21:
    case 22:
      return client.ExpectToCatchUp();
    case 23:
      return a.Reload();
    case 24:
      return a.Restart(earlier(a.served()));
    default:
      return a.Restart(earlier(a.head()), RandomChanges(rng, 0));
  }
}

TEST(FollowingModel, AClientThatAppliesItsEventsHasWhatAReadReturns) {
  for (const uint64_t seed : TestSeeds(60)) {
    SCOPED_TRACE(fmt::format("seed {}", seed));
    base::Rng rng(seed);
    FollowedPrefix a({.buffer_bytes = rng.OneIn(2) ? 2000 : kEventBufferBytes});
    std::deque<ModelClient> clients;
    for (int step = 0; step < 150 && !HasFailure(); ++step) {
      SCOPED_TRACE(fmt::format("step {}", step));
      if (step % 25 == 0) {
        clients.emplace_back(&a, rng.OneIn(3) ? KeySpan::Of("/a/x", "") : KeySpan::OfPrefix("/a/"),
                             rng.OneIn(2));
      }
      TakeRandomStep(rng, a, clients);
    }
    for (ModelClient& client : clients) client.ExpectToCatchUp();
    if (HasFailure()) return;
  }
}

}  // namespace
}  // namespace holdfast::agent
