// A fixture for the tests of a mirror's guards and of its other protections from bad changes. It
// runs a mirror of /a/ in virtual time, against a fake store whose keys the test changes revision
// by revision.
//
// A mirror is a client's local copy of a prefix. Its guards reject an update that deletes too many
// keys or grows the prefix too much. New data is in probation until the process has served it for a
// while. A crash during that time quarantines the change: the next process serves the previous data
// instead.
#pragma once

#include <map>
#include <string>
#include <utility>
#include <vector>

#include "tests/client/mirror_set_fixture.h"

namespace holdfast::test {

// After this time, new data has passed its probation.
inline constexpr absl::Duration kPastProbation = absl::Seconds(70);

class GuardedTest : public MirrorSetTest {
 protected:
  GuardedTest() {
    uplinks_->on_load = [this](Line& to, const Line::Load& load) {
      const bool same =
          load.request.revision() == revision_ && load.request.incarnation() == incarnation_;
      RespondToLoad(to, load, same ? v1::LoadHead::RESUME : v1::LoadHead::SNAPSHOT,
                    same ? Records() : Records(store_.begin(), store_.end()));
    };
    uplinks_->on_request = [this](Line& to, const WatchRequest& request) {
      if (request.has_holdfast_mark()) RespondToProbe(to, request);
    };
  }
  using Records = std::vector<std::pair<std::string, std::string>>;

  // Opens the mirror and lets it run for 12 s. The default policy serves data of any age.
  void Begin(Policy policy = Policy::FailStatic()) {
    Open({{"/a/", std::move(policy)}});
    ASSERT_TRUE(opened_.ok()) << opened_;
    scheduler_->Advance(absl::Seconds(12));
  }
  // Closes the mirror, and opens it again with the default policy.
  void Restart() {
    Close();
    Begin();
  }
  // Commits `changes` as one revision, and then lets the time `then` pass. An empty value deletes
  // its key.
  void Commit(const Records& changes, absl::Duration then = absl::Seconds(1)) {
    Send(changes);
    scheduler_->Advance(then);
  }

  // Like Commit, but the mirror does not examine the changes yet.
  void Send(const Records& changes) {
    ++revision_;
    WatchResponse response;
    response.set_watch_id(1);
    for (const auto& [key, value] : changes) {
      mvccpb::Event* event = response.add_events();
      event->mutable_kv()->set_key(key);
      event->mutable_kv()->set_mod_revision(static_cast<int64_t>(revision_));
      if (value.empty()) {
        event->set_type(mvccpb::Event::DELETE);
        store_.erase(key);
      } else {
        event->mutable_kv()->set_value(value);
        if (keeps_revisions_) extra_fields_[key].set_mod_revision(event->kv().mod_revision());
        AddExtraFields(event->mutable_kv());
        store_[key] = value;
      }
    }
    line().sink.lock()->OnWatch(line().number, response);
  }
  // Returns a record with `value` for each number in [from, to). Number 0 has the key "/a/1000".
  static Records Keys(int from, int to, const std::string& value) {
    Records records;
    for (int i = from; i < to; ++i) records.emplace_back("/a/" + std::to_string(1000 + i), value);
    return records;
  }
  static std::string ValueOfSize(size_t bytes) { return std::string(bytes, 'x'); }

  // Returns whether the mirror serves the store's newest data.
  bool ServesNewest() {
    const auto served = mirror().Snapshot();
    if (!served.ok() || served->fresh.superseded()) return false;
    std::map<std::string, std::string> records;
    for (const Entry& entry : served->value.Entries()) records[entry.key] = entry.value;
    return records == store_;
  }

  std::map<std::string, std::string> store_;  // The keys and values of the fake store.
  // If true, a full sync has the revision at which each key was last sent, and not its own.
  bool keeps_revisions_ = false;
};

}  // namespace holdfast::test
