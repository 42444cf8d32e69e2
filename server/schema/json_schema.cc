#include "server/schema/json_schema.h"

#include <fmt/format.h>

#include <expected>
#include <utility>

#include "base/json_reader.h"
#include "base/user_text.h"
#include "protocol/schema_keys.h"
#include "server/schema/schema_compiler.h"

namespace holdfast::server {
namespace {

constexpr size_t kStepsPerParsedByte = 3;
constexpr std::string_view kByteOrderMark = "\xEF\xBB\xBF";

// valijson would read these as negative integers.
void ConvertLargeIntegers(nlohmann::json& json) {
  if (json.is_structured()) {
    for (nlohmann::json& part : json) ConvertLargeIntegers(part);
  } else if (json.is_number_unsigned() && json.get<uint64_t>() > INT64_MAX) {
    json = json.get<double>();
  }
}

std::expected<nlohmann::json, std::string> ParseForSchema(std::string_view text) {
  // Our parser would skip it, and those of some readers would fail.
  if (text.starts_with(kByteOrderMark)) return std::unexpected("it begins with a byte order mark");
  auto json = base::ParseStrictJson(text, base::JsonComments::kRejected, protocol::kSchemaDepthMax);
  if (!json.has_value()) {
    const base::JsonError& error = json.error();
    return std::unexpected(error.line == 1 ? error.what
                                           : fmt::format("line {}: {}", error.line, error.what));
  }
  ConvertLargeIntegers(*json);
  return *std::move(json);
}

// Returns what the author of a value that is no JSON needs to know, if the schema is a simple one.
std::string HintForText(const nlohmann::json& schema) {
  const nlohmann::json type = schema.is_object() ? schema.value("type", nlohmann::json()) : nullptr;
  if (type == "integer") return "it must be an integer";
  if (type == "number") return "it must be a number";
  return type == "boolean" ? "it must be true or false" : "";
}

}  // namespace

struct JsonSchema::Compiled {
  valijson::Schema owner;
  schema::CompiledDocument document;
  std::string text;
  std::string hint_for_text;
  bool must_exist = false;
  bool takes_text = false;
  bool takes_any_bytes = false;
};

JsonSchema::JsonSchema(std::unique_ptr<Compiled> compiled) : compiled_(std::move(compiled)) {}
JsonSchema::~JsonSchema() = default;

absl::StatusOr<std::unique_ptr<const JsonSchema>> JsonSchema::Compile(std::string_view text) {
  if (text.size() > protocol::kSchemaBytesMax) {
    return absl::InvalidArgumentError(
        fmt::format("it is larger than {} KiB", protocol::kSchemaBytesMax >> 10));
  }
  const std::expected<nlohmann::json, std::string> json = ParseForSchema(text);
  if (!json.has_value()) return absl::InvalidArgumentError(json.error());
  auto compiled = std::make_unique<Compiled>();
  const auto document = schema::CompileDocument(*json, &compiled->owner);
  if (!document.ok()) return document.status();
  compiled->document = *document;
  compiled->text = nlohmann::json::parse(text).dump();
  compiled->hint_for_text = HintForText(*json);
  if (json->is_object()) {
    compiled->must_exist = json->value(protocol::kMustExistKeyword, false);
    compiled->takes_text = json->value("type", nlohmann::json()) == "string";
    compiled->takes_any_bytes = compiled->must_exist && json->size() == 1;
  }
  return std::unique_ptr<const JsonSchema>(new JsonSchema(std::move(compiled)));
}

std::optional<std::string> JsonSchema::Check(std::string_view value, StepBudget* budget) const {
  if (compiled_->takes_any_bytes) return std::nullopt;
  if (!compiled_->takes_text) return CheckJson(value, budget);
  if (!budget->Spend(value.size())) return schema::kTooCostly;
  if (!base::IsUtf8(value)) return "it is not text in UTF-8";
  return schema::FindMisfit(*compiled_->document.root, value, budget);
}

std::optional<std::string> JsonSchema::CheckJson(std::string_view value, StepBudget* budget) const {
  if (!budget->Spend(kStepsPerParsedByte * value.size())) return schema::kTooCostly;
  const std::expected<nlohmann::json, std::string> json = ParseForSchema(value);
  if (json.has_value()) return schema::FindMisfit(*compiled_->document.root, *json, budget);
  const std::string& hint = compiled_->hint_for_text;
  return hint.empty() || value.starts_with(kByteOrderMark) ? json.error() : hint;
}

bool JsonSchema::must_exist() const { return compiled_->must_exist; }
int JsonSchema::patterns() const { return compiled_->document.patterns; }
const std::string& JsonSchema::text() const { return compiled_->text; }

}  // namespace holdfast::server
