#include "base/shell_line.h"

#include <algorithm>

#include <fmt/format.h>

#include "absl/strings/ascii.h"
#include "absl/strings/str_replace.h"
#include "base/strings.h"
#include "base/user_text.h"

namespace holdfast::base {
namespace {

bool IsShellSafeChar(char c) {
  return absl::ascii_isalnum(static_cast<unsigned char>(c)) ||
         std::string_view("_-./:,@+").find(c) != std::string_view::npos;
}

}  // namespace

std::string ShellWord(std::string_view bytes) {
  if (!bytes.empty() && std::ranges::all_of(bytes, IsShellSafeChar)) return std::string(bytes);
  if (EscapeForMessage(bytes, bytes.size()) == bytes) {
    return "'" + absl::StrReplaceAll(ToAbsl(bytes), {{"'", R"('\'')"}}) + "'";
  }
  const std::string escaped =
      absl::StrReplaceAll(ToAbsl(bytes), {{"'", R"(\')"}, {R"(\)", R"(\\)"}});
  return "$'" + EscapeForMessage(escaped, escaped.size()) + "'";
}

std::string ShellLine(std::string_view command, std::string_view prefix, std::string_view options) {
  const std::string suffix = options.empty() ? "" : fmt::format(" {}", options);
  // CLI11 treats "++" as the end of a subcommand.
  if (prefix.starts_with('-') || prefix == "++") {
    return fmt::format("{}{} -- {}", command, suffix, ShellWord(prefix));
  }
  return fmt::format("{} {}{}", command, ShellWord(prefix), suffix);
}

}  // namespace holdfast::base
