// Tests how the agent serves watches from its event buffers (Agent W1 to W5), first rule by rule
// and then against a model.
#include <cstdlib>
#include <map>
#include <optional>

#include <gmock/gmock.h>

#include "agent/mirror/prefix_summaries.h"
#include "base/rng.h"
#include "client/common/claim.h"
#include "tests/agent/watch_world.h"
#include "tests/seed.h"

namespace holdfast::agent {
namespace {

using etcdserverpb::WatchCreateRequest;
using etcdserverpb::WatchResponse;
using testing::ElementsAre;
using testing::IsEmpty;

class Hub : public testing::Test {
 protected:
  // Creates a watch and consumes its `created` response.
  void Watch(const FakePrefix& prefix, int64_t id, const WatchCreateRequest& request) {
    ASSERT_TRUE(stream_.Create(prefix.topic(), id, request).ok());
    WatchResponse created;
    ASSERT_TRUE(stream_.Next(&created) && created.created());
  }

  WatchHub hub_;
  int wakes_ = 0;
  WatchHub::Stream stream_{&hub_, [this] { ++wakes_; }};
};

TEST_F(Hub, AnEventIsDeliveredOnlyAfterItsUpdateIsAccepted) {
  FakePrefix a(&hub_);
  ASSERT_TRUE(stream_.Create(a.topic(), 1, PrefixWatchRequest("/a/")).ok());
  EXPECT_THAT(DrainResponses(stream_), ElementsAre("1@10 created"));
  a.Send("/a/x", "1");
  const FakePrefix::Update first = a.Candidate();
  a.Send("/a/y", "2");
  EXPECT_THAT(DrainResponses(stream_), IsEmpty());
  a.Accept(first);
  EXPECT_THAT(DrainResponses(stream_), ElementsAre("1@11 /a/x=1"));
  a.Reject();
  EXPECT_THAT(DrainResponses(stream_), IsEmpty());
  a.Send("/a/z", "what y needs");
  a.Accept();
  EXPECT_THAT(DrainResponses(stream_), ElementsAre("1@13 /a/y=2 /a/z=what y needs"));
  EXPECT_EQ(wakes_, 2);
}

TEST_F(Hub, AMirrorResumesIfTheBufferReachesBackAndItsDigestFits) {
  FakePrefix a(&hub_);
  const auto digest_now = [&a] {
    return internal::StoreRecords{a.Candidate().records}.Digest().ToBytes();
  };
  PrefixSummaries summaries(&hub_, a.topic());
  const auto resumes = [&](int64_t revision, const std::string& digest,
                           const char* prefix = "/a/") {
    const auto candidate = a.Candidate();
    const Position now = a.position();
    const RecordSummary summary = summaries.Of(prefix, {candidate.records}, now);
    const auto earlier =
        hub_.SummaryAt(a.topic(), KeySpan::OfPrefix(prefix), summary, now, revision);
    return earlier.has_value() && earlier->digest.ToBytes() == digest;
  };
  a.Send({{"/a/in/x", "1"}, {"/a/in/y", "1"}});
  a.Accept();
  const std::string at_11 = digest_now();
  a.Send({{"/a/in/x", "2"}, {"/a/out", "1"}});
  a.Accept();
  const std::string at_12 = digest_now();
  EXPECT_TRUE(resumes(11, at_11));
  a.Send("/a/in/y", "");
  a.Send("/a/in/x", "3");
  a.Accept();
  EXPECT_TRUE(resumes(11, at_11));
  EXPECT_TRUE(resumes(12, at_12));
  EXPECT_TRUE(resumes(11, at_11, "/a/in/"));
  EXPECT_FALSE(resumes(12, at_11)) << "it is from another history";
  a.Override("/a/out");
  const std::string at_14 = digest_now();
  a.Send("/a/in/x", "");
  a.Accept();
  EXPECT_FALSE(resumes(11, at_11)) << "the buffer begins later";
  EXPECT_FALSE(resumes(14, at_14)) << "it has the agent's override";
}

TEST_F(Hub, EventsOutOfOrderCancelTheWatchButDoNotStopTheAgent) {
  FakePrefix a(&hub_);
  Watch(a, 1, PrefixWatchRequest("/a/"));
  a.Skip(-1);
  a.Send("/a/x", "has the revision of the load");
  a.Send("/a/y", "1");
  a.Accept();
  EXPECT_THAT(DrainResponses(stream_), ElementsAre("1@11 canceled 12"));
  Watch(a, 2, PrefixWatchRequest("/a/"));
  a.Send("/a/z", "2");
  a.Accept();
  EXPECT_THAT(DrainResponses(stream_), ElementsAre("2@12 /a/z=2"));
}

TEST_F(Hub, ARejectedValueIsNeverDeliveredNorFetchedFromAMember) {
  FakePrefix a(&hub_);
  Watch(a, 1, PrefixWatchRequest("/a/"));
  a.Send("/a/x", "poison");
  a.Reject();
  a.Send("/a/x", "good");
  a.Accept();
  EXPECT_THAT(DrainResponses(stream_), ElementsAre("1@12 canceled 13"));
  EXPECT_FALSE(stream_.NeedsMember(a.topic(), 11));
  Watch(a, 2, PrefixWatchRequest("/a/", 11));
  EXPECT_THAT(DrainResponses(stream_), ElementsAre("2@12 canceled 13"));
}

TEST_F(Hub, AnUnvalidatedValueCancelsWatchesOnlyIfThePrefixHasACheck) {
  FakePrefix checked(&hub_, /*checked=*/true);
  FakePrefix plain(&hub_);
  WatchCreateRequest with_previous = PrefixWatchRequest("/b/");
  with_previous.set_prev_kv(true);
  Watch(checked, 1, PrefixWatchRequest("/a/"));
  Watch(plain, 2, with_previous);
  for (const char* value : {"1", "2", "", "3"}) {
    checked.Send("/a/x", value);
    plain.Send("/b/x", value);
  }
  checked.Accept();
  plain.Accept();
  plain.Send("/b/x", "4");
  plain.Accept();
  EXPECT_THAT(DrainResponses(stream_),
              ElementsAre("1@14 canceled 15",
                          "2@15 /b/x=1 /b/x=2(was 1) /b/x=(was 2) /b/x=3 /b/x=4(was 3)"));
}

TEST_F(Hub, AFullSyncCancelsEarlierWatchesAndANewIncarnationCancelsAll) {
  FakePrefix a(&hub_);
  Watch(a, 1, PrefixWatchRequest("/a/"));
  Watch(a, 2, PrefixWatchRequest("/a/", 21));
  a.Load(10);
  a.Accept();
  EXPECT_THAT(DrainResponses(stream_), IsEmpty()) << "nothing lies between";
  a.Load(20);
  a.Accept();
  EXPECT_THAT(DrainResponses(stream_), ElementsAre("1@20 canceled 21"));
  EXPECT_TRUE(stream_.NeedsMember(a.topic(), 20));
  EXPECT_FALSE(stream_.NeedsMember(a.topic(), 21));
  EXPECT_FALSE(stream_.NeedsMember(a.topic(), 0));
  a.Load(5, /*incarnation=*/2);
  a.Accept();
  EXPECT_THAT(DrainResponses(stream_), ElementsAre("2@5 canceled 6"));
}

TEST_F(Hub, AnOverrideAndEventsOfItsKeysCancelWatches) {
  FakePrefix a(&hub_);
  Watch(a, 1, PrefixWatchRequest("/a/"));
  a.Override("/a/x");
  EXPECT_THAT(DrainResponses(stream_), ElementsAre("1@10 canceled 11"));
  Watch(a, 2, PrefixWatchRequest("/a/"));
  a.Send("/a/y", "1");
  a.Accept();
  EXPECT_THAT(DrainResponses(stream_), ElementsAre("2@11 /a/y=1"));
  a.Send("/a/x", "hidden");
  a.Accept();
  EXPECT_THAT(DrainResponses(stream_), ElementsAre("2@12 canceled 13"));
}

TEST_F(Hub, BufferOverflowCancelsOnlyWatchesThatMissEvents) {
  FakePrefix a(&hub_, /*checked=*/false, /*buffer_bytes=*/2000);
  Watch(a, 1, PrefixWatchRequest("/a/busy"));
  Watch(a, 2, PrefixWatchRequest("/a/idle"));
  for (int i = 0; i < 20; ++i) {
    a.Send("/a/busy", "v");
    a.Accept();
  }
  a.Send("/a/idle", "v");
  a.Accept();
  EXPECT_THAT(DrainResponses(stream_),
              ElementsAre(testing::StartsWith("1@31 canceled"), "2@31 /a/idle=v"));
}

TEST_F(Hub, ProgressIsNeitherAheadOfAWatchNorBehindOne) {
  FakePrefix a(&hub_);
  FakePrefix b(&hub_);
  Watch(a, 1, PrefixWatchRequest("/a/"));
  Watch(b, 2, PrefixWatchRequest("/b/"));
  a.Send("/a/x", "not judged yet");
  stream_.RequestProgress();
  EXPECT_THAT(DrainResponses(stream_), ElementsAre("-1@10"));
  stream_.RequestProgress();
  a.Accept();
  EXPECT_THAT(DrainResponses(stream_), ElementsAre("1@11 /a/x=not judged yet", "1@11", "2@10"));
  b.Skip(1);
  b.Accept();
  Watch(a, 3, PrefixWatchRequest("/a/", 100));
  stream_.RequestProgress();
  EXPECT_THAT(DrainResponses(stream_), ElementsAre("1@11", "2@11"))
      << "the third would resume too early";
  stream_.Cancel(3);
  stream_.SetHasForwardedWatches(true);
  stream_.RequestProgress();
  EXPECT_THAT(DrainResponses(stream_), ElementsAre("3@11 canceled 0", "1@11", "2@11"));
}

TEST_F(Hub, ALargeRevisionStaysWholeAndABookmarkBeforeTheRestHasNoAge) {
  FakePrefix a(&hub_);
  WatchCreateRequest in_fragments = PrefixWatchRequest("/a/");
  in_fragments.set_fragment(true);
  Watch(a, 1, PrefixWatchRequest("/a/"));
  const std::string large(size_t{900} << 10, 'v');
  a.Send({{"/a/1", large}, {"/a/2", large}, {"/a/3", large}});
  a.Send("/a/4", "v");
  const auto clock = std::make_shared<base::FakeClock>();
  a.Accept(a.Candidate(), internal::FreshnessAccess::Make(
                              {clock->Sample(), absl::Seconds(2), Proof::kProven}, clock, 0));
  etcdserverpb::WatchMark probe;
  probe.set_watch_id(1);
  WatchResponse response;
  for (const auto& [events, delivered, aged] :
       {std::tuple(3, 11, false), std::tuple(1, 12, true)}) {
    stream_.RequestBookmark(probe);
    ASSERT_TRUE(stream_.Next(&response));
    EXPECT_EQ(response.events_size(), events);
    ASSERT_TRUE(stream_.Next(&response));
    EXPECT_EQ(response.holdfast_bookmark().delivered_revision(), delivered);
    EXPECT_EQ(response.holdfast_bookmark().age_us() >= 2'000'000, aged);
    EXPECT_EQ(response.holdfast_bookmark().has_age_us(), aged);
  }
  in_fragments.set_start_revision(11);
  Watch(a, 2, in_fragments);
  std::vector<bool> fragments;
  while (stream_.Next(&response)) fragments.push_back(response.fragment());
  EXPECT_THAT(fragments, ElementsAre(true, true, false, false));
}

TEST_F(Hub, ForwardedResponsesDoNotStarveBufferedEvents) {
  FakePrefix a(&hub_);
  Watch(a, 1, PrefixWatchRequest("/a/"));
  a.Send("/a/x", "1");
  a.Accept();
  stream_.Push({});
  EXPECT_THAT(DrainResponses(stream_), ElementsAre("1@11 /a/x=1", "0@0"));
}

TEST_F(Hub, APredecessorsEventsAreUsedOnlyIfTheyLeaveNoGap) {
  FakePrefix old(&hub_);
  for (const char* value : {"1", "2", "3"}) old.Send("/a/x", value);
  old.Accept();
  v1::AgentEstate::Ring saved;
  hub_.SaveForReload(old.topic(), &saved);
  for (const auto& [revision, incarnation, first] :
       {std::tuple(12, 1, 11), std::tuple(14, 1, 15), std::tuple(12, 2, 13)}) {
    FakePrefix next(&hub_);
    next.Load(revision, incarnation);
    next.Accept();
    hub_.Restore(next.topic(), saved);
    Watch(next, 1, PrefixWatchRequest("/a/", 11));
    EXPECT_THAT(DrainResponses(stream_),
                ElementsAre(first == 11 ? "1@12 /a/x=1 /a/x=2"
                                        : fmt::format("1@{} canceled {}", revision, first)));
    stream_.Cancel(1);
    DrainResponses(stream_);
  }
}

TEST_F(Hub, TheBaseRevisionIsServedCompletelyOrNotAtAll) {
  FakePrefix a(&hub_, /*checked=*/true);
  a.Send("/a/x", "loaded");
  a.Load(11);
  a.Accept();
  {
    WatchHub::Stream passing(&hub_, [] {});
    ASSERT_TRUE(passing.Create(a.topic(), 1, PrefixWatchRequest("/a/")).ok());
  }
  Watch(a, 1, PrefixWatchRequest("/a/", 11));
  EXPECT_THAT(DrainResponses(stream_), ElementsAre("1@11 canceled 12"))
      << "it may have had deletions";

  WatchResponse base_events;
  for (const char* key : {"/a/gone", "/a/x"}) {
    mvccpb::KeyValue& kv = *base_events.add_events()->mutable_kv();
    kv.set_key(key);
    kv.set_mod_revision(11);
  }
  base_events.mutable_events(0)->set_type(mvccpb::Event::DELETE);
  hub_.OnBaseEvents(a.topic(), 11, base_events);
  v1::AgentEstate::Ring saved;
  hub_.SaveForReload(a.topic(), &saved);
  FakePrefix successor(&hub_);
  successor.Load(11);
  successor.Accept();
  hub_.Restore(successor.topic(), saved);
  EXPECT_TRUE(stream_.NeedsMember(successor.topic(), 11)) << "a member has prev_kv too";
  WatchCreateRequest request = PrefixWatchRequest("/a/", 11);
  ASSERT_TRUE(stream_.Create(successor.topic(), 2, request).ok());
  request.set_prev_kv(true);
  ASSERT_TRUE(stream_.Create(successor.topic(), 3, request).ok());
  EXPECT_THAT(
      DrainResponses(stream_),
      ElementsAre("2@11 created", "2@11 /a/gone= /a/x=", "3@11 created", "3@11 canceled 12"));
}

TEST_F(Hub, TheCreatedResponseDoesNotRewindAFutureWatch) {
  FakePrefix a(&hub_);
  ASSERT_TRUE(stream_.Create(a.topic(), 1, PrefixWatchRequest("/a/", 15)).ok());
  EXPECT_THAT(DrainResponses(stream_), ElementsAre("1@14 created"));
}

TEST_F(Hub, TheHandoffStateHasTheLastChangeDespiteAnOverride) {
  FakePrefix a(&hub_);
  a.Skip(1);
  a.Override("/a/x");
  v1::AgentEstate::Ring saved;
  hub_.SaveForReload(a.topic(), &saved);
  EXPECT_EQ(saved.changed_at(), 10);
  a.Send("/a/y", "new");
  a.Accept();
  hub_.SaveForReload(a.topic(), &saved);
  EXPECT_EQ(saved.changed_at(), 12);
}

// The model client trusts every response: it assumes that it has all events up to the revision in
// the response's header.
TEST(HubModel, EachEventArrivesOnceAndInOrderOrTheWatchIsCanceled) {
  const uint64_t first_seed = TestSeed();
  size_t events_received = 0;
  size_t lists = 0;
  for (uint64_t seed = first_seed; seed != first_seed + 100; ++seed) {
    SCOPED_TRACE(fmt::format("HOLDFAST_SEED={}", seed));
    base::Rng rng(seed);
    WatchHub hub;
    FakePrefix store(&hub, /*checked=*/rng.Below(4) == 0,
                     /*buffer_bytes=*/5000 + rng.Below(50'000));
    bool woken = false;
    bool idle = true;  // Next has returned false, and the stream has had no request since.
    WatchHub::Stream stream(&hub, [&woken] { woken = true; });
    std::map<int64_t, std::string> history;  // The key of each revision, even if it was not sent.
    struct Client {
      std::string prefix;
      int64_t next;
    };
    std::map<int64_t, Client> clients;
    int64_t accepted = store.head();
    std::optional<FakePrefix::Update> candidate;
    const auto advance_to = [&](Client& client, int64_t through) {
      ASSERT_LE(through, accepted);
      ASSERT_GE(through + 1, client.next) << "it would resume too early";
      for (; client.next <= through; ++client.next) {
        ASSERT_FALSE(history[client.next].starts_with(client.prefix)) << "missed " << client.next;
      }
    };
    for (int step = 0; step < 400 && !HasFailure(); ++step) {
      const std::string key = fmt::format("/{}{}", rng.Below(3), rng.Below(3));
      const uint64_t choice = rng.Below(100);
      if (choice < 30) {
        store.Send(key, rng.Below(4) == 0 ? "" : "v");
        history[store.head()] = key;
      } else if (choice < 36) {
        store.Skip(1);
      } else if (choice < 37) {
        history[store.head() + 1] = key;
        store.Load(store.head() + 1);
      } else if (choice < 60 && !candidate.has_value()) {
        candidate = store.Candidate();
      } else if (choice < 60) {
        if (choice >= 40) accepted = candidate->revision;
        choice < 40 ? store.Reject() : store.Accept(*candidate);
        candidate.reset();
      } else if (choice < 65) {
        const int64_t start =
            rng.Below(2) == 0 ? 0 : accepted + 3 - static_cast<int64_t>(rng.Below(10));
        const std::string prefix = key.substr(0, 1 + rng.Below(3));
        clients[step] = {prefix, start == 0 ? accepted + 1 : start};
        WatchCreateRequest request = PrefixWatchRequest(prefix, start);
        if (prefix == key) request.clear_range_end();
        ASSERT_TRUE(stream.Create(store.topic(), step, request).ok());
        idle = false;
      } else if (choice < 70) {
        stream.RequestProgress();
        idle = false;
      } else if (WatchResponse response; !stream.Next(&response)) {
        for (const auto& [id, client] : clients) {
          // No event may be outstanding.
          if (Client client_copy = client; client_copy.next <= accepted)
            advance_to(client_copy, accepted);
        }
        idle = true;
        woken = false;
      } else {
        ASSERT_TRUE(woken || !idle) << "nobody would have asked for this";
        if (response.canceled()) lists += clients.erase(response.watch_id());
        if (response.canceled() || response.created()) continue;
        for (auto& [id, client] : clients) {
          if (id != response.watch_id() && response.watch_id() != kNoWatchId) continue;
          for (const mvccpb::Event& event : response.events()) {
            advance_to(client, RevisionOf(event) - 1);
            ASSERT_EQ(history[client.next++], event.kv().key());
            ASSERT_TRUE(event.kv().key().starts_with(client.prefix));
            ++events_received;
          }
          advance_to(client, response.header().revision());
        }
      }
    }
  }
  EXPECT_GT(events_received, 1000u);
  EXPECT_GT(lists, 100u);
}

}  // namespace
}  // namespace holdfast::agent
