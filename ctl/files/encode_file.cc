#include <algorithm>
#include <array>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/numbers.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "ctl/files/env_file.h"
#include "ctl/files/formats.h"
#include "ctl/files/properties_file.h"
#include "ctl/files/source_tree.h"

namespace holdfast::ctl {
namespace {

// One level of nested maps. A name appears in `values` or in `sections`, but not in both.
struct FileSection {
  std::map<std::string, const std::string*> values;
  std::map<std::string, FileSection> sections;
};

// Splits the keys at slashes into nested maps. If a name is empty or already belongs to a value,
// the rest of the key stays one name.
FileSection Nest(const FileValues& values) {
  FileSection root;
  for (const auto& [key, value] : values) {
    FileSection* section = &root;
    std::string rest = key;
    for (size_t depth = 1; depth < kSourceDepthMax; ++depth) {
      const size_t slash = rest.find('/');
      if (slash == std::string::npos || slash == 0 || slash + 1 == rest.size() ||
          section->values.contains(rest.substr(0, slash))) {
        break;
      }
      section = &section->sections[rest.substr(0, slash)];
      rest.erase(0, slash + 1);
    }
    section->values[rest] = &value;
  }
  return root;
}

// Omits the quotes only if all parsers agree on the meaning of the value.
std::string ScalarForFile(const std::string& value) {
  int64_t number = 0;
  const bool is_number = absl::SimpleAtoi(value, &number) && std::to_string(number) == value;
  return is_number || value == "true" || value == "false" ? value : QuotedForFile(value);
}

std::string NameForFile(const std::string& name) {
  const auto is_plain = [](char c) { return absl::ascii_isalnum(c) || c == '_' || c == '-'; };
  const std::string lower = absl::AsciiStrToLower(name);
  const auto is_not = [&lower](const char* word) { return lower != word; };
  const bool plain =
      !name.empty() && absl::ascii_isalpha(name[0]) && std::ranges::all_of(name, is_plain) &&
      std::ranges::all_of(std::array{"y", "n", "yes", "no", "on", "off", "true", "false", "null"},
                          is_not);
  return plain ? name : QuotedForFile(name);
}

std::string JsonOfSection(const FileSection& section, const std::string& indent) {
  std::vector<std::string> lines;
  lines.reserve(section.values.size() + section.sections.size());
  for (const auto& [name, value] : section.values) {
    lines.push_back(fmt::format("{}  {}: {}", indent, QuotedForFile(name), ScalarForFile(*value)));
  }
  for (const auto& [name, inner] : section.sections) {
    lines.push_back(fmt::format("{}  {}: {}", indent, QuotedForFile(name),
                                JsonOfSection(inner, indent + "  ")));
  }
  return fmt::format("{{\n{}\n{}}}", fmt::join(lines, ",\n"), indent);
}

void AppendYaml(const FileSection& section, const std::string& indent, std::string* out) {
  const auto begin = [&indent](const std::string& name) {
    // YAML limits a key to 1,024 characters, unless it is marked with "?".
    const std::string text = NameForFile(name);
    return text.size() < 1000 ? indent + text : fmt::format("{0}? {1}\n{0}", indent, text);
  };
  for (const auto& [name, value] : section.values) {
    *out += fmt::format("{}: {}\n", begin(name), ScalarForFile(*value));
  }
  for (const auto& [name, inner] : section.sections) {
    *out += begin(name) + ":\n";
    AppendYaml(inner, indent + "  ", out);
  }
}

void AppendToml(const FileSection& section, const std::string& path, std::string* out) {
  if (!path.empty() && !section.values.empty()) {
    *out += fmt::format("{}[{}]\n", out->empty() ? "" : "\n", path);
  }
  for (const auto& [name, value] : section.values) {
    *out += fmt::format("{} = {}\n", NameForFile(name), ScalarForFile(*value));
  }
  for (const auto& [name, inner] : section.sections) {
    AppendToml(inner, path + (path.empty() ? "" : ".") + NameForFile(name), out);
  }
}

std::string ConsulExportOf(const FileValues& values) {
  std::vector<std::string> items;
  items.reserve(values.size());
  for (const auto& [key, value] : values) {
    items.push_back(
        fmt::format("\t{{\n\t\t\"key\": {},\n\t\t\"flags\": 0,\n\t\t\"value\": \"{}\"\n\t}}",
                    QuotedForFile(key), absl::Base64Escape(value)));
  }
  return fmt::format("[\n{}\n]\n", fmt::join(items, ",\n"));
}

// Returns why the format cannot hold this key and value, or "" if it can.
std::string_view WhyNotInFormat(FileFormat format, const std::string& key,
                                const std::string& value) {
  if (!base::IsUtf8(key)) return "its name is not UTF-8";
  if (format == FileFormat::kConsul) {
    return key.ends_with('/') && value.empty() ? "it would be read as a folder" : "";
  }
  if (!base::IsUtf8(value)) return "its value is not UTF-8";
  if (format != FileFormat::kEnv) return "";
  if (value.find('\0') != std::string::npos) return "its value has a zero byte";
  const auto name = ParseEnvFile(EnvLine(key, ""));
  return name.ok() && name->contains(key) ? "" : "its name is not that of a variable";
}

}  // namespace

absl::StatusOr<std::string> EncodeFile(FileFormat format, const FileValues& values) {
  std::string out;
  for (const auto& [key, value] : values) {
    if (const std::string_view why = WhyNotInFormat(format, key, value); !why.empty()) {
      return absl::InvalidArgumentError(fmt::format(
          "this format cannot hold '{}', because {}: use {}a directory",
          base::EscapeForMessage(key), why,
          WhyNotInFormat(FileFormat::kConsul, key, value).empty() ? "--format consul, or " : ""));
    }
    if (format == FileFormat::kEnv) out += EnvLine(key, value);
    if (format == FileFormat::kProperties) out += PropertiesLine(key, value);
  }
  if (format == FileFormat::kJson) out = JsonOfSection(Nest(values), "") + "\n";
  if (format == FileFormat::kYaml) AppendYaml(Nest(values), "", &out);
  if (format == FileFormat::kToml) AppendToml(Nest(values), "", &out);
  if (format == FileFormat::kConsul) out = ConsulExportOf(values);
  // Users keep an export instead of the keys, so this verifies that it decodes to the same values.
  const absl::StatusOr<FileValues> again = DecodeFile(format, out);
  if (again.ok() && *again == values) return out;
  return absl::InvalidArgumentError(
      fmt::format("the file could not be applied again ({}): use --format consul, or a directory",
                  again.ok() ? "it would give other keys" : base::Message(again.status())));
}

}  // namespace holdfast::ctl
