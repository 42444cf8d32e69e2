// Tests how holdfastctl parses revisions and times as people type them.
#include "ctl/common/moment.h"

#include <string>
#include <utility>

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace holdfast::ctl {
namespace {

// 2025-11-18T11:20:00Z
constexpr int64_t kThen = 1'763'464'800'000;

absl::StatusOr<v1::Moment> MomentThen(std::string_view text) {
  return ParseMoment(text, absl::FromUnixMillis(kThen));
}

TEST(Moment, ANumberIsARevision) {
  EXPECT_EQ(MomentThen(" 4711\r\n").value().revision(), 4711);
  EXPECT_EQ(MomentThen("010").value().revision(), 10);
  EXPECT_EQ(MomentThen("Now ").value().at_case(), v1::Moment::AT_NOT_SET);
}

TEST(Moment, ATimeHasItsZone) {
  for (const char* text :
       {"2025-11-18T11:20:00Z", "2025-11-18t11:20z", " 2025-11-18 11:20 utc ",
        "2025-11-18  11:20:00 GMT", "2025-11-18T12:20:00+01:00", "2025-11-18 12:20:00 +0100",
        "2025-11-18 03:20-08", "2025-11-18T16:50+05:30", "2025-11-18T11:20:00.0009Z"}) {
    EXPECT_EQ(MomentThen(text).value_or(v1::Moment()).unix_ms(), kThen) << text;
  }
}

TEST(Moment, WhatIsPrintedCanBeTyped) {
  EXPECT_EQ(TimeText(kThen + 7), "2025-11-18T11:20:00.007Z");
  EXPECT_EQ(MomentThen(TimeText(kThen + 7)).value().unix_ms(), kThen + 7);
}

TEST(Moment, ASpanCountsBackFromNow) {
  for (const auto& [text, seconds] : {std::pair("10m", 600),
                                      {"10M", 600},
                                      {"10m ago", 600},
                                      {" 10 Minutes  Ago ", 600},
                                      {"1h30m", 5400},
                                      {"1 hour 30 min ago", 5400},
                                      {"1.5h", 5400},
                                      {"0s", 0},
                                      {"2d", 172'800},
                                      {"1 week ago", 604'800},
                                      {"3000ms", 3}}) {
    EXPECT_EQ(MomentThen(text).value_or(v1::Moment()).unix_ms(), kThen - seconds * int64_t{1000})
        << text;
  }
}

TEST(Moment, AnErrorNamesItsCause) {
  const char* const kNone = "not a revision or a time";
  for (const auto& [text, cause] : {std::pair("2025-11-18T11:20:00", "no time zone"),
                                    {"2025-11-18 11:20", "no time zone"},
                                    {"2025-11-18", "is only a date"},
                                    {"0", "out of range"},
                                    {"99999999999999999999", "out of range"},
                                    {"9999w", "too far in the past"},
                                    {"99999999999999999999999999h", "too far in the past"},
                                    {"1969-12-31T00:00Z", "too far in the past"},
                                    {"", kNone},
                                    {"ago", kNone},
                                    {"10 ago", kNone},
                                    {"-5", kNone},
                                    {"-10m", kNone},
                                    {"1.5", kNone},
                                    {"1,5h", kNone},
                                    {"1h30", kNone},
                                    {"3 months ago", kNone},
                                    {"11:20", kNone},
                                    {"25-11-18T11:20Z", kNone},
                                    {"2025-02-30T11:20Z", kNone},
                                    {"2025-11-18 11:20 CET", kNone},
                                    {"infinite-past", kNone},
                                    {"\x1b[2J", "'\\x1b[2J'"}}) {
    EXPECT_THAT(std::string(MomentThen(text).status().message()), testing::HasSubstr(cause))
        << text;
  }
}

}  // namespace
}  // namespace holdfast::ctl
