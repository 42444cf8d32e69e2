#include "ctl/output/line_diff.h"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "absl/container/flat_hash_map.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "base/utf8.h"

namespace holdfast::ctl {
namespace {

// The search stops after this many added or removed lines, or this many comparisons. Its memory
// grows with the square of the first number, up to 16 MB.
constexpr int64_t kEditsMax = 2000;
constexpr int64_t kComparisonsMax = 20'000'000;
constexpr size_t kContextLines = 3;
// How many bytes of a long line are shown before the first byte that differs.
constexpr size_t kContextBytes = 80;

// Each line includes its newline.
using TextLines = std::vector<std::string_view>;
// The indexes of an unchanged line in the first text and in the second.
using LinePair = std::pair<size_t, size_t>;

// Lines [from, from_end) of the first text become [to, to_end) of the second.
struct LineEdit {
  size_t from, from_end, to, to_end;
};

TextLines SplitLines(std::string_view text) {
  TextLines lines;
  while (!text.empty()) {
    lines.push_back(text.substr(0, std::min(text.find('\n'), text.size() - 1) + 1));
    text.remove_prefix(lines.back().size());
  }
  return lines;
}

// rounds[d][i] is the furthest position in the first text that d edits reach, if i of them are
// removals.
using SearchRounds = std::vector<std::vector<int64_t>>;

// Returns whether the best path to rounds[d][i] ends with an added line. `before` is rounds[d - 1].
bool EndsWithAddition(const std::vector<int64_t>& before, size_t i) {
  return i == 0 || (i < before.size() && before[i - 1] < before[i]);
}

// Returns the start of the run of equal lines that ends at rounds[d][i].
int64_t RunStart(const SearchRounds& rounds, size_t d, size_t i) {
  if (d == 0) return 0;
  const std::vector<int64_t>& before = rounds[d - 1];
  return EndsWithAddition(before, i) ? before[i] : before[i - 1] + 1;
}

// Returns how far the position in the first text is ahead of the position in the second.
int64_t Diagonal(size_t d, size_t i) {
  return static_cast<int64_t>(2 * i) - static_cast<int64_t>(d);
}

// Traces the path back from the last position that was reached, and returns its unchanged lines.
std::vector<LinePair> BacktrackEdits(const SearchRounds& rounds) {
  std::vector<LinePair> kept;
  size_t i = rounds.back().size() - 1;
  for (size_t d = rounds.size(); d-- > 0;) {
    for (int64_t x = rounds[d][i]; x-- > RunStart(rounds, d, i);) {
      kept.emplace_back(x, x - Diagonal(d, i));
    }
    if (d > 0 && !EndsWithAddition(rounds[d - 1], i)) --i;
  }
  std::reverse(kept.begin(), kept.end());
  return kept;
}

// Returns a longest common subsequence, or an empty one if the search costs too much.
std::vector<LinePair> SearchCommon(std::span<const size_t> a, std::span<const size_t> b) {
  const int64_t n = std::ssize(a);
  const int64_t m = std::ssize(b);
  SearchRounds rounds;
  int64_t comparisons = 0;
  for (size_t d = 0; std::ssize(rounds) <= kEditsMax; ++d) {
    rounds.emplace_back().reserve(d + 1);
    for (size_t i = 0; i <= d; ++i) {
      const int64_t start = RunStart(rounds, d, i);
      int64_t x = start;
      int64_t y = x - Diagonal(d, i);
      while (x < n && y < m && a[static_cast<size_t>(x)] == b[static_cast<size_t>(y)]) ++x, ++y;
      rounds.back().push_back(x);
      if (x >= n && y >= m) return BacktrackEdits(rounds);
      comparisons += x - start + 1;
      if (comparisons > kComparisonsMax) return {};
    }
  }
  return {};
}

// Returns the unchanged lines within `middle`. The search compares lines as numbers, and skips
// those that the other text lacks, so rewritten lines cost nothing however many there are.
std::vector<LinePair> KeptLines(const TextLines& a, const TextLines& b, const LineEdit& middle) {
  // Maps a line to its first index in `a`, which serves as its number.
  absl::flat_hash_map<absl::string_view, size_t> first_place;
  for (size_t x = middle.from; x < middle.from_end; ++x) first_place.emplace(base::ToAbsl(a[x]), x);
  std::vector<bool> in_both(a.size());
  std::vector<size_t> numbers_a, places_a, numbers_b, places_b;
  for (size_t y = middle.to; y < middle.to_end; ++y) {
    const auto found = first_place.find(base::ToAbsl(b[y]));
    if (found == first_place.end()) continue;
    in_both[found->second] = true;
    numbers_b.push_back(found->second);
    places_b.push_back(y);
  }
  for (size_t x = middle.from; x < middle.from_end; ++x) {
    const size_t number = first_place.at(base::ToAbsl(a[x]));
    if (!in_both[number]) continue;
    numbers_a.push_back(number);
    places_a.push_back(x);
  }
  std::vector<LinePair> kept = SearchCommon(numbers_a, numbers_b);
  for (LinePair& pair : kept) pair = {places_a[pair.first], places_b[pair.second]};
  return kept;
}

std::vector<LineEdit> EditsBetween(const TextLines& a, const TextLines& b) {
  LineEdit rest = {0, a.size(), 0, b.size()};
  const auto both_have_lines = [&] { return rest.from < rest.from_end && rest.to < rest.to_end; };
  while (both_have_lines() && a[rest.from] == b[rest.to]) ++rest.from, ++rest.to;
  while (both_have_lines() && a[rest.from_end - 1] == b[rest.to_end - 1]) {
    --rest.from_end, --rest.to_end;
  }
  std::vector<LinePair> kept = KeptLines(a, b, rest);
  kept.emplace_back(rest.from_end, rest.to_end);
  std::vector<LineEdit> edits;
  for (const auto& [x, y] : kept) {
    if (x > rest.from || y > rest.to) edits.push_back({rest.from, x, rest.to, y});
    rest.from = x + 1;
    rest.to = y + 1;
  }
  return edits;
}

// Escapes and shortens `line` for display. `other` is the line that it replaces or is replaced by.
std::string ShownLine(std::string_view line, std::string_view other) {
  if (line.size() <= kLineBytesShown) return base::EscapeForMessage(line, line.size());
  const auto same = static_cast<size_t>(
      std::mismatch(line.begin(), line.end(), other.begin(), other.end()).first - line.begin());
  const size_t begin = base::CharacterStart(line, same - std::min(same, kContextBytes));
  const size_t end = base::CharacterStart(line, std::min(line.size(), begin + kLineBytesShown));
  const auto left_out = [](size_t bytes) {
    return bytes == 0 ? std::string() : fmt::format("[... {} bytes ...]", bytes);
  };
  return left_out(begin) + base::EscapeForMessage(line.substr(begin, end - begin), line.size()) +
         left_out(line.size() - end);
}

class HunkWriter {
 public:
  HunkWriter(const TextLines* a, const TextLines* b, size_t lines_max)
      : a_(*a), b_(*b), lines_max_(lines_max) {}

