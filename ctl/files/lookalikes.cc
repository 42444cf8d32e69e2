#include "ctl/files/lookalikes.h"

#include <algorithm>
#include <array>

#include <fmt/format.h>

namespace holdfast::ctl {
namespace {

constexpr char kLookalikeUrl[] = "holdfast/lookalike";

struct Lookalike {
  std::string_view text;
  std::string_view ascii;
  std::string_view name;
};

constexpr auto kLookalikes = std::to_array<Lookalike>({
    {"\u00a0", " ", "a no-break space (U+00A0)"},
    {"\u2002", " ", "an en space (U+2002)"},
    {"\u2003", " ", "an em space (U+2003)"},
    {"\u2007", " ", "a figure space (U+2007)"},
    {"\u2009", " ", "a thin space (U+2009)"},
    {"\u202f", " ", "a narrow no-break space (U+202F)"},
    {"\u3000", " ", "an ideographic space (U+3000)"},
    {"\u200b", "", "a zero-width space (U+200B)"},
    {"\ufeff", "", "a byte order mark (U+FEFF)"},
    {"\u201c", "\"", "a typographic quote (U+201C)"},
    {"\u201d", "\"", "a typographic quote (U+201D)"},
    {"\u2018", "'", "a typographic quote (U+2018)"},
    {"\u2019", "'", "a typographic quote (U+2019)"},
    {"\u2013", "-", "an en dash (U+2013)"},
});

// Returns the lookalike at the start of `text`, or null.
const Lookalike* LookalikeAt(std::string_view text) {
  if (text.empty() || static_cast<signed char>(text.front()) >= 0) return nullptr;
  const auto* const found = std::ranges::find_if(
      kLookalikes, [text](const Lookalike& one) { return text.starts_with(one.text); });
  return found != kLookalikes.end() ? found : nullptr;
}

bool IsMeantAsSyntax(const Lookalike& one, std::string_view before, std::string_view after,
                     bool is_yaml) {
  if (one.ascii == "-") return is_yaml && before.empty() && after.starts_with(' ');
  if (one.ascii == "\"" || one.ascii == "'") {
    return before.empty() && (!is_yaml || after.ends_with("\u201d") || after.ends_with("\u2019"));
  }
  return before.empty() || after.empty() || after.starts_with('#') ||
         (is_yaml && (before == "-" || before.ends_with(':') || before.ends_with(' ')));
}

}  // namespace

std::string WithoutLookalikes(std::string_view text) {
  std::string plain;
  while (!text.empty()) {
    const Lookalike* const one = LookalikeAt(text);
    plain += one != nullptr ? one->ascii : text.substr(0, 1);
    text.remove_prefix(one != nullptr ? one->text.size() : 1);
  }
  return plain;
}

std::string_view NameOfLookalike(std::string_view text) {
  for (; !text.empty(); text.remove_prefix(1)) {
    if (const Lookalike* const one = LookalikeAt(text)) return one->name;
  }
  return "";
}

absl::Status LookalikeError(std::string_view name, std::string_view how_to_keep) {
  absl::Status error = absl::InvalidArgumentError(fmt::format(
      "{} would become part of the text: retype it, or {} to keep it", name, how_to_keep));
  error.SetPayload(kLookalikeUrl, absl::Cord("1"));
  return error;
}

bool IsLookalikeError(const absl::Status& error) {
  return error.GetPayload(kLookalikeUrl).has_value();
}

absl::Status CheckUnquotedText(std::string_view text, bool is_yaml) {
  for (size_t at = 0; at < text.size(); ++at) {
    const Lookalike* const one = LookalikeAt(text.substr(at));
    if (one != nullptr &&
        IsMeantAsSyntax(*one, text.substr(0, at), text.substr(at + one->text.size()), is_yaml)) {
      return LookalikeError(one->name, "quote the text");
    }
  }
  return absl::OkStatus();
}

}  // namespace holdfast::ctl
