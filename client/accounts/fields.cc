#include "client/accounts/fields.h"

#include <algorithm>
#include <set>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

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
    flaw_ = fmt::format("it has {} bytes; the limit for a record is {}", bytes.size(),
                        accounts::kRecordBytesMax);
    return;
  }
  const absl::StatusOr<std::string> text = base::DecodeText(bytes);
  flaw_ = text.ok() ? Read(*text) : std::string(base::Message(text.status()));
}

std::string Fields::Read(const std::string& text) {
  if (base::Trim(text).empty()) return "it is empty";
  // The parser would treat a zero byte as the end of the input.
  if (text.find('\0') != std::string::npos) return "it has a zero byte";
  if (!base::IsShallowJson(text)) return "it is nested too deeply";
  std::set<nlohmann::json> names;
  std::string flaw;
  const auto note = [&](int depth, nlohmann::json::parse_event_t event, nlohmann::json& name) {
    if (depth == 1 && event == nlohmann::json::parse_event_t::key && !names.insert(name).second) {
      flaw = fmt::format("\"{}\" appears twice", base::Legible(name.get<std::string>()));
    }
    return true;
  };
  try {
    nlohmann::json parsed = nlohmann::json::parse(text, note);
    if (!parsed.is_object()) return "it is not a JSON object: {...}";
    object_ = std::move(parsed);
  } catch (const nlohmann::json::parse_error& error) {  // Its message quotes the input.
    return base::IsUtf8(text) ? fmt::format("it has invalid JSON at byte {}", error.byte)
                              : "it is not UTF-8";
  } catch (const nlohmann::json::out_of_range&) {
    return "a number is too large";
  }
  return flaw;
}

void Fields::Fault(const char* name, std::string_view what) {
  if (flaw_.empty()) flaw_ = fmt::format("\"{}\" {}", name, what);
}

void Fields::Require(const char* name) {
  if (!Has(name)) Fault(name, "is missing");
}

const nlohmann::json* Fields::Take(const char* name, JsonType type, const char* in_words) {
  asked_.emplace_back(name);
  const auto found = object_.find(name);
  if (found == object_.end()) return nullptr;
  if (found->type() == type) return &*found;
  Fault(name, fmt::format("must be {}", in_words));
  return nullptr;
}

std::string Fields::Text(const char* name) {
  const auto* value = Take(name, JsonType::string, "a string in quotes");
  return value == nullptr ? "" : value->get<std::string>();
}

std::vector<std::string> Fields::Texts(const char* name) {
  const auto* list = Take(name, JsonType::array, R"(a list, such as ["read"])");
  if (list == nullptr) return {};
  if (std::all_of(list->begin(), list->end(), [](const auto& one) { return one.is_string(); })) {
    return list->get<std::vector<std::string>>();
  }
  Fault(name, "must contain only strings");
  return {};
}

bool Fields::Flag(const char* name) {
  const auto* value = Take(name, JsonType::boolean, "true or false, without quotes");
  return value != nullptr && value->get<bool>();
}

std::optional<int64_t> Fields::Number(const char* name) {
  const auto* value = Take(name, JsonType::number_unsigned, "a whole number, 0 or more");
  if (value == nullptr) return std::nullopt;
  if (value->get<uint64_t>() <= kUnixSecondsMax) return value->get<int64_t>();
  Fault(name, "is too large: times are Unix seconds, not milliseconds");
  return std::nullopt;
}

std::string Fields::Base64Url(const char* name, size_t bytes) {
  Require(name);
  std::string value = base::FromBase64Url(Text(name)).value_or("");
  if (value.size() != bytes) {
    Fault(name, fmt::format("must be {} bytes in base64url, without padding", bytes));
  }
  return value;
}

void Fields::RefuseOthers() {
  for (const auto& field : object_.items()) {
    if (std::ranges::find(asked_, field.key()) != asked_.end()) continue;
    const std::string_view meant = base::Nearest(field.key(), asked_);
    // This replaces any earlier error, which may only say that the intended field is missing.
    flaw_ =
        fmt::format("unknown field \"{}\": {}", base::Legible(field.key()),
                    meant.empty() ? fmt::format("the known fields are {}", fmt::join(asked_, ", "))
                                  : fmt::format("did you mean \"{}\"?", meant));
    return;
  }
}

}  // namespace holdfast::internal
