// The base fixture of the mirror tests. It runs a MirrorSet, which manages all mirrors of one
// client, in virtual time and without a network. A scripted member responds to the loads (requests
// for a snapshot of a prefix) and freshness probes. After Serve, it behaves like a healthy member
// until the test changes that.
//
// A mirror is a client's local copy of a prefix. With a freshness probe it asks a member how old
// that copy is, and the response is called a bookmark.
#pragma once

#include <gtest/gtest.h>
#include <stdlib.h>

#include <algorithm>
#include <atomic>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "client/mirror/mirror_set.h"
#include "tests/client/mirror_world.h"
#include "tests/scratch_dir.h"

namespace holdfast::test {

// Counts how often each thread reads it, which is a measure of that thread's work.
class CountedClock : public base::FakeClock {
 public:
  static inline thread_local uint64_t samples = 0;

  base::ClockSample Sample() const override {
    ++samples;
    return FakeClock::Sample();
  }
};

using etcdserverpb::WatchRequest;
using etcdserverpb::WatchResponse;

// The member's initial incarnation, which is the id of one history of the cluster's data.
inline constexpr uint64_t kIncarnation = 77;

class MirrorSetTest : public testing::Test {
 protected:
  MirrorSetTest() : clock_(std::make_shared<CountedClock>()) {
    scheduler_ = std::make_shared<VirtualScheduler>(clock_.get());
    uplinks_ = std::make_shared<ScriptedUplinks>(scheduler_.get());
  }
  ~MirrorSetTest() override {
    if (set_ != nullptr) Close();
  }

  // Gives the mirrors that are opened afterwards a disk cache in a temporary directory.
  void EnableDiskCache() { dir_ = NewScratchDir(); }

  // Creates and opens the mirrors. The result is stored in `opened_`. `endpoints` is the number of
  // members that the client knows.
  void Open(std::vector<PrefixOptions> prefixes, int endpoints = 3) {
    CreateMirrorSet(std::move(prefixes), endpoints);
    // MirrorSet::Open waits for the tasks that it posts, and only this thread runs the scheduler.
    // The call therefore needs another thread.
    done_ = false;
    std::thread opener([this] {
      opened_ = set_->Open();
      done_ = true;
    });
    while (!done_) scheduler_->Drain();
    opener.join();
    scheduler_->Drain();
  }
  // Creates `set_` without opening it.
  void CreateMirrorSet(std::vector<PrefixOptions> prefixes, int endpoints = 3) {
    for (PrefixOptions& one : prefixes) {
      if (dir_.empty()) one.policy.MemoryOnly();
      one.policy.StartupWait(absl::ZeroDuration());
      if (with_defaults_) one.policy.Defaults({{.key = one.prefix + "default", .value = "1"}});
    }
    internal::MirrorSet::Options options;
    for (int i = 0; i < endpoints; ++i) {
      options.endpoints.push_back({endpoint_stem_ + std::to_string(i), ""});
    }
    options.prefixes = std::move(prefixes);
    options.clock = clock_;
    options.seed = 1;
    options.timing = timing_;
    options.observer = observer_;
    options.disk_dir = dir_;
    options.stores = &stores_;
    options.hosting.start_empty = start_empty_;
    options.log = log_;
    options.surroundings = {.clock = clock_,
                            .wall =
                                [clock = clock_, wall = wall_at_boot_] {
                                  internal::WallReading reading = wall;
                                  reading.now += absl::Nanoseconds(clock->Sample().boot_ns);
                                  return reading;
                                },
                            .boot_id = boot_id_,
                            .time_namespace = ""};
    set_ = std::make_shared<internal::MirrorSet>(std::move(options), scheduler_, uplinks_);
  }
  void Close() {
    done_ = false;
    std::thread closer([this] {
      set_->Close();
      done_ = true;
    });
    while (!done_) scheduler_->Drain();
    closer.join();
    set_.reset();
  }

  // Returns the client's most recent connection.
  // REQUIRES: it has made one.
  Line& line() { return *uplinks_->lines.back(); }
  // Returns how many connections the client has made.
  size_t connects() const { return uplinks_->lines.size(); }
  // REQUIRES: `set_` has a mirror for `prefix`.
  internal::MirrorImpl& mirror(std::string_view prefix = "/a/") { return *set_->Find(prefix); }

