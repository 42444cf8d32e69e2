#include "client/accounts/fields.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/json_reader.h"
#include "base/jwt.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "holdfast/account_records.h"

namespace holdfast::internal {
namespace {

using JsonType = nlohmann::json::value_t;

// The end of the year 9999. A date in milliseconds is larger, and would in effect mean "never".
constexpr uint64_t kUnixSecondsMax = 253'402'300'799;

}  // namespace

Fields::Fields(std::string_view bytes) {
  if (bytes.size() > accounts::kRecordBytesMax) {
    error_ = fmt::format("it has {} bytes; the limit for a record is {}", bytes.size(),
                         accounts::kRecordBytesMax);
    return;
  }
  const absl::StatusOr<std::string> text = base::DecodeText(bytes);
  error_ = text.ok() ? ParseObject(*text) : std::string(base::Message(text.status()));
}

std::string Fields::ParseObject(const std::string& text) {
  if (base::Trim(text).empty()) return "it is empty";
  auto parsed = base::ParseStrictJson(text);
  if (!parsed.has_value()) return std::move(parsed.error().what);
  if (!parsed->is_object()) return "it is not a JSON object: {...}";
  object_ = *std::move(parsed);
  return "";
}

void Fields::Fail(const char* name, std::string_view what) {
  if (error_.empty()) error_ = fmt::format("\"{}\" {}", name, what);
}

void Fields::Require(const char* name) {
  if (!Has(name)) Fail(name, "is missing");
}

const nlohmann::json* Fields::FindTyped(const char* name, JsonType type,
                                        const char* type_description) {
  known_fields_.emplace_back(name);
  const auto found = object_.find(name);
  if (found == object_.end()) return nullptr;
  if (found->type() == type) return &*found;
  Fail(name, fmt::format("must be {}", type_description));
  return nullptr;
}

std::string Fields::Text(const char* name) {
  const auto* value = FindTyped(name, JsonType::string, "a string in quotes");
  return value == nullptr ? "" : value->get<std::string>();
}

std::vector<std::string> Fields::Texts(const char* name) {
  const auto* list = FindTyped(name, JsonType::array, R"(a list, such as ["read"])");
  if (list == nullptr) return {};
  if (std::all_of(list->begin(), list->end(), [](const auto& one) { return one.is_string(); })) {
    return list->get<std::vector<std::string>>();
  }
  Fail(name, "must contain only strings");
  return {};
}

FieldChanges Fields::OptionalTextsByName(const char* name) {
  FieldChanges texts;
  const auto* object = FindTyped(name, JsonType::object, R"(an object, such as {"plan": "free"})");
  if (object == nullptr) return texts;
  for (const auto& [key, value] : object->items()) {
    if (!value.is_string() && !value.is_null()) Fail(name, "must contain only strings");
    texts[key] = value.is_string() ? std::optional(value.get<std::string>()) : std::nullopt;
  }
  return texts;
}

AccountFields Fields::TextsByName(const char* name) {
  AccountFields texts;
  for (auto& [key, value] : OptionalTextsByName(name)) {
    if (!value.has_value()) Fail(name, "must contain only strings");
    texts.emplace_hint(texts.end(), key, std::move(value).value_or(""));
  }
  return texts;
}

bool Fields::Flag(const char* name) {
  const auto* value = FindTyped(name, JsonType::boolean, "true or false, without quotes");
  return value != nullptr && value->get<bool>();
}

std::optional<int64_t> Fields::Number(const char* name) {
  const auto* value = FindTyped(name, JsonType::number_unsigned, "a whole number, 0 or more");
  if (value == nullptr) return std::nullopt;
  if (value->get<uint64_t>() <= kUnixSecondsMax) return value->get<int64_t>();
  Fail(name, "is too large: times are Unix seconds, not milliseconds");
  return std::nullopt;
}

std::string Fields::Base64Url(const char* name, size_t bytes) {
  Require(name);
  std::string value = base::FromBase64Url(Text(name)).value_or("");
  if (value.size() != bytes) {
    Fail(name, fmt::format("must be {} bytes in base64url, without padding", bytes));
  }
  return value;
}

void Fields::RejectUnknownFields() {
  for (const auto& field : object_.items()) {
    if (std::ranges::find(known_fields_, field.key()) != known_fields_.end()) continue;
    const std::string_view suggestion = base::ClosestMatch(field.key(), known_fields_);
    // This replaces any earlier error, which may only say that the intended field is missing.
    error_ = fmt::format(
        "unknown field \"{}\": {}", base::EscapeForMessage(field.key()),
        suggestion.empty() ? fmt::format("the known fields are {}", fmt::join(known_fields_, ", "))
                           : fmt::format("did you mean \"{}\"?", suggestion));
    return;
  }
}

}  // namespace holdfast::internal
