#include "ctl/files/env_file.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "absl/strings/ascii.h"
#include "absl/strings/str_replace.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "ctl/files/lookalikes.h"
#include "ctl/files/source_tree.h"

namespace holdfast::ctl {
namespace {

class EnvReader {
 public:
  explicit EnvReader(std::string_view text) : rest_(text) {}

  absl::StatusOr<FileValues> Read() && {
    absl::Status status = tree_.Open(SourceNode::Kind::kMap, 1);
    while (status.ok() && !rest_.empty()) {
      SkipBlanks();
      if (!AtEndOfLine()) status = ReadAssignment();
      Consume(RestOfLine().size() + 1);
    }
    if (status.ok()) status = tree_.Close();
    if (!status.ok()) return status;
    return FlattenTree(*tree_.last());
  }

 private:
  std::string_view Consume(size_t bytes) {
    const std::string_view taken = rest_.substr(0, bytes);
    line_ += std::ranges::count(taken, '\n');
    rest_.remove_prefix(taken.size());
    return taken;
  }
  std::string_view RestOfLine() const { return rest_.substr(0, rest_.find('\n')); }
  void SkipBlanks() { Consume(rest_.find_first_not_of(" \t")); }
  bool AtEndOfLine() const { return rest_.empty() || rest_[0] == '\n' || rest_[0] == '#'; }

  absl::Status ReadAssignment() {
    const size_t line = line_;
    if (base::Trim(RestOfLine()).find('\r') != std::string_view::npos) {
      return ErrorAtLine(line, "a line ends with a bare carriage return: save it with LF or CR LF");
    }
    const bool exported = rest_.starts_with("export ") || rest_.starts_with("export\t");
    if (exported) {
      const std::string_view after = base::Trim(RestOfLine().substr(6));
      if (!after.starts_with('=')) Consume(6);
      SkipBlanks();
    }
    const auto in_name = [](char c) {
      return absl::ascii_isalnum(c) || std::string_view("_./-").find(c) != std::string_view::npos;
    };
    const std::string_view name = Consume(std::ranges::find_if_not(rest_, in_name) - rest_.begin());
    SkipBlanks();
    if (name.empty() || !rest_.starts_with('=')) {
      return ErrorAtLine(line, "write NAME=VALUE, with letters, digits and _./- in the name");
    }
    Consume(1);
    absl::StatusOr<std::string> value = ReadValue(exported);
    if (!value.ok()) return ErrorAtLine(line, value.status());
    tree_.AddName(std::string(name), line);
    return tree_.AddScalar(SourceNode::Kind::kString, *std::move(value), line);
  }

  absl::StatusOr<std::string> ReadValue(bool exported) {
    const std::string_view all = RestOfLine();
    SkipBlanks();
    if (!rest_.starts_with('"') && !rest_.starts_with('\'')) {
      const std::string_view value =
          base::Trim(all.substr(0, std::min(all.find(" #"), all.find("\t#"))));
      if (absl::Status status = CheckUnquotedText(value, /*is_yaml=*/false); !status.ok())
        return status;
      if (exported && value.find('=', value.find_first_of(" \t")) != std::string_view::npos) {
        return absl::InvalidArgumentError("write one NAME=VALUE in each line, or quote the value");
      }
      return std::string(value);
    }
    const bool is_windows_path = rest_.size() > 4 && absl::ascii_isupper(rest_[1]) &&
                                 rest_.substr(2, 2) == ":\\" && rest_[4] != '\\';
    const char quote = Consume(1).front();
    std::string value;
    while (!rest_.empty() && rest_.front() != quote) {
      constexpr std::string_view kLetters = "nrt\"\\$`";
      constexpr std::string_view kMeanings = "\n\r\t\"\\$`";
      const bool escapes = quote == '"' && rest_.size() > 1 && rest_.front() == '\\';
      const size_t letter = escapes ? kLetters.find(rest_[1]) : std::string_view::npos;
      if (is_windows_path && letter < kLetters.find('"')) {
        return absl::InvalidArgumentError(fmt::format(
            "in double quotes, \\{} is a control character: put a Windows path in single quotes",
            rest_[1]));
      }
      value += letter != std::string_view::npos ? kMeanings[letter] : rest_.front();
      Consume(letter != std::string_view::npos ? 2 : 1);
    }
    if (Consume(1).empty()) return absl::InvalidArgumentError("the quote is never closed");
    SkipBlanks();
    if (AtEndOfLine()) return value;
    return absl::InvalidArgumentError(
        fmt::format("something follows the closing quote in line {}", line_));
  }

  std::string_view rest_;
  size_t line_ = 1;
  SourceTreeBuilder tree_;
};

}  // namespace

absl::StatusOr<FileValues> ParseEnvFile(std::string_view text) {
  if (text.find('\n') != std::string_view::npos) return EnvReader(text).Read();
  return EnvReader(absl::StrReplaceAll(base::ToAbsl(text), {{"\r", "\n"}})).Read();
}

std::string EnvLine(std::string_view name, std::string_view value) {
  if (value.find_first_of("'\r") == std::string_view::npos) {
    return fmt::format("{}='{}'\n", name, value);
  }
  return fmt::format(
      "{}=\"{}\"\n", name,
      absl::StrReplaceAll(
          base::ToAbsl(value),
          {{"\\", "\\\\"}, {"\"", "\\\""}, {"$", "\\$"}, {"`", "\\`"}, {"\r", "\\r"}}));
}

}  // namespace holdfast::ctl