  // Makes the member behave like a healthy one at `revision`. Each prefix holds one key, PREFIX +
  // "k", with the value "v".
  void Serve(uint64_t revision = 10) {
    revision_ = revision;
    uplinks_->on_load = [this](Line& to, const Line::Load& load) {
      if (load.request.revision() == revision_ && load.request.incarnation() == incarnation_) {
        return RespondToLoad(to, load, v1::LoadHead::RESUME, {});
      }
      RespondToLoad(to, load, v1::LoadHead::SNAPSHOT, {{load.request.prefix() + "k", "v"}});
    };
    uplinks_->on_request = [this](Line& to, const WatchRequest& request) {
      if (request.has_holdfast_mark()) RespondToProbe(to, request);
    };
  }
  // Completes `load` on the connection `to`, at `revision_`. `kind` is SNAPSHOT to send `records`
  // as the whole prefix, or RESUME to let the mirror keep its data.
  void RespondToLoad(Line& to, const Line::Load& load, v1::LoadHead::Kind kind,
                     const std::vector<std::pair<std::string, std::string>>& records) {
    to.answered = true;
    v1::LoadResponse head;
    head.mutable_head()->set_kind(kind);
    head.mutable_head()->set_revision(revision_);
    head.mutable_head()->set_incarnation(incarnation_);
    head.mutable_head()->set_cluster_id(7);
    head.mutable_head()->set_epoch(epoch_);
    head.set_last(records.empty());
    const auto sink = to.sink.lock();
    sink->OnLoadPart(to.number, load.feed, head);
    if (!records.empty()) {
      v1::LoadResponse part;
      for (const auto& [key, value] : records) {
        mvccpb::KeyValue* kv = part.add_records();
        kv->set_key(key);
        kv->set_value(value);
        kv->set_mod_revision(static_cast<int64_t>(written_at_.value_or(revision_)));
        kv->set_version(1);
        AddExtraFields(kv);
      }
      part.set_last(true);
      sink->OnLoadPart(to.number, load.feed, part);
    }
    sink->OnLoadEnd(to.number, load.feed, {absl::OkStatus(), std::nullopt, load_age_});
  }
  void AddExtraFields(mvccpb::KeyValue* kv) const {
    if (const auto extra = extra_fields_.find(kv->key()); extra != extra_fields_.end())
      kv->MergeFrom(extra->second);
  }
  // Sends a bookmark with `revision_`, `age_` and `cluster_time_`.
  void RespondToProbe(Line& to, const WatchRequest& request) {
    WatchResponse response;
    response.set_watch_id(request.holdfast_mark().watch_id());
    auto* bookmark = response.mutable_holdfast_bookmark();
    bookmark->set_nonce(request.holdfast_mark().nonce());
    bookmark->set_delivered_revision(static_cast<int64_t>(revision_));
    bookmark->set_incarnation(incarnation_);
    bookmark->set_epoch(epoch_);
    bookmark->set_rollouts(rollouts_);
    if (cluster_time_ != nullptr) {
      v1::BookmarkExtension extension;
      extension.set_time_ms(absl::ToUnixMillis(cluster_time_()));
      bookmark->MergeFromString(extension.SerializeAsString());
    }
    if (age_.has_value()) {
      bookmark->set_age_us(static_cast<uint64_t>(absl::ToInt64Microseconds(*age_)));
    }
    to.sink.lock()->OnWatch(to.number, response);
  }
  // Sends a put on the watch with the id `watch`, and raises `revision_` to `revision`.
  void SendEvent(Line& to, int64_t watch, const std::string& key, const std::string& value,
                 uint64_t revision) {
    WatchResponse response;
    response.set_watch_id(watch);
    mvccpb::Event* event = response.add_events();
    event->mutable_kv()->set_key(key);
    event->mutable_kv()->set_value(value);
    event->mutable_kv()->set_mod_revision(static_cast<int64_t>(revision));
    revision_ = std::max(revision_, revision);
    to.sink.lock()->OnWatch(to.number, response);
  }
  // Ends the watch stream of the connection `to` with the status `why`.
  void FailWatch(Line& to, const absl::Status& why) { to.sink.lock()->OnWatchEnd(to.number, why); }
  // Makes every load fail with UNAVAILABLE, and stops responding to freshness probes.
  void RefuseAll() {
    uplinks_->on_request = nullptr;
    uplinks_->on_load = [](Line& to, const Line::Load& load) {
      to.sink.lock()->OnLoadEnd(to.number, load.feed, {absl::UnavailableError("refused")});
    };
  }
  // Returns the mirror's value of `key`, "none" if the key is absent, or "error" if the read fails.
  std::string Value(const std::string& key) {
    const auto read = mirror(key).Get(key);
    return !read.ok() ? std::string("error") : read->value ? read->value->value : "none";
  }

  std::shared_ptr<base::FakeClock> clock_;
  std::shared_ptr<VirtualScheduler> scheduler_;
  std::shared_ptr<ScriptedUplinks> uplinks_;
  internal::SeenStores stores_;
  std::shared_ptr<internal::MirrorSet> set_;
  absl::Status opened_;
  std::atomic<bool> done_ = false;
  uint64_t revision_ = 10;  // The member's current revision.
  // The mod revision of the keys in a snapshot. The default is revision_.
  std::optional<uint64_t> written_at_;
  uint64_t incarnation_ = kIncarnation;
  uint64_t epoch_ = 0;  // The epoch that the member reports for any revision.
  // Sent as WatchBookmark.rollouts, which is not 0 while a staged rollout is in progress.
  int64_t rollouts_ = 0;
  // The ages that bookmarks and completed loads report. With nullopt, they report none.
  std::optional<absl::Duration> age_ = absl::Milliseconds(100);
  std::optional<absl::Duration> load_age_;
  // Fields that the member adds to the records of these keys, such as an expiry.
  std::map<std::string, mvccpb::KeyValue> extra_fields_;
  std::function<absl::Time()> cluster_time_;  // If it is null, bookmarks report no time.
  // These three describe the machine of the mirrors that are opened afterwards.
  internal::WallReading wall_at_boot_ = {.now = absl::UnixEpoch()};
  std::string boot_id_ = "boot";
  std::string endpoint_stem_ = "member";  // An endpoint is this with a number.
  internal::MirrorTiming timing_;
  std::shared_ptr<Observer> observer_;
  decltype(internal::MirrorSet::Options::log) log_;
  // Whether each policy gets a fallback value, which is "1" for the key PREFIX + "default".
  bool with_defaults_ = true;
  bool start_empty_ = false;
  // The directory of the disk cache. If it is empty, the mirrors are memory-only.
  std::string dir_;
};

}  // namespace holdfast::test
