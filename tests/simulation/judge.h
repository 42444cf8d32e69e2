// Judges one case of a check, and counts it. This is the only way to report a violation, so a batch
// can show how often each check has applied, and why it has not.
//
//   Judge<"G17/read-is-outdated">()
//       .Unless(!world.IsHealthy(began, Now()), kDuringFault)
//       .When(was_killed, "after-kill")
//       .Expect(value == stored, "it read {}", value);
#pragma once

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <set>
#include <string_view>

namespace holdfast::simulation {

// Excuses that many checks share.
inline constexpr std::string_view kDuringFault = "a fault or a recovery extends the deadline";
inline constexpr std::string_view kBetweenStores = "it may belong to either of two stores";
inline constexpr std::string_view kHistoryUnknown = "no watch has delivered those revisions";
inline constexpr std::string_view kOutOfSpace = "the run has filled a disk or the quota";
inline constexpr std::string_view kTokenEnded = "the operator may have ended its token";

// All texts must be string literals.
class [[nodiscard]] Case {
 public:
  explicit Case(std::string_view check) : check_(check) {}

  // Excuses the case if `applies`. The reason must be one that the guarantee allows, or a limit of
  // what callers can observe. Only the first one that applies is counted.
  Case Unless(bool applies, std::string_view reason) const;
  // Names a violation CHECK/CIRCUMSTANCE if `applies`, so that one fault does not hide others of
  // the same check. The first circumstance that applies is used.
  Case When(bool applies, std::string_view circumstance) const;
  bool excused() const { return !excuse_.empty(); }
  std::string_view excuse() const { return excuse_; }

  // Counts the case, and reports a violation unless it holds or is excused. Only the first
  // violation with each name is reported, and the run continues. Returns `holds`.
  template <class... Arguments>
  bool Expect(bool holds, fmt::format_string<const Arguments&...> format,
              const Arguments&... arguments) const {
    Record(holds, format, fmt::make_format_args(arguments...));
    return holds;
  }

 private:
  void Record(bool holds, fmt::string_view format, fmt::format_args arguments) const;

  std::string_view check_;
  std::string_view excuse_;
  std::string_view circumstance_;
};

// Returns the names of all checks in the program, whether or not they have run.
std::set<std::string_view>& CheckNames();
// Writes the run's counts to its report.
void WriteCaseCounts();

template <size_t kSize>
struct CheckName {
  constexpr CheckName(const char (&name)[kSize]) { std::copy_n(name, kSize, text.begin()); }
  std::array<char, kSize> text = {};
};

template <CheckName kName>
inline const std::string_view kRegisteredCheck = *CheckNames().emplace(kName.text.data()).first;

// `kName` is the guarantee and the way in which it can be broken. It is a template argument so that
// the program knows even the checks that never run.
template <CheckName kName>
Case Judge() {
  return Case(kRegisteredCheck<kName>);
}

}  // namespace holdfast::simulation
