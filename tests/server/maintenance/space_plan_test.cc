#include "server/maintenance/space_plan.h"

#include <gtest/gtest.h>

#include <vector>

namespace holdfast::server {
namespace {

TEST(PlanSpace, GivesUpTheLogThenDeadRecordsThenOldHistoryAndRecentHistoryLast) {
  struct Row {
    const char* what;
    SpaceUse use;  // Room, margin, log, dead records, old history, recent history, dispensable.
    SpacePlan plan;
  };
  const std::vector<Row> rows = {
      {"an unknown disk", {}, {}},
      {"two margins of room", {200, 100, 50, 50, 50, 500}, {}},
      {"the log is enough", {150, 100, 50, 50, 50, 500}, {true}},
      {"dead records follow", {149, 100, 50, 50, 50, 500}, {true, true}},
      {"a step without gain is left out", {150, 100, 0, 50, 50, 500}, {false, true}},
      {"only as much old history as needed", {80, 100, 50, 50, 50, 500}, {true, true, 20}},
      {"one margin saves recent history", {50, 100, 0, 0, 50, 500}, {false, false, 50}},
      {"recent history goes last", {49, 100, 0, 0, 50, 500}, {false, false, 50, 101}},
      {"writes wait for the dead records of a deletion", {-10, 100, 0, 300, 0, 300}, {false, true}},
      {"recent history would not help", {-500, 100, 0, 0, 0, 500}, {}},
      {"it would just help", {-499, 100, 0, 0, 0, 500}, {false, false, 0, 500}},
      {"the history is below its floor", {10, 100, 0, 0, 0, -5}, {}},
      {"a minority frees only its own", {-90, 100, 50, 50, 50, 500, true}, {true, true}}};
  for (const Row& row : rows) EXPECT_EQ(PlanSpace(row.use), row.plan) << row.what;
}

}  // namespace
}  // namespace holdfast::server
