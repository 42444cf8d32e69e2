#include "ctl/files/properties_file.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "absl/strings/ascii.h"
#include "base/strings.h"
#include "ctl/files/lookalikes.h"
#include "ctl/files/source_tree.h"

namespace holdfast::ctl {
namespace {

constexpr std::string_view kPropertyBlanks = " \t\f";
constexpr std::string_view kPropertyLetters = "tnrf";
constexpr std::string_view kPropertyControls = "\t\n\r\f";

std::string_view WithoutLeadingBlanks(std::string_view text) {
  return text.substr(std::min(text.find_first_not_of(kPropertyBlanks), text.size()));
}

bool EndsInContinuation(std::string_view line) {
  const size_t backslashes = line.size() - (line.find_last_not_of('\\') + 1);
  return backslashes % 2 == 1;
}

// Consumes a run of \uXXXX escapes, which may include surrogate pairs. JSON has the same escapes,
// so its parser decodes them.
absl::Status ConsumeUnicodeEscapes(std::string_view* text, std::string* out) {
  constexpr size_t kEscapeBytes = 6;
  size_t end = 0;
  while (end < text->size() && text->substr(end).starts_with("\\u")) end += kEscapeBytes;
  const auto decoded = nlohmann::json::parse(fmt::format("\"{}\"", text->substr(0, end)), nullptr,
                                             /*allow_exceptions=*/false);
  if (!decoded.is_string()) {
    return absl::InvalidArgumentError(
        "\\u is not followed by the four hex digits of a character: write \\\\ for a backslash");
  }
  *out += decoded.get<std::string>();
  text->remove_prefix(std::min(end, text->size()));
  return absl::OkStatus();
}

absl::StatusOr<std::string> UnescapeProperty(std::string_view text) {
  std::string out;
  while (!text.empty()) {
    if (text.starts_with("\\u")) {
      if (absl::Status status = ConsumeUnicodeEscapes(&text, &out); !status.ok()) return status;
    } else if (text.front() == '\\' && text.size() > 1) {
      const size_t letter = kPropertyLetters.find(text[1]);
      out += letter != std::string_view::npos ? kPropertyControls[letter] : text[1];
      text.remove_prefix(2);
    } else {
      out += text.front();
      text.remove_prefix(1);
    }
  }
  return out;
}

class PropertiesReader {
 public:
  PropertiesReader(std::string_view text, int document) : rest_(text), documents_(document) {}

  absl::StatusOr<FileValues> Read() && {
    absl::Status status = tree_.Open(SourceNode::Kind::kMap, 1);
    documents_.Begin();
    while (status.ok() && !rest_.empty()) status = ReadLine();
    if (status.ok()) status = documents_.CheckFound();
    if (status.ok()) status = tree_.Close();
    if (!status.ok()) return status;
    return FlattenTree(*tree_.last());
  }

 private:
  std::string_view ConsumeLine() {
    const std::string_view line = rest_.substr(0, rest_.find_first_of("\r\n"));
    rest_.remove_prefix(std::min(line.size() + 1, rest_.size()));
    ++line_;
    return line;
  }

  absl::Status ReadLine() {
    const std::string_view whole = ConsumeLine();
    const size_t first_line = line_;
    std::string_view piece = WithoutLeadingBlanks(whole);
    const std::string_view before = std::exchange(previous_line_, piece);
    // As in Spring, a separator next to a comment is part of that comment.
    const absl::string_view bare = absl::StripTrailingAsciiWhitespace(base::ToAbsl(whole));
    if ((bare == "#---" || bare == "!---") && !before.starts_with(bare.front()) &&
        !WithoutLeadingBlanks(rest_).starts_with(bare.front()) && std::exchange(has_keys_, false)) {
      documents_.Begin();
    }
    if (piece.empty() || piece.front() == '#' || piece.front() == '!') return absl::OkStatus();
    std::string text;
    for (; EndsInContinuation(piece); piece = WithoutLeadingBlanks(ConsumeLine()))
      text += piece.substr(0, piece.size() - 1);
    text += piece;
    has_keys_ |= !text.empty();
    if (text.empty() || !documents_.IsWanted()) return absl::OkStatus();
    if (absl::Status status = documents_.CheckChosen(first_line); !status.ok())
      return {status.code(), fmt::format("{}, or --document all if #--- is only a comment",
                                         base::Message(status))};
    return Add(text, first_line);
  }

  absl::Status Add(std::string_view text, size_t line) {
    constexpr std::string_view kNameEnds = "=: \t\f";
    size_t end = 0;
    while (end < text.size() && kNameEnds.find(text[end]) == std::string_view::npos)
      end += text[end] == '\\' ? 2 : 1;
    const std::string_view raw_name = text.substr(0, end);
    std::string_view raw_value = WithoutLeadingBlanks(text.substr(raw_name.size()));
    if (raw_value.starts_with('=') || raw_value.starts_with(':'))
      raw_value = WithoutLeadingBlanks(raw_value.substr(1));
    std::string_view lookalike = NameOfLookalike(raw_name);
    // Quotes are not syntax in this format, but a space before the value is.
    if (lookalike.empty() && WithoutLookalikes(raw_value).starts_with(' '))
      lookalike = NameOfLookalike(raw_value);
    if (!lookalike.empty())
      return ErrorAtLine(line, LookalikeError(lookalike, "write it as \\uXXXX"));
    absl::StatusOr<std::string> name = UnescapeProperty(raw_name);
    if (!name.ok()) return ErrorAtLine(line, base::Message(name.status()));
    absl::StatusOr<std::string> value = UnescapeProperty(raw_value);
    if (!value.ok()) return ErrorAtLine(line, base::Message(value.status()));
    tree_.AddName(*std::move(name), line);
    return tree_.AddScalar(SourceNode::Kind::kString, *std::move(value), line);
  }

  std::string_view rest_;
  std::string_view previous_line_;
  size_t line_ = 0;
  bool has_keys_ = false;  // Whether the current document has any keys.
  DocumentChoice documents_;
  SourceTreeBuilder tree_;
};

// `special` has the characters that would be syntax in this part of the line.
std::string EscapeProperty(std::string_view text, std::string_view special) {
  const auto is_ascii = [](char c) { return absl::ascii_isascii(static_cast<unsigned char>(c)); };
  std::string out;
  while (!text.empty()) {
    const char c = text.front();
    size_t taken = 1;
    if (!is_ascii(c)) {
      taken = static_cast<size_t>(std::ranges::find_if(text, is_ascii) - text.begin());
      const std::string quoted =
          nlohmann::json(text.substr(0, taken)).dump(-1, ' ', /*ensure_ascii=*/true);
      out += quoted.substr(1, quoted.size() - 2);
    } else if (const size_t at = kPropertyControls.find(c); at != std::string_view::npos) {
      out += {'\\', kPropertyLetters[at]};
    } else if (absl::ascii_iscntrl(static_cast<unsigned char>(c))) {
      out += fmt::format("\\u{:04x}", static_cast<int>(c));
    } else {
      if (c == '\\' || special.find(c) != std::string_view::npos || (c == ' ' && out.empty()))
        out += '\\';
      out += c;
    }
    text.remove_prefix(taken);
  }
  return out;
}

}  // namespace

absl::StatusOr<FileValues> ParsePropertiesFile(std::string_view text, int document) {
  return PropertiesReader(text, document).Read();
}

std::string PropertiesLine(std::string_view name, std::string_view value) {
  return fmt::format("{}={}\n", EscapeProperty(name, "=: #!"), EscapeProperty(value, ""));
}

}  // namespace holdfast::ctl
