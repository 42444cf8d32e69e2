// A mirror of /a/ in virtual time, and a store whose keys the test changes revision by revision.
#pragma once

#include <map>
#include <string>
#include <utility>
#include <vector>

#include "tests/client/mirror_set_fixture.h"

namespace holdfast::test {

inline constexpr absl::Duration kProven = absl::Seconds(70);  // past its probation

class GuardedTest : public MirrorSetTest {
 protected:
  GuardedTest() {
    uplinks_->on_load = [this](Line& to, const Line::Load& load) {
      const bool same =
          load.request.revision() == revision_ && load.request.incarnation() == incarnation_;
      AnswerLoad(to, load, same ? v1::LoadHead::RESUME : v1::LoadHead::SNAPSHOT,
                 same ? Records() : Records(store_.begin(), store_.end()));
    };
    uplinks_->on_request = [this](Line& to, const WatchRequest& request) {
      if (request.has_holdfast_mark()) AnswerMark(to, request);
    };
  }
  using Records = std::vector<std::pair<std::string, std::string>>;

  void Begin(Policy policy = Policy::FailStatic()) {
    Open({{"/a/", std::move(policy)}});
    ASSERT_TRUE(opened_.ok()) << opened_;
    scheduler_->Advance(absl::Seconds(12));
  }
  void Restart() {
    Close();
    Begin();
  }
  // One revision. An empty value deletes.
  void Commit(const Records& changes, absl::Duration then = absl::Seconds(1)) {
    ++revision_;
    WatchResponse response;
    response.set_watch_id(1);
    for (const auto& [key, value] : changes) {
      mvccpb::Event* event = response.add_events();
      event->set_holdfast_decision(is_decision_);
      event->mutable_kv()->set_key(key);
      event->mutable_kv()->set_mod_revision(static_cast<int64_t>(revision_));
      if (value.empty()) {
        event->set_type(mvccpb::Event::DELETE);
        store_.erase(key);
      } else {
        event->mutable_kv()->set_value(value);
        store_[key] = value;
      }
    }
    line().sink.lock()->OnWatch(line().number, response);
    scheduler_->Advance(then);
  }
  // The same as a push, a revert, a rollback or an undo.
  void Decide(const Records& changes) {
    is_decision_ = true;
    Commit(changes);
    is_decision_ = false;
  }
  static Records Keys(int from, int to, const std::string& value) {
    Records records;
    for (int i = from; i < to; ++i) records.emplace_back("/a/" + std::to_string(1000 + i), value);
    return records;
  }
  static std::string File(size_t bytes) { return std::string(bytes, 'x'); }

  // Whether the newest revision is what is served.
  bool Taken() {
    const auto served = mirror().Snapshot();
    if (!served.ok() || served->fresh.superseded()) return false;
    std::map<std::string, std::string> records;
    for (const Entry& entry : served->value.Entries()) records[entry.key] = entry.value;
    return records == store_;
  }

  std::map<std::string, std::string> store_;
  bool is_decision_ = false;
};

}  // namespace holdfast::test
