#include "server/config/config_file.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <toml++/toml.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <fstream>
#include <optional>
#include <ranges>

#include "base/strings.h"
#include "base/user_text.h"
#include "server/config/flag_table.h"

namespace holdfast::server {
namespace {

std::optional<std::string> Scalar(const toml::node& node) {
  if (const auto* text = node.as_string()) return text->get();
  if (const auto* number = node.as_integer()) return fmt::format("{}", number->get());
  if (const auto* truth = node.as_boolean()) return truth->get() ? "true" : "false";
  return std::nullopt;
}

// A list becomes what the flag takes: comma-separated.
std::optional<std::string> FlagForm(const toml::node& node) {
  const auto* list = node.as_array();
  if (list == nullptr) return Scalar(node);
  std::vector<std::string> items;
  for (const toml::node& item : *list) {
    std::optional<std::string> text = Scalar(item);
    if (!text.has_value()) return std::nullopt;
    items.push_back(*std::move(text));
  }
  return fmt::format("{}", fmt::join(items, ","));
}

absl::StatusOr<std::string> ReadText(const std::string& path) {
  errno = 0;
  std::ifstream file(path, std::ios::binary);
  std::string text(kConfigFileBytesMax + 1, '\0');
  file.read(text.data(), static_cast<std::streamsize>(text.size()));
  if (file.bad() || !file.is_open() || (file.fail() && !file.eof())) {
    const int error = errno;
    const std::string flaw = base::DescribeStrayCharacters(path);
    return absl::InvalidArgumentError(
        fmt::format("cannot read the configuration file {}: {}{}", base::EscapeForMessage(path),
                    std::strerror(error), flaw.empty() ? "" : "; its name " + flaw));
  }
  text.resize(static_cast<size_t>(file.gcount()));
  if (text.size() > kConfigFileBytesMax) {
    return absl::InvalidArgumentError(
        fmt::format("the configuration file {} is larger than {} bytes: is it the right one?", path,
                    kConfigFileBytesMax));
  }
  absl::StatusOr<std::string> decoded = base::DecodeText(text);
  if (decoded.ok()) return decoded;
  return absl::InvalidArgumentError(
      fmt::format("the configuration file {}: {}", path, base::Message(decoded.status())));
}

std::string_view LineOf(std::string_view text, size_t number) {
  for (; number > 1; --number) {
    const size_t end = text.find('\n');
    if (end == std::string_view::npos) return {};
    text.remove_prefix(end + 1);
  }
  return text.substr(0, text.find('\n'));
}

// `bare` as TOML writes it.
std::string TomlValue(std::string_view bare) {
  const bool plain = base::ParseInteger<int64_t>(bare).ok() || bare == "true" || bare == "false";
  return plain ? std::string(bare) : fmt::format("\"{}\"", bare);
}

// A line that sets something behind `separator`, written in TOML; empty: it is none.
std::string InToml(std::string_view line, char separator) {
  const size_t end = line.find_first_of(":=");
  if (end == std::string_view::npos || line[end] != separator) return "";
  const std::string key = NormalizeFlagName(base::Trim(line.substr(0, end)));
  if (FindFlag(key) == nullptr) return "";
  std::string_view value = base::Trim(line.substr(end + 1));
  value = value.substr(0, value.find(" #"));
  // Quotes of any kind, as word processors set them, also where one of them is missing.
  static constexpr std::string_view kQuotes[] = {"\"",     "'",      "\u201C", "\u201D", "\u201E",
                                                 "\u2018", "\u2019", "\u00AB", "\u00BB"};
  for (const std::string_view quote : kQuotes) {
    if (value.starts_with(quote)) value.remove_prefix(quote.size());
  }
  for (const std::string_view quote : kQuotes) {
    if (value.ends_with(quote)) value.remove_suffix(quote.size());
  }
  value = base::Trim(value);
  if (value.empty() || value.find_first_of("\"\\[]{}") != std::string_view::npos) return "";
  return fmt::format("{} = {}", key, TomlValue(value));
}

// Recognizes a file of variables, such as /etc/default/etcd. One with quoted values is valid TOML.
absl::Status CheckHasNoVariables(const std::string& path, std::string_view text) {
  int number = 0;
  for (const auto part : std::views::split(text, '\n')) {
    ++number;
    std::string_view line = base::Trim(std::string_view(part));
    if (line.starts_with("export ")) line = base::Trim(line.substr(line.find(' ')));
    if (!line.starts_with("ETCD_") && !line.starts_with(kVariablePrefix)) continue;
    const std::string toml = InToml(line.substr(line.find('_') + 1), '=');
    return absl::InvalidArgumentError(fmt::format(
        "{} line {} sets an environment variable, but holdfastd reads TOML: write {}", path, number,
        toml.empty() ? "each setting with the name of its flag, as in name = \"a\"" : toml));
  }
  return absl::OkStatus();
}

// What to write where the parser stopped, if that is a line that people bring from elsewhere.
std::string NotToml(const std::string& path, std::string_view text,
                    const toml::parse_error& error) {
  const size_t line = error.source().begin.line;
  const std::string_view wrong = base::Trim(LineOf(text, line));
  if (error.description().find("cannot redefine") != std::string_view::npos) {
    const std::string_view key = base::Trim(wrong.substr(0, wrong.find('=')));
    return fmt::format("{} line {}: {} is already set in an earlier line", path, line, key);
  }
  // etcd's file: YAML, perhaps with a mark before its first line.
  const bool yaml = wrong == "---" || wrong.ends_with(':') || wrong.find(": ") < wrong.find('=');
  const auto lines = static_cast<size_t>(std::ranges::count(text, '\n')) + 1;
  for (size_t at = line; yaml && at <= lines; ++at) {
    if (const std::string toml = InToml(LineOf(text, at), ':'); !toml.empty()) {
      return fmt::format(
          "{} line {} is YAML, as in etcd's configuration file, but holdfastd reads TOML: write "
          "{}, and omit the settings that have no value",
          path, at, toml);
    }
  }
  if (const std::string toml = InToml(wrong, '='); !toml.empty()) {
    return fmt::format("{} line {} is not TOML: write {}", path, line, toml);
  }
  return fmt::format("{} line {} is not TOML: {}", path, line, error.description());
}

}  // namespace

absl::StatusOr<std::vector<FileSetting>> ReadConfigFile(const std::string& path) {
  absl::StatusOr<std::string> text = ReadText(path);
  if (!text.ok()) return text.status();
  if (!base::IsUtf8(*text)) {
    size_t line = 1;
    while (base::IsUtf8(LineOf(*text, line))) ++line;
    return absl::InvalidArgumentError(
        fmt::format("{} line {} is not UTF-8: save the file as UTF-8", path, line));
  }
  if (absl::Status status = CheckHasNoVariables(path, *text); !status.ok()) return status;
  toml::table table;
  try {
    table = toml::parse(std::string_view(*text), std::string_view(path));
  } catch (const toml::parse_error& error) {  // the library's way to say it
    return absl::InvalidArgumentError(NotToml(path, *text, error));
  }
  std::vector<FileSetting> settings;
  for (const auto& [key, node] : table) {
    const int line = static_cast<int>(node.source().begin.line);
    std::optional<std::string> value = FlagForm(node);
    if (!value.has_value()) {
      return absl::InvalidArgumentError(
          fmt::format("{} line {}: '{}' must be a string, a whole number, true or false, or a list "
                      "of strings; tables are not supported",
                      path, line, key.str()));
    }
    const toml::array* list = node.as_array();
    settings.push_back({.key = NormalizeFlagName(key.str()),
                        .value = *std::move(value),
                        .items = list == nullptr ? 1 : list->size(),
                        .line = line});
  }
  std::ranges::sort(settings, {}, &FileSetting::line);
  for (size_t i = 1; i < settings.size(); ++i) {
    const auto here = settings.begin() + static_cast<ptrdiff_t>(i);
    const auto first = std::find_if(settings.begin(), here, [here](const FileSetting& setting) {
      return setting.key == here->key;
    });
    if (first == here) continue;
    return absl::InvalidArgumentError(fmt::format("{} line {}: {} is already set in line {}", path,
                                                  here->line, here->key, first->line));
  }
  return settings;
}

}  // namespace holdfast::server
