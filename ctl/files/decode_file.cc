#include <algorithm>
#include <filesystem>
#include <map>
#include <string>

#include <fmt/format.h>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "ctl/files/env_file.h"
#include "ctl/files/formats.h"
#include "ctl/files/lookalikes.h"
#include "ctl/files/properties_file.h"
#include "ctl/files/source_tree.h"

namespace holdfast::ctl {
namespace {

absl::Status CheckLinesAreUtf8(std::string_view text) {
  for (size_t line = 1; !text.empty(); ++line) {
    const std::string_view one = text.substr(0, text.find('\n'));
    if (!base::IsUtf8(one)) return ErrorAtLine(line, "it is not UTF-8: save the file as UTF-8");
    text.remove_prefix(std::min(one.size() + 1, text.size()));
  }
  return absl::OkStatus();
}

// The last two are those of Consul Enterprise.
bool IsFieldOfConsul(const SourceNode::Member& field) {
  return field.name == "key" || field.name == "value" || field.name == "flags" ||
         field.name == "namespace" || field.name == "partition";
}

// Converts the output of `consul kv export`: [{"key": "a/b", "flags": 0, "value": "BASE64"}, ...]
absl::StatusOr<FileValues> ValuesOfConsulExport(const SourceNode& list) {
  SourceNode map = {.kind = SourceNode::Kind::kMap};
  for (const SourceNode::Member& item : list.members) {
    const auto field = [&item](std::string_view name) -> const SourceNode* {
      const auto found = std::ranges::find(item.value->members, name, &SourceNode::Member::name);
      return found != item.value->members.end() ? found->value.get() : nullptr;
    };
    const SourceNode* const key = field("key");
    const SourceNode* const value = field("value");
    SourceNode decoded = {.line = item.line};
    if (key == nullptr || value == nullptr || key->kind != SourceNode::Kind::kString ||
        value->kind != SourceNode::Kind::kString ||
        !absl::Base64Unescape(value->text, &decoded.text) ||
        !std::ranges::all_of(item.value->members, IsFieldOfConsul)) {
      return ErrorAtLine(
          item.line,
          "in the output of `consul kv export`, each item has a \"key\", a \"value\" "
          "in base64 and \"flags\", and nothing else");
    }
    // Consul's web UI stores a folder as such a key.
    if (key->text.ends_with('/') && decoded.text.empty()) continue;
    map.members.push_back({key->text, item.line, std::make_shared<SourceNode>(std::move(decoded))});
  }
  return FlattenTree(map);
}

absl::StatusOr<FileValues> ParseFileText(FileFormat format, std::string_view text, int document) {
  if (format == FileFormat::kProperties) return ParsePropertiesFile(text, document);
  if (document == DocumentChoice::kAll)
    return absl::InvalidArgumentError("--document all applies only to a .properties file");
  if (document > 1 && format != FileFormat::kYaml) {
    return absl::InvalidArgumentError("only YAML and .properties files have several documents");
  }
  if (format == FileFormat::kEnv) return ParseEnvFile(text);
  const bool is_json = format == FileFormat::kJson || format == FileFormat::kConsul;
  const absl::StatusOr<SourceNode::Ref> root = is_json ? ParseJsonTree(text)
                                               : format == FileFormat::kYaml
                                                   ? ParseYamlTree(text, document)
                                                   : ParseTomlTree(text);
  if (!root.ok()) return root.status();
  if (*root == nullptr) return FileValues();
  const bool is_list = (*root)->kind == SourceNode::Kind::kList;
  if (format == FileFormat::kConsul) {
    return is_list ? ValuesOfConsulExport(**root)
                   : ErrorAtLine((*root)->line, "the output of `consul kv export` is a list");
  }
  if (is_json && is_list) {
    return ErrorAtLine(
        (*root)->line,
        "it must be a map: for the output of `consul kv export`, add --format consul");
  }
  return FlattenTree(**root);
}

// Adds a hint if a lookalike character, such as a no-break space, caused the error. The parser's
// own message does not help with a line that looks correct.
absl::Status AddLookalikeHint(const absl::Status& error, FileFormat format, std::string_view text,
                              int document) {
  const size_t line = LineOfError(error);
  std::string_view rest = text;
  for (size_t n = 1; n < line; ++n) rest.remove_prefix(rest.find('\n') + 1);
  const std::string_view name = NameOfLookalike(rest.substr(0, rest.find('\n')));
  if (line == 0 || name.empty() || IsLookalikeError(error) ||
      LineOfError(ParseFileText(format, WithoutLookalikes(text), document).status()) == line) {
    return error;
  }
  return absl::InvalidArgumentError(
      fmt::format("{}; the line has {}: retype it", base::Message(error), name));
}

}  // namespace

std::optional<FileFormat> FormatOfName(std::string_view path) {
  const std::string name = absl::AsciiStrToLower(std::filesystem::path(path).filename().string());
  if (name.ends_with(".json")) return FileFormat::kJson;
  if (name.ends_with(".yaml") || name.ends_with(".yml")) return FileFormat::kYaml;
  if (name.ends_with(".toml")) return FileFormat::kToml;
  if (name.ends_with(".properties")) return FileFormat::kProperties;
  if (name.ends_with(".env") || name.starts_with(".env.")) return FileFormat::kEnv;
  return std::nullopt;
}

absl::StatusOr<FileValues> DecodeFile(FileFormat format, std::string_view bytes, int document) {
  const absl::StatusOr<std::string> text = base::DecodeText(bytes);
  if (!text.ok()) return text.status();
  if (absl::Status status = CheckLinesAreUtf8(*text); !status.ok()) return status;
  absl::StatusOr<FileValues> values = ParseFileText(format, *text, document);
  if (!values.ok()) return AddLookalikeHint(values.status(), format, *text, document);
  return values;
}

}  // namespace holdfast::ctl
