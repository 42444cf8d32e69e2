#include "protocol/deny_file.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <sstream>
#include <vector>

#include "absl/strings/str_replace.h"
#include "base/log.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "protocol/operator_file.h"

namespace holdfast::protocol {

absl::StatusOr<std::string> DenyFile::Read() const {
  const absl::StatusOr<std::string> bytes = ReadOperatorsFile(path_, kBytesMax);
  if (absl::IsNotFound(bytes.status())) return "";
  return bytes.ok() ? base::DecodeText(*bytes) : bytes;
}

std::optional<std::set<std::string>> DenyFile::ReadIfChanged(
    absl::FunctionRef<bool(std::string_view)> may_be_user) {
  constexpr size_t kLinesLoggedMax = 20;
  absl::StatusOr<std::string> text = Read();
  if (text == text_) return std::nullopt;
  text_ = std::move(text);
  if (!text_.ok()) {
    LOG_ERROR("cannot use {}: {}; the previous deny list remains in effect", path_,
              base::Message(text_.status()));
    return std::nullopt;
  }
  std::set<std::string> names;
  // Holds line numbers rather than text, because an operator may have pasted a leaked secret.
  std::vector<size_t> unknown;
  std::istringstream lines(absl::StrReplaceAll(*text_, {{"\r", "\n"}}));
  std::string line;
  size_t count = 0;
  for (size_t number = 1; std::getline(lines, line); ++number) {
    const std::string name(base::Trim(line));
    if (name.empty()) continue;
    ++count;
    names.insert({name, line});  // A user name can begin or end with white space.
    if (!may_be_user(name) && !may_be_user(line) && unknown.size() < kLinesLoggedMax)
      unknown.push_back(number);
  }
  LOG_WARN("{}: number of users denied here while auth is on: {}", path_, count);
  if (!unknown.empty()) {
    LOG_WARN(
        "{}: no user has the name in line {}: write one name per line, in UTF-8; names are "
        "case-sensitive",
        path_, fmt::join(unknown, ", "));
  }
  return names;
}

}  // namespace holdfast::protocol
