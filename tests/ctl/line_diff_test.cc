// Tests that the diff of two texts is correct for any input, and that its cost is bounded.
#include "ctl/output/line_diff.h"

#include <algorithm>
#include <cstdio>
#include <ctime>
#include <random>
#include <string>
#include <vector>

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "absl/strings/str_split.h"

namespace holdfast::ctl {
namespace {

using Texts = std::vector<std::string>;

Texts LinesOf(const std::string& text) {
  Texts lines = absl::StrSplit(text, '\n');
  if (lines.back().empty()) lines.pop_back();
  return lines;
}

// Applies `diff` as patch does, but requires every line and line number to match exactly.
Texts Patched(const Texts& old, const std::string& diff) {
  Texts out;
  size_t at = 0, old_end = 0, new_end = 0;
  const auto hunk_is_over = [&] { EXPECT_TRUE(at == old_end && out.size() == new_end); };
  for (const std::string& line : LinesOf(diff)) {
    size_t from = 0, removed = 0, to = 0, added = 0;
    if (line[0] == '@') {
      hunk_is_over();
      EXPECT_EQ(std::sscanf(line.c_str(), "@@ -%zu,%zu +%zu,%zu @@", &from, &removed, &to, &added),
                4);
      while (at < (removed == 0 ? from : from - 1)) out.push_back(old.at(at++));
      EXPECT_EQ(out.size(), added == 0 ? to : to - 1);
      old_end = at + removed;
      new_end = out.size() + added;
    }
    if (line[0] == ' ' || line[0] == '-') {
      EXPECT_EQ(old.at(at++), line.substr(1));
    }
    if (line[0] == ' ' || line[0] == '+') out.push_back(line.substr(1));
  }
  hunk_is_over();
  while (at < old.size()) out.push_back(old[at++]);
  return out;
}

size_t EditsIn(const std::string& diff) {
  return std::ranges::count_if(LinesOf(diff),
                               [](const std::string& l) { return l[0] == '+' || l[0] == '-'; });
}

size_t FewestEdits(const Texts& a, const Texts& b) {
  std::vector<std::vector<size_t>> common(a.size() + 1, std::vector<size_t>(b.size() + 1));
  for (size_t i = 0; i < a.size(); ++i) {
    for (size_t j = 0; j < b.size(); ++j) {
      common[i + 1][j + 1] =
          a[i] == b[j] ? common[i][j] + 1 : std::max(common[i][j + 1], common[i + 1][j]);
    }
  }
  return a.size() + b.size() - 2 * common.back().back();
}

class LineDiff : public testing::Test {
 protected:
  LineDiff() : seed_(testing::UnitTest::GetInstance()->random_seed()), random_(seed_) {}

  std::string RandomText(size_t lines, unsigned kinds) {
    std::string text;
    for (size_t i = 0; i < lines; ++i) text += std::string(random_() % kinds, 'x') + "\n";
    return text;
  }

  const int seed_;
  const testing::ScopedTrace trace_{__FILE__, __LINE__,
                                    fmt::format("--gtest_random_seed={}", seed_)};
  std::mt19937 random_;
};

TEST_F(LineDiff, HasThreeLinesAroundEachChange) {
  EXPECT_EQ(UnifiedDiff("same", "same"), "");
  EXPECT_EQ(UnifiedDiff("1\n2\n3\n4\n5\n6\n7\n8\n9", "1\n2\n3\n4\nfive\n6\n7\n8\n9"),
            "@@ -2,7 +2,7 @@\n 2\n 3\n 4\n-5\n+five\n 6\n 7\n 8\n");
  EXPECT_EQ(UnifiedDiff("", "a"), "@@ -0,0 +1,1 @@\n+a\n");
}

TEST_F(LineDiff, MentionsTheLastNewlineOnlyIfItDiffers) {
  EXPECT_EQ(UnifiedDiff("a", "a\nb"), "@@ -1,1 +1,2 @@\n a\n+b\n");
  EXPECT_EQ(UnifiedDiff("a\n", "a"), "@@ -1,1 +1,1 @@\n-a\n+a\n\\ No newline at end of value\n");
}

TEST_F(LineDiff, AppliedItGivesTheNewTextAndIsTheShortest) {
  for (int round = 0; round < 1000 && !HasFailure(); ++round) {
    const unsigned kinds = 1 + random_() % 12;
    std::string before, after;
    for (unsigned piece = random_() % 5; piece > 0; --piece) {
      const std::string both = RandomText(random_() % 10, kinds);
      before += RandomText(random_() % 5, kinds) + both;
      after += RandomText(random_() % 5, kinds) + both;
    }
    const std::string diff = UnifiedDiff(before, after);
    EXPECT_EQ(Patched(LinesOf(before), diff), LinesOf(after)) << diff;
    EXPECT_EQ(EditsIn(diff), FewestEdits(LinesOf(before), LinesOf(after))) << diff;
  }
}

TEST_F(LineDiff, TheWorstTextsCostLittleAndComeOutRight) {
  std::string sparse(200'000, '\n');
  for (size_t i = 1; i < sparse.size(); i += 100) sparse[i] = 'x';
  const std::vector<std::pair<std::string, std::string>> pairs = {
      {RandomText(200'000, 2), RandomText(200'000, 2)},  // Needs too many edits.
      // Has long runs of equal lines on every diagonal.
      {sparse, "x\n" + std::string(200'000, '\n') + "x\n"}};
  for (const auto& [before, after] : pairs) {
    const std::clock_t began = std::clock();
    const std::string diff = UnifiedDiff(before, after);
    // Without a bound, this would take minutes and gigabytes.
    EXPECT_LT(std::clock() - began, 20 * CLOCKS_PER_SEC);
    EXPECT_TRUE(Patched(LinesOf(before), diff) == LinesOf(after));
  }
}

TEST_F(LineDiff, ManyRewrittenLinesAreStillFoundOneByOne) {
  std::string before, after;
  for (int i = 0; i < 50'000; ++i) {
    before += fmt::format("rule {}\n", i);
    after += fmt::format("rule {}{}\n", i, i % 10 == 0 ? " off" : "");
  }
  EXPECT_EQ(EditsIn(UnifiedDiff(before, after)), 10'000);
}

TEST_F(LineDiff, ShowsThePartOfALongLineThatDiffers) {
  std::string side;
  for (int i = 0; i < 200'000; ++i) side += "€";
  const std::string diff = UnifiedDiff(side + "old" + side, side + "new" + side);
  EXPECT_LT(diff.size(), 3 * kLineBytesShown);
  EXPECT_THAT(diff, testing::AllOf(testing::HasSubstr("-[... 599919 bytes ...]€"),
                                   testing::HasSubstr("€old€"), testing::HasSubstr("€new€"),
                                   testing::Not(testing::HasSubstr("\\x"))));
}

TEST_F(LineDiff, SaysHowMuchIsLeftOutAndHidesNothing) {
  EXPECT_EQ(UnifiedDiff("", "a\nb\nc\nd", 3), "@@ -0,0 +1,4 @@\n+a\n+b\n[... 2 more lines]\n");
  EXPECT_EQ(UnifiedDiff("a\n", "a\r\x1b[2J\n"), "@@ -1,1 +1,1 @@\n-a\n+a\\x0d\\x1b[2J\n");
}

}  // namespace
}  // namespace holdfast::ctl
