// Runs random puts, deletes, leases, compactions, rollbacks and undos, and compares the results
// with a model that is a plain list of states. The search limits are random too, so that results
// come both from a scan of the history and from a scan of the keys, and some rollbacks run in
// batches.
//
// HOLDFAST_SEED=N replays one run.
#include <algorithm>
#include <cstdlib>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include <gtest/gtest.h>

#include "base/rng.h"
#include "server/apply/marker_keys.h"
#include "tests/seed.h"
#include "tests/server/changes/change_world.h"

namespace holdfast::server {
namespace {

using testing::ChangeWorld;
using testing::Contents;
using OptionalRecord = std::optional<Contents::mapped_type>;

OptionalRecord RecordIn(const Contents& contents, const std::string& key) {
  const auto it = contents.find(key);
  return it == contents.end() ? OptionalRecord() : it->second;
}

bool HasLease(const OptionalRecord& record) { return record.has_value() && record->second != 0; }

void SetIn(Contents& contents, const std::string& key, const OptionalRecord& record) {
  contents.erase(key);
  if (record.has_value()) contents[key] = *record;
}

class ModelRun {
 public:
  explicit ModelRun(uint64_t seed) : rng_(seed) {
    for (const char* prefix : {"a/", "a/x/", "b/", "\xff"}) {
      for (const char* name : {"", "1", "2", "3"}) keys_.insert(std::string(prefix) + name);
    }
  }

  void Step() {
    world_.limits = {.events = rng_.OneIn(2) ? rng_.Below(8) : 1000,
                     .kept_bytes = rng_.OneIn(3) ? rng_.Below(400) : 100'000,
                     .batch_keys = rng_.OneIn(2) ? 1 + static_cast<int64_t>(rng_.Below(3)) : 100};
    switch (rng_.Below(12)) {
      case 0:
        return Rollback();
      case 1:
        return Undo();
      case 2:
        return CheckHistory();
      case 3:
        return CheckDiff();
      case 4:
        return RareOperation();
      default:
        return Transaction();
    }
  }

 private:
  struct Scope {
    std::string prefix;
    bool one_key = false;
    bool Has(const std::string& key) const {
      return one_key ? key == prefix : key.starts_with(prefix);
    }
    template <class Request>
    Request As() const {
      Request request;
      request.set_prefix(prefix);
      request.set_one_key(one_key);
      return request;
    }
  };
  struct State {
    Contents contents;
    std::set<std::string> written;  // The keys that this state's revision wrote.
  };

  int64_t newest() const { return std::ssize(states_) - 1; }
  std::string SomeKey() {
    return *std::next(keys_.begin(), static_cast<ptrdiff_t>(rng_.Below(keys_.size())));
  }
  Scope SomeScope() {
    if (rng_.OneIn(5)) return {SomeKey(), true};
    return {SomeKey().substr(0, rng_.Below(5))};
  }
  int64_t SomeRevision(int64_t oldest) {
    return newest() -
           static_cast<int64_t>(rng_.Below(std::min<int64_t>(newest() - oldest + 1, 25)));
  }

  // Adds the store's new state to the model. The last operation must have created at most one
  // revision.
  void Record(std::set<std::string> written = {}) {
    if (world_.revision() == newest()) return;
    ASSERT_EQ(world_.revision(), newest() + 1);
    Contents now = world_.contents();
    for (const std::string& key : keys_) {
      if (RecordIn(now, key) != RecordIn(states_.back().contents, key)) written.insert(key);
    }
    states_.push_back({std::move(now), std::move(written)});
  }

  void Transaction() {
    command::v1::Command command;
    std::set<std::string> named;
    std::set<std::string> put;
    for (uint64_t n = 1 + rng_.Below(5); n > 0; --n) named.insert(SomeKey());
    for (const std::string& key : named) {
      etcdserverpb::RequestOp* const op = command.mutable_txn()->add_success();
      if (rng_.OneIn(3)) {
        op->mutable_request_delete_range()->set_key(key);
        continue;
      }
      put.insert(key);
      op->mutable_request_put()->set_key(key);
      op->mutable_request_put()->set_value(std::string(rng_.Below(3), 'v'));
      if (rng_.OneIn(10)) op->mutable_request_put()->set_lease(lease_);
    }
    ASSERT_TRUE(world_.Apply(command).status.ok());
    Record(put);
  }

