#include "tests/simulation/report.h"

#include <unistd.h>

#include <algorithm>

#include "base/check.h"
#include "tests/simulation/kernel/kernel.h"

namespace holdfast::simulation {

void State::Reach() const {
  if (!std::exchange(reached_, true)) WriteLine(kStateLine, name_);
}

std::vector<std::string_view>& State::Names() {
  static std::vector<std::string_view> names;
  return names;
}

std::string SecondsText(absl::Duration duration) {
  return fmt::format("{:.3f} s", absl::ToDoubleSeconds(duration));
}

void WriteLine(std::string_view kind, std::string_view text) {
  std::string line = fmt::format("{}\t{}", kind, text);
  std::ranges::replace(line, '\n', ' ');
  AddToTrace(line);
  line += '\n';
  CHECK(write(STDOUT_FILENO, line.data(), line.size()) == static_cast<ssize_t>(line.size()));
}

void WriteEvent(std::string_view kind, std::string_view text) {
  WriteLine(kind, fmt::format("{:8.3f}  {}: {}", absl::ToDoubleSeconds(Now()), ThisProcess()->name,
                              text));
}

}  // namespace holdfast::simulation
