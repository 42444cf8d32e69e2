#include "protocol/labels.h"

#include <algorithm>

#include <fmt/format.h>

#include "absl/strings/ascii.h"
#include "base/user_text.h"

namespace holdfast::protocol {
namespace {

bool IsLabelWord(std::string_view word) {
  const auto allowed = [](char c) {
    return absl::ascii_isalnum(static_cast<unsigned char>(c)) ||
           std::string_view("-_./").find(c) != std::string_view::npos;
  };
  return !word.empty() && word.size() <= kLabelBytesMax && std::ranges::all_of(word, allowed);
}

}  // namespace

absl::Status CheckLabel(std::string_view name, std::string_view value) {
  if (IsLabelWord(name) && IsLabelWord(value)) return absl::OkStatus();
  return absl::InvalidArgumentError(
      fmt::format("the label '{}={}' is invalid: its name and its value must each have 1 to {} "
                  "letters, digits or characters of -_./",
                  base::EscapeForMessage(name), base::EscapeForMessage(value), kLabelBytesMax));
}

}  // namespace holdfast::protocol