  void Write(std::span<const LineEdit> edits) {
    const size_t lead = std::min(kContextLines, edits.front().from);
    const size_t tail = std::min(kContextLines, a_.size() - edits.back().from_end);
    size_t x = edits.front().from - lead;
    if (CountOutputLine()) {
      out_ += fmt::format("@@ -{} +{} @@\n", Span(x, edits.back().from_end + tail),
                          Span(edits.front().to - lead, edits.back().to_end + tail));
    }
    for (const LineEdit& edit : edits) {
      for (; x < edit.from; ++x) Line(' ', a_[x], "");
      const std::span removed = std::span(a_).subspan(edit.from, edit.from_end - edit.from);
      const std::span added = std::span(b_).subspan(edit.to, edit.to_end - edit.to);
      Block('-', removed, added);
      Block('+', added, removed);
      x = edit.from_end;
    }
    for (size_t i = 0; i < tail; ++i) Line(' ', a_[x + i], "");
  }

  std::string Finish() && {
    if (lines_ > lines_max_) out_ += fmt::format("[... {} more lines]\n", lines_ - lines_max_);
    return std::move(out_);
  }

 private:
  // Formats a range for a hunk header. Lines count from 1, and an empty range names the line before
  // it.
  static std::string Span(size_t begin, size_t end) {
    return fmt::format("{},{}", begin == end ? begin : begin + 1, end - begin);
  }

  bool CountOutputLine() { return ++lines_ <= lines_max_; }

  void Block(char sign, std::span<const std::string_view> lines,
             std::span<const std::string_view> others) {
    for (size_t i = 0; i < lines.size(); ++i) {
      Line(sign, lines[i], i < others.size() ? others[i] : "");
    }
  }

  void Line(char sign, std::string_view line, std::string_view other) {
    if (!CountOutputLine()) return;
    const bool ended = line.ends_with('\n');
    if (ended) line.remove_suffix(1);
    out_ += sign + ShownLine(line, other) + (ended ? "\n" : "\n\\ No newline at end of value\n");
  }

  const TextLines& a_;
  const TextLines& b_;
  const size_t lines_max_;
  size_t lines_ = 0;
  std::string out_;
};

}  // namespace

std::string UnifiedDiff(std::string_view before, std::string_view after, size_t lines_max) {
  const bool neither_ended = !before.ends_with('\n') && !after.ends_with('\n');
  const auto ended = [&](std::string_view text) {
    return std::string(text) + (neither_ended && !text.empty() ? "\n" : "");
  };
  const std::string first = ended(before);
  const std::string second = ended(after);
  const TextLines a = SplitLines(first);
  const TextLines b = SplitLines(second);
  const std::vector<LineEdit> edits = EditsBetween(a, b);
  HunkWriter writer(&a, &b, lines_max);
  for (size_t begin = 0, end = 1; begin < edits.size(); begin = end++) {
    while (end < edits.size() && edits[end].from - edits[end - 1].from_end <= 2 * kContextLines) {
      ++end;
    }
    writer.Write(std::span(edits).subspan(begin, end - begin));
  }
  return std::move(writer).Finish();
}

}  // namespace holdfast::ctl
