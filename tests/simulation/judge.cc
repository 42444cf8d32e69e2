#include "tests/simulation/judge.h"

#include <map>
#include <string>
#include <utility>

#include "tests/simulation/kernel/kernel.h"
#include "tests/simulation/report.h"

namespace holdfast::simulation {
namespace {

// By check and excuse.
auto& CasesOfThisRun() {
  static std::map<std::pair<std::string_view, std::string_view>, uint64_t> counts;
  return counts;
}

}  // namespace

Case Case::Unless(bool applies, std::string_view reason) const {
  Case result = *this;
  if (applies && !excused()) result.excuse_ = reason;
  return result;
}

Case Case::When(bool applies, std::string_view circumstance) const {
  Case result = *this;
  if (applies && circumstance_.empty()) result.circumstance_ = circumstance;
  return result;
}

void Case::Record(bool holds, fmt::string_view format, fmt::format_args arguments) const {
  ++CasesOfThisRun()[{check_, excuse_}];
  if (holds || excused()) return;
  static std::set<std::string> reported;
  const std::string name =
      fmt::format("{}{}{}", check_, circumstance_.empty() ? "" : "/", circumstance_);
  if (!reported.insert(name).second) return;
  WriteLine(kViolationLine, fmt::format("{}\t{} ({}, at {})", name, fmt::vformat(format, arguments),
                                        ThisProcess()->name, SecondsText(Now())));
}

std::set<std::string_view>& CheckNames() {
  static std::set<std::string_view> names;
  return names;
}

void WriteCaseCounts() {
  for (const auto& [key, count] : CasesOfThisRun())
    WriteLine(kCasesLine, fmt::format("{}\t{}\t{}", key.first, key.second, count));
}

}  // namespace holdfast::simulation
