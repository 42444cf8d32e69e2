// Tests ApprovalTracker, which logs a mirror's changes and finds those that an approval covers. The
// reference is a complete list of events.
#include "client/core/approval_tracker.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <map>
#include <string>
#include <vector>

#include "base/rng.h"
#include "client/versions/version_store.h"
#include "tests/seed.h"

namespace holdfast::internal {
namespace {

constexpr size_t kSmallLog = 4096;  // Holds about 40 events.

// The size of each record in bytes, by key.
using Sizes = std::map<std::string, size_t>;

class ApprovalModel {
 public:
  explicit ApprovalModel(size_t log_bytes) : tracker(log_bytes) {}

  // Changes one key in a new revision. A size of 0 deletes the key.
  void Change(const std::string& key, size_t value_bytes) {
    const uint64_t revision = ++head_.revision;
    std::optional<size_t> bytes;
    if (value_bytes == 0) {
      store_.Delete(key);
    } else {
      store_.Put({.key = key, .value = std::string(value_bytes, 'x'), .mod_revision = revision});
      bytes = key.size() + value_bytes;
    }
    tracker.OnEvent(head_, revision, key, bytes);
    events_.push_back({revision, key, bytes});
  }
  void Build() {
    head_.records = store_.Build(head_.revision);
    ++head_.build;
    tracker.Resolve(served_, head_);
  }
  void Serve() {
    Build();
    served_ = head_.records;
    tracker.OnServed(head_.revision);
    events_.clear();
  }
  void Accept(const ApprovalTracker::Approval& approval) {
    tracker.Add(approval);
    approvals_.push_back(approval);
    Build();
  }
  uint64_t revision() const { return head_.revision; }

  // Returns the sizes that the guards compare an update with.
  Sizes Baseline() const {
    Sizes sizes = Served();
    for (const auto& [key, change] : tracker.approved()) Set(sizes, key, change.bytes);
    return sizes;
  }
  // Returns what Baseline would return if the tracker knew every event.
  Sizes ExactBaseline() const {
    Sizes sizes = Served();
    for (const Event& event : events_) {
      for (const auto& [last, first, prefix] : approvals_) {
        if (event.revision < first || event.revision > last) continue;
        if (event.key.starts_with(prefix)) Set(sizes, event.key, event.bytes);
      }
    }
    return sizes;
  }

  ApprovalTracker tracker;

 private:
  struct Event {
    uint64_t revision;
    std::string key;
    std::optional<size_t> bytes;
  };
  static void Set(Sizes& sizes, const std::string& key, std::optional<size_t> bytes) {
    sizes.erase(key);
    if (bytes.has_value()) sizes[key] = *bytes;
  }
  Sizes Served() const {
    Sizes sizes;
    for (const Entry& one : served_.Entries()) sizes[one.key] = one.key.size() + one.value.size();
    return sizes;
  }

  VersionStore store_;
  Version head_;
  MirrorSnapshot served_;
  std::vector<Event> events_;
  std::vector<ApprovalTracker::Approval> approvals_;
};

// Even with a small log, an approval of everything up to a revision is exact if the log still has
// that revision.
TEST(ApprovalTrackerTest, ApprovedChangesMatchACompleteListOfEvents) {
  for (const uint64_t seed : TestSeeds(40)) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    base::Rng rng(seed);
    const size_t log_bytes = seed % 2 == 0 ? kSmallLog : kChangeLogBytesMax;
    ApprovalModel world(log_bytes);
    uint64_t accepted_to = 0;
    for (int step = 0; step < 400; ++step) {
      for (uint64_t i = 0, batch = 1 + rng.Below(4); i < batch; ++i) {
        world.Change(std::to_string(10 + rng.Below(30)), 10 * rng.Below(4));
      }
      world.Build();
      if (rng.Below(60) == 0) world.Serve();
      if (rng.Below(20) == 0 && world.revision() > accepted_to + 10) {
        // Picks a revision slightly before or after the newest one.
        accepted_to = world.revision() - 5 + rng.Below(10);
        world.Accept({.last = accepted_to,
                      .first = rng.Below(2) == 0 ? 0 : accepted_to - rng.Below(3),
                      .prefix = std::to_string(1 + rng.Below(3)).substr(0, rng.Below(2))});
      }
      ASSERT_EQ(world.Baseline(), world.ExactBaseline()) << "step " << step;
      ASSERT_LE(world.tracker.log_bytes(), log_bytes);
    }
  }
}

TEST(ApprovalTrackerTest, ServingTheDataClearsTheLogAndTheApprovals) {
  ApprovalModel world(kSmallLog);
  world.Change("k", 1);
  world.Accept({.last = 1});
  ASSERT_EQ(world.tracker.approved().size(), 1u);
  world.Serve();
  EXPECT_EQ(world.tracker.log_bytes(), 0u);
  EXPECT_TRUE(world.tracker.approved().empty());
  EXPECT_FALSE(world.tracker.Add({.last = 1}));
}

TEST(ApprovalTrackerTest, InTheGapThePrefixIsApprovedExceptForOlderChanges) {
  ApprovalModel world(kSmallLog);
  world.Change("a/gone", 1);
  world.Serve();
  world.Change("a/older", 1);
  world.Change("a/undone", 1);
  world.Change("a/gone", 0);
  world.Change("b/beside", 1);
  for (int i = 0; i < 100; ++i) world.Change("a/busy", 1);
  world.Build();
  world.Change("a/busy", 1000);
  world.Accept({.last = 3, .first = 3, .prefix = "a/"});
  EXPECT_EQ(world.Baseline(), (Sizes{{"a/undone", 9}, {"a/busy", 7}}));
}

TEST(ApprovalTrackerTest, AnEvictedApprovalIsNotAddedAgain) {
  ApprovalTracker tracker;
  for (uint64_t last = 1; last <= kApprovalsMax + 1; ++last) {
    ASSERT_TRUE(tracker.Add({.last = last}));
  }
  EXPECT_FALSE(tracker.Add({.last = 1}));
  EXPECT_FALSE(tracker.Add({.last = 2}));
  EXPECT_FALSE(tracker.Add({.last = 5000, .first = 5001}));
}

}  // namespace
}  // namespace holdfast::internal
