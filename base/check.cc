#include "base/check.h"

#include <cstdlib>

#include <fmt/core.h>

#include "base/log_queue.h"

namespace holdfast::base {

void CheckFailed(const char* file, int line, const char* text, const std::string& message) {
  WriteLastLogLine(fmt::format("{}:{}: CHECK failed: {}{}{}\n", file, line, text,
                               message.empty() ? "" : ": ", message));
  std::abort();
}

}  // namespace holdfast::base
