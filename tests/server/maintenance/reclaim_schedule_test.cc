#include "server/maintenance/reclaim_schedule.h"

#include <gtest/gtest.h>

#include <optional>
#include <vector>

namespace holdfast::server {
namespace {

TEST(ReclaimSchedule, RewritesAQuietStoreIfThatFitsAndCanFreeEnough) {
  struct Look {
    const char* what;
    int64_t second;                 // This is also the store's revision.
    uint64_t files, in_use, spare;  // In MiB.
    int64_t compacted;
    std::optional<uint64_t> rewritten_to;
  };
  const std::vector<Look> looks = {{"the first look", 0, 200, 100, 999, 0, {}},
                                   {"writes go on", 10, 210, 100, 999, 0, {}},
                                   {"less than a quarter is dead", 20, 210, 170, 999, 0, {}},
                                   {"a copy would not fit", 30, 210, 100, 99, 0, {}},
                                   {"quiet", 40, 210, 100, 100, 0, 140},
                                   {"the size has changed", 50, 140, 100, 999, 0, {}},
                                   {"in the pause", 60, 140, 100, 999, 40, {}},
                                   {"tombstones are still needed", 100, 140, 100, 999, 39, {}},
                                   {"they are compacted", 110, 140, 100, 999, 40, 140},
                                   {"nothing more can be freed", 900, 140, 100, 999, 900, {}},
                                   {"another deletion", 910, 140, 1, 999, 900, 1},
                                   {"the size has changed again", 990, 8, 1, 999, 990, {}},
                                   {"a small store", 1000, 8, 1, 999, 990, 1},
                                   {"the size has changed once more", 1100, 2, 1, 999, 1100, {}},
                                   {"too few bytes", 1110, 2, 1, 999, 1100, {}}};
  ReclaimSchedule schedule;
  for (const Look& look : looks) {
    ReclaimSchedule::State state = {absl::Seconds(look.second), look.files << 20, look.in_use << 20,
                                    look.spare << 20,           look.second,      look.compacted};
    ASSERT_EQ(schedule.IsDue(state), look.rewritten_to.has_value()) << look.what;
    if (!look.rewritten_to.has_value()) continue;
    state.now += absl::Seconds(1);
    state.file_bytes = *look.rewritten_to << 20;
    schedule.NoteRewritten(state);
  }
}

TEST(ReclaimSchedule, RewritesABusyStoreIfSpaceIsShortOrMostOfItIsDead) {
  ReclaimSchedule::State state = {.now = {},
                                  .file_bytes = 120 << 20,
                                  .in_use_bytes = 100 << 20,
                                  .revision = 9,
                                  .is_urgent = true};
  ReclaimSchedule schedule;
  EXPECT_EQ(schedule.ReclaimableBytes(state), 20U << 20);
  EXPECT_TRUE(schedule.IsDue(state));
  schedule.NoteRewritten(state);
  EXPECT_FALSE(schedule.IsDue(state)) << "the rewrite has freed nothing";
  state.is_urgent = false;
  state.file_bytes = state.spare_bytes = ReclaimSchedule::kBusyDeadBytesMin;
  EXPECT_FALSE(schedule.IsDue(state));
  state.file_bytes += state.in_use_bytes;
  EXPECT_TRUE(schedule.IsDue(state));
}

}  // namespace
}  // namespace holdfast::server
