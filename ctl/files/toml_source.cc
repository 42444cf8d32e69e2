// Parses TOML into a SourceNode tree. TOML values are typed, so numbers and dates get their
// canonical spelling.
#include <toml++/toml.h>

#include <algorithm>
#include <cmath>
#include <sstream>
#include <string>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "base/user_text.h"
#include "ctl/files/source_tree.h"

namespace holdfast::ctl {
namespace {

// Returns the length of the comment or string at the start of `text`, or 0 if there is none.
size_t LengthOfTomlText(std::string_view text) {
  if (text.front() == '#') return std::min(text.find('\n'), text.size());
  if (text.front() != '"' && text.front() != '\'') return 0;
  const std::string triple(3, text.front());
  const std::string_view quote = text.substr(0, text.starts_with(triple) ? 3 : 1);
  size_t end = quote.size();
  while (end < text.size() && !text.substr(end).starts_with(quote)) {
    end += text[end] == '\\' && quote.front() == '"' ? 2 : 1;
  }
  end = std::min(end + quote.size(), text.size());
  // Quotes just before the closing three belong to the string.
  while (quote.size() == 3 && end < text.size() && text[end] == quote.front()) ++end;
  return end;
}

// Checks the limits before parsing, because the library builds the whole document first, and
// recurses through dotted names without a limit.
absl::Status CheckTomlSize(std::string_view text) {
  size_t line = 1;
  size_t values = 0;
  size_t dots = 0;
  while (!text.empty()) {
    const char next = text.front();
    dots = next == '.' ? dots + 1 : next == '=' || next == ',' || next == '\n' ? 0 : dots;
    values += next == '=' || next == ',' || next == '[' || next == '.' ? 1 : 0;
    if (dots >= kSourceDepthMax || values > 2 * kSourceValuesMax) {
      return ErrorAtLine(line, fmt::format("the file is nested more than {} levels deep, or has "
                                           "more than {} values",
                                           kSourceDepthMax, kSourceValuesMax));
    }
    const std::string_view piece = text.substr(0, std::max<size_t>(LengthOfTomlText(text), 1));
    line += std::ranges::count(piece, '\n');
    text.remove_prefix(piece.size());
  }
  return absl::OkStatus();
}

absl::Status AddTomlScalar(const toml::node& node, SourceTreeBuilder* tree) {
  const auto add = [&](SourceNode::Kind kind, const std::string& text) {
    return tree->AddScalar(kind, text, node.source().begin.line);
  };
  if (const auto* const text = node.as_string()) return add(SourceNode::Kind::kString, **text);
  if (const auto* const whole = node.as_integer()) {
    return add(SourceNode::Kind::kLiteral, std::to_string(**whole));
  }
  if (const auto* const real = node.as_floating_point(); real != nullptr && std::isfinite(**real)) {
    return add(SourceNode::Kind::kLiteral, nlohmann::json(**real).dump());
  }
  std::ostringstream text;
  node.visit([&text](const auto& value) { text << value; });
  return add(node.is_boolean() ? SourceNode::Kind::kLiteral : SourceNode::Kind::kString,
             text.str());
}

absl::Status AddTomlNode(const toml::node& node, SourceTreeBuilder* tree) {
  if (node.is_value()) return AddTomlScalar(node, tree);
  absl::Status status = tree->Open(
      node.is_table() ? SourceNode::Kind::kMap : SourceNode::Kind::kList, node.source().begin.line);
  if (const toml::table* const table = node.as_table()) {
    for (const auto& [name, value] : *table) {
      if (!status.ok()) return status;
      tree->AddName(std::string(name.str()), name.source().begin.line);
      status = AddTomlNode(value, tree);
    }
  } else {
    for (const toml::node& item : *node.as_array()) {
      if (!status.ok()) return status;
      status = AddTomlNode(item, tree);
    }
  }
  return status.ok() ? tree->Close() : status;
}

}  // namespace

absl::StatusOr<SourceNode::Ref> ParseTomlTree(std::string_view text) {
  absl::Status status = CheckTomlSize(text);
  if (!status.ok()) return status;
  SourceTreeBuilder tree;
  try {
    status = AddTomlNode(toml::parse(text), &tree);
  } catch (const toml::parse_error& error) {
    status = ErrorAtLine(error.source().begin.line,
                         "it is not TOML: " + base::EscapeForMessage(error.description()));
  }
  if (!status.ok()) return status;
  return tree.last();
}

}  // namespace holdfast::ctl