  void RareOperation() {
    if (rng_.OneIn(2)) {
      if (lease_ != 0) world_.Run(fmt::format("lease_revoke {{ id: {} }}", lease_));
      Record();
      world_.Run(fmt::format("lease_grant {{ id: {} ttl_s: 60 }}", ++lease_));
    } else if (rng_.OneIn(2) && oldest_ < newest()) {
      oldest_ = SomeRevision(oldest_ + 1);
      world_.Run(fmt::format("compaction {{ revision: {} }}", oldest_));
    } else if (rng_.OneIn(4)) {
      ASSERT_TRUE(world_.store().Defragment(&never_).ok());
    }
  }

  // Previews the request, runs all its batches, and checks both against `wanted`. Returns the last
  // revision.
  int64_t Restore(v1::RestoreRequest request, const Contents& wanted) {
    const int64_t before = newest();
    const auto differing = std::count_if(keys_.begin(), keys_.end(), [&](const std::string& key) {
      return RecordIn(wanted, key) != RecordIn(states_.back().contents, key);
    });
    request.set_in_parts(true);
    request.set_dry_run(true);
    const auto preview = world_.Restore(request);
    CHECK_MSG(preview.ok(), preview.status().ToString());
    EXPECT_EQ(preview->differences_size(), differing);
    EXPECT_EQ(preview->tally().added() + preview->tally().changed() + preview->tally().removed(),
              differing);
    EXPECT_EQ(world_.revision(), before);
    request.set_dry_run(false);
    request.set_seen_revision(rng_.OneIn(2) ? before : 0);
    for (;;) {
      const auto done = world_.Restore(request);
      CHECK_MSG(done.ok(), done.status().ToString());
      Record();
      EXPECT_EQ(done->first_revision(), differing == 0 ? 0 : before + 1);
      const auto rollbacks = ReadRollbackMarkers(*world_.view(), ChangeWorld::kIncarnation);
      EXPECT_EQ(rollbacks.value().size(), done->has_unfinished() ? 1 : 0);
      if (!done->has_unfinished()) break;
      request.set_prefix(done->unfinished().prefix());
      request.set_resume(true);
    }
    EXPECT_EQ(newest() - before, preview->parts());
    EXPECT_EQ(states_.back().contents, wanted);
    return newest();
  }

  void Rollback() {
    const Scope scope = SomeScope();
    const int64_t to = SomeRevision(oldest_);
    const int64_t before = newest();
    Contents wanted = states_.back().contents;
    for (const std::string& key : keys_) {
      const OptionalRecord then = RecordIn(states_[to].contents, key);
      if (scope.Has(key) && !HasLease(then) && !HasLease(RecordIn(wanted, key)))
        SetIn(wanted, key, then);
    }
    auto request = scope.As<v1::RestoreRequest>();
    request.mutable_to()->set_revision(to);
    if (Restore(request, wanted) != before + 1 || rng_.OneIn(2)) return;
    // An undo followed by the undo of that undo leaves the data unchanged.
    v1::RestoreRequest undo;
    undo.set_undo(newest());
    if (Restore(undo, Contents(states_[before].contents)) != before + 2) return;
    undo.set_undo(newest());
    Restore(undo, wanted);
  }

  void Undo() {
    if (oldest_ == newest()) return;
    const Scope scope = SomeScope();
    const int64_t revision = SomeRevision(oldest_ + 1);
    Contents wanted = states_.back().contents;
    bool conflict = false;
    for (const std::string& key : keys_) {
      const OptionalRecord was = RecordIn(states_[revision - 1].contents, key);
      const OptionalRecord left = RecordIn(states_[revision].contents, key);
      const OptionalRecord now = RecordIn(wanted, key);
      if (!scope.Has(key) || was == left || was == now) continue;
      if (HasLease(was) || HasLease(left) || HasLease(now)) continue;
      conflict = conflict || now != left;
      SetIn(wanted, key, was);
    }
    auto request = scope.As<v1::RestoreRequest>();
    request.set_undo(revision);
    if (conflict) {
      request.set_in_parts(true);
      EXPECT_TRUE(absl::IsFailedPrecondition(world_.Restore(request).status()));
      EXPECT_EQ(world_.revision(), newest());
      request.set_force(true);
    }
    Restore(request, wanted);
  }

