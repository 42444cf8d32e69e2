// What a run tells the program that started it: its story, the states that it reached, and the
// guarantees that it saw broken. Each is a line on standard output, which runner.cc reads.
#pragma once

#include <fmt/format.h>

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/time/time.h"

namespace holdfast::simulation {

// The first word of a line. A tab follows it.
inline constexpr std::string_view kStoryLine = "story";
inline constexpr std::string_view kLogLine = "log";
inline constexpr std::string_view kStateLine = "state";
inline constexpr std::string_view kCountLine = "count";
inline constexpr std::string_view kViolationLine = "violation";
inline constexpr std::string_view kEndLine = "end";

// A situation that the simulation is meant to reach. Define it as a global constant. A long batch
// fails if none of its runs has reached it.
class State {
 public:
  explicit State(std::string_view name) : name_(name) { Names().push_back(name); }
  void Reach() const;
  static std::vector<std::string_view>& Names();

 private:
  std::string_view name_;
  mutable bool reached_ = false;
};

std::string SecondsText(absl::Duration duration);
void WriteLine(std::string_view kind, std::string_view text);
// Adds the time and the name of the calling process.
void WriteEvent(std::string_view kind, std::string_view text);
void WriteViolation(std::string_view name, std::string_view text);

// Adds one to a figure that a batch prints at its end.
inline void Count(std::string_view figure) { WriteLine(kCountLine, figure); }

template <class... Arguments>
void Tell(fmt::format_string<Arguments...> format, Arguments&&... arguments) {
  WriteEvent(kStoryLine, fmt::format(format, std::forward<Arguments>(arguments)...));
}

// `name` is the guarantee and the way in which it was broken, as in "G1/write-lost". Only the first
// violation with each name is reported, and the run goes on.
template <class... Arguments>
void Violate(std::string_view name, fmt::format_string<Arguments...> format,
             Arguments&&... arguments) {
  WriteViolation(name, fmt::format(format, std::forward<Arguments>(arguments)...));
}

}  // namespace holdfast::simulation
