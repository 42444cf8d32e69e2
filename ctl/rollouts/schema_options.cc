#include "ctl/rollouts/schema_options.h"

#include <utility>

#include <nlohmann/json.hpp>

#include "ctl/rollouts/schemas.h"
#include "protocol/schema_keys.h"

namespace holdfast::ctl {
namespace {

// Indentation makes a file larger than the schema that is sent.
constexpr size_t kSchemaFileBytesMax = 16 * protocol::kSchemaBytesMax;

nlohmann::json ParsedOrDiscarded(const std::string& text) {
  return nlohmann::json::parse(text, nullptr, /*allow_exceptions=*/false);
}

// `true` and `false` are schemas too, but cannot take a keyword.
nlohmann::json AsSchemaObject(const nlohmann::json& schema) {
  if (!schema.is_boolean()) return schema;
  return {{"allOf", nlohmann::json::array({schema})}};
}

absl::StatusOr<nlohmann::json> SchemaOfValues(nlohmann::json stored, const SchemaOptions& options) {
  if (!options.file.empty()) {
    const auto file = ReadSchemaFile(options.file, kSchemaFileBytesMax);
    if (!file.ok()) return file.status();
    if (!file->is_object() && !file->is_boolean())
      return absl::InvalidArgumentError("the file of --schema must have a JSON object");
    return *file == nlohmann::json::object() ? AsSchemaObject(true) : AsSchemaObject(*file);
  }
  if (!options.one_of.empty()) return nlohmann::json{{"type", "string"}, {"enum", options.one_of}};
  if (options.type == "json") {
    return nlohmann::json{{"type", {"object", "array", "string", "number", "boolean", "null"}}};
  }
  const bool keeps_range = (options.type == "integer" || options.type == "number") &&
                           stored.value("type", nlohmann::json()) == options.type;
  return options.type.empty() || keeps_range ? std::move(stored)
                                             : nlohmann::json{{"type", options.type}};
}

absl::Status ChangeRange(const SchemaOptions& options, nlohmann::json* schema) {
  if (options.minimum.empty() && options.maximum.empty()) return absl::OkStatus();
  const nlohmann::json type = schema->value("type", nlohmann::json());
  if (type != "integer" && type != "number")
    return absl::InvalidArgumentError("--min and --max need --type integer or --type number");
  for (const auto& [keyword, text] :
       {std::pair("minimum", options.minimum), std::pair("maximum", options.maximum)}) {
    if (text == "none") {
      schema->erase(keyword);
    } else if (!text.empty()) {
      (*schema)[keyword] = ParsedOrDiscarded(text);
    }
  }
  if (schema->contains("minimum") && schema->contains("maximum") &&
      schema->at("minimum") > schema->at("maximum")) {
    return absl::InvalidArgumentError("the minimum would be above the maximum");
  }
  return absl::OkStatus();
}

}  // namespace

std::string ErrorIfNoBound(const std::string& text) {
  if (text == "none" || ParsedOrDiscarded(text).is_number()) return "";
  return "write a number such as 2500 or 0.5; none removes the bound";
}

absl::StatusOr<std::string> ChangedSchema(const std::string& stored, const SchemaOptions& options) {
  nlohmann::json before = nlohmann::json::object();
  if (!stored.empty()) before = AsSchemaObject(ParsedOrDiscarded(stored == "{}" ? "true" : stored));
  if (!before.is_object()) return absl::DataLossError("the stored schema is not JSON");
  const bool had_to_exist = before.value(protocol::kMustExistKeyword, nlohmann::json()) == true;
  before.erase(protocol::kMustExistKeyword);
  absl::StatusOr<nlohmann::json> schema = SchemaOfValues(std::move(before), options);
  if (!schema.ok()) return schema.status();
  if (absl::Status status = ChangeRange(options, &*schema); !status.ok()) return status;
  if (options.must_exist == false) {
    schema->erase(protocol::kMustExistKeyword);
  } else if (options.must_exist == true ||
             (had_to_exist && !schema->contains(protocol::kMustExistKeyword))) {
    (*schema)[protocol::kMustExistKeyword] = true;
  }
  return schema->empty() ? "" : schema->dump();
}

}  // namespace holdfast::ctl
