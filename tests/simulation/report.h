// The output of a simulation run: its story (a readable log of what happened), the coverage states
// that it reached, and the guarantees that it found violated. Each item is a line on standard
// output, which runner.cc reads.
#pragma once

#include <fmt/format.h>

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/time/time.h"

namespace holdfast::simulation {

// The kinds of line. The kind is the first word of a line, and a tab follows it.
inline constexpr std::string_view kStoryLine = "story";  // From LogStory.
inline constexpr std::string_view kLogLine = "log";      // Detail that is not part of the story.
inline constexpr std::string_view kStateLine = "state";  // From State::Reach.
inline constexpr std::string_view kCountLine = "count";  // From Count.
inline constexpr std::string_view kViolationLine = "violation";
// A check, an excuse or nothing, and the number of such cases (judge.h).
inline constexpr std::string_view kCasesLine = "cases";
// Ends a run, with its TraceDigest (a hash of its behavior, from kernel/kernel.h) and its virtual
// length in seconds.
inline constexpr std::string_view kEndLine = "end";

// A situation that the simulation is meant to cover, such as "a lease expires". Define it as a
// global constant, and call Reach where it happens. A long batch of runs fails if none of them has
// reached it.
class State {
 public:
  // `name` is not copied, so pass a string literal.
  explicit State(std::string_view name) : name_(name) { Names().push_back(name); }
  void Reach() const;
  // Returns the names of all states, whether or not they were reached.
  static std::vector<std::string_view>& Names();

 private:
  std::string_view name_;
  mutable bool reached_ = false;
};

// Formats a duration or a time, as in "12.345 s".
std::string SecondsText(absl::Duration duration);
// `kind` is one of the constants above. Newlines in `text` become spaces.
void WriteLine(std::string_view kind, std::string_view text);
// Writes a line like WriteLine, with the time and the name of the calling process before `text`.
void WriteEvent(std::string_view kind, std::string_view text);

// Adds one to the counter with this name. A batch of runs prints the totals at its end.
inline void Count(std::string_view counter) { WriteLine(kCountLine, counter); }

// Adds a line to the run's story, in the name of the calling process.
template <class... Arguments>
void LogStory(fmt::format_string<Arguments...> format, Arguments&&... arguments) {
  WriteEvent(kStoryLine, fmt::format(format, std::forward<Arguments>(arguments)...));
}

}  // namespace holdfast::simulation