  void CheckHistory() {
    const Scope scope = SomeScope();
    auto request = scope.As<v1::HistoryRequest>();
    request.set_limit(1 + static_cast<int64_t>(rng_.Below(12)));
    request.set_keys(1 + static_cast<int64_t>(rng_.Below(3)));
    request.set_before(rng_.OneIn(2) ? 0 : SomeRevision(1));
    v1::HistoryResponse wanted;
    for (int64_t at = request.before() != 0 ? request.before() - 1 : newest(); at > oldest_; --at) {
      v1::Revision revision;
      revision.set_revision(at);
      for (const std::string& key : states_[at].written) {
        if (!scope.Has(key)) continue;
        revision.set_count(revision.count() + 1);
        if (revision.keys_size() < request.keys()) FillKey(at, key, revision.add_keys());
      }
      if (revision.count() == 0) continue;
      wanted.set_more(wanted.revisions_size() == request.limit());
      if (wanted.more()) break;
      *wanted.add_revisions() = revision;
    }
    v1::HistoryResponse found = world_.History(request).value();
    found.clear_compact_revision();
    for (v1::Revision& revision : *found.mutable_revisions()) {
      EXPECT_GT(revision.note().at_ms(), 0);
      revision.clear_note();
    }
    EXPECT_EQ(testing::Text(found), testing::Text(wanted)) << testing::Text(request);
  }

  void FillKey(int64_t revision, const std::string& key, v1::Revision::Key* named) const {
    const OptionalRecord was = RecordIn(states_[revision - 1].contents, key);
    const OptionalRecord is = RecordIn(states_[revision].contents, key);
    named->set_key(key);
    named->set_deleted(!is.has_value());
    named->set_existed(was.has_value());
    named->set_size(is.has_value() ? std::ssize(is->first) : 0);
    named->set_size_before(was.has_value() ? std::ssize(was->first) : 0);
    named->set_leased(HasLease(was) || HasLease(is));
  }

  // Checks that the pages of a diff, applied to its first state, produce its second state.
  void CheckDiff() {
    const Scope scope = SomeScope();
    const int64_t from = SomeRevision(oldest_);
    const int64_t to = SomeRevision(oldest_);
    auto request = scope.As<v1::DiffRequest>();
    request.mutable_from()->set_revision(from);
    request.mutable_to()->set_revision(to);
    request.set_limit(1 + static_cast<int64_t>(rng_.Below(4)));
    Contents contents = states_[from].contents;
    int64_t uncounted = 0;
    const auto record = [](bool is, const v1::Difference::Side& side) {
      return is ? OptionalRecord({side.value(), side.lease()}) : OptionalRecord();
    };
    do {
      const v1::DiffResponse page = world_.Diff(request).value();
      uncounted += page.tally().added() + page.tally().changed() + page.tally().removed();
      for (const v1::Difference& one : page.differences()) {
        --uncounted;
        EXPECT_EQ(record(one.has_before(), one.before()), RecordIn(contents, one.key()));
        EXPECT_NE(record(one.has_after(), one.after()), RecordIn(contents, one.key()));
        SetIn(contents, one.key(), record(one.has_after(), one.after()));
      }
      request.set_start_key(page.next_key());
    } while (!request.start_key().empty());
    EXPECT_EQ(uncounted, 0);
    for (const std::string& key : keys_) {
      EXPECT_EQ(RecordIn(contents, key),
                RecordIn(states_[scope.Has(key) ? to : from].contents, key));
    }
  }

  base::Rng rng_;
  ChangeWorld world_;
  std::set<std::string> keys_;
  std::vector<State> states_ = std::vector<State>(2);  // Indexed by revision.
  int64_t oldest_ = 1;
  int64_t lease_ = 0;
  std::atomic<bool> never_ = false;
};

void RunChangeModel(uint64_t seed) {
  SCOPED_TRACE(fmt::format("HOLDFAST_SEED={}", seed));
  ModelRun run(seed);
  for (int step = 0; step < 600 && !::testing::Test::HasFailure(); ++step) run.Step();
}

TEST(ChangeModel, RandomChanges) {
  for (const uint64_t seed : TestSeeds(12)) RunChangeModel(seed);
}

}  // namespace
}  // namespace holdfast::server
