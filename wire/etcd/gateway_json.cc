#include "wire/etcd/gateway_json.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <cstddef>

#include <nlohmann/json.hpp>

#include "base/strings.h"

namespace holdfast::server {
namespace {

using google::protobuf::Descriptor;
using google::protobuf::EnumDescriptor;
using google::protobuf::FieldDescriptor;
using nlohmann::json;

// 2^53. Above it, a double cannot represent every integer.
constexpr double kExactDoubles = 9007199254740992;

bool IsBase64Digit(char c) {
  return (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '+' ||
         c == '/';
}

absl::Status Wrong(const FieldDescriptor& field, std::string_view why) {
  return absl::InvalidArgumentError(fmt::format("{}: {}", field.name(), why));
}

// Like etcd, accepts padded base64 in the standard alphabet, with line breaks anywhere. Removes the
// line breaks.
absl::Status CheckBytes(const FieldDescriptor& field, std::string& text) {
  std::erase_if(text, [](char c) { return c == '\r' || c == '\n'; });
  const size_t digits =
      static_cast<size_t>(std::ranges::find_if_not(text, IsBase64Digit) - text.begin());
  const size_t padding = text.size() - digits;
  const bool ends_in_padding = text.find_first_not_of('=', digits) == std::string::npos;
  if (text.size() % 4 == 0 && padding <= 2 && ends_in_padding) return absl::OkStatus();
  return Wrong(field, fmt::format("illegal base64 data at input byte {}", digits));
}

absl::Status CheckEnum(const FieldDescriptor& field, const json& value) {
  const EnumDescriptor& type = *field.enum_type();
  if (value.is_string() && type.FindValueByName(value.get_ref<const std::string&>()) != nullptr) {
    return absl::OkStatus();
  }
  if (value.is_number_integer()) {
    const auto number = value.get<int64_t>();
    for (int i = 0; i < type.value_count(); ++i) {
      if (type.value(i)->number() == number) return absl::OkStatus();
    }
  }
  const std::string shown = value.dump(-1, ' ', false, json::error_handler_t::replace);
  return Wrong(
      field, fmt::format("unknown value {} for enum {}", base::Printable(shown), type.full_name()));
}

absl::Status CheckInteger(const FieldDescriptor& field, const json& value) {
  if (!value.is_number_float()) return absl::OkStatus();
  const double number = value.get<double>();
  if (std::trunc(number) == number && std::abs(number) < kExactDoubles) return absl::OkStatus();
  return Wrong(field,
               fmt::format("{} is not a whole number that can be represented exactly", number));
}

absl::Status CheckMessage(const Descriptor& type, json& object);

// Checks one value, or one element of a repeated field. A value of the wrong JSON type is left for
// Protobuf to reject.
absl::Status CheckValue(const FieldDescriptor& field, json& value) {
  if (value.is_null()) return absl::OkStatus();
  switch (field.cpp_type()) {
    case FieldDescriptor::CPPTYPE_MESSAGE:
      return value.is_object() ? CheckMessage(*field.message_type(), value) : absl::OkStatus();
    case FieldDescriptor::CPPTYPE_ENUM:
      return CheckEnum(field, value);
    case FieldDescriptor::CPPTYPE_INT32:
    case FieldDescriptor::CPPTYPE_INT64:
    case FieldDescriptor::CPPTYPE_UINT32:
    case FieldDescriptor::CPPTYPE_UINT64:
      return CheckInteger(field, value);
    case FieldDescriptor::CPPTYPE_STRING:
      // Protobuf's error message would repeat the password (Auth L7).
      if (field.name() == "password" && !value.is_string()) return Wrong(field, "put it in quotes");
      return field.type() == FieldDescriptor::TYPE_BYTES && value.is_string()
                 ? CheckBytes(field, value.get_ref<std::string&>())
                 : absl::OkStatus();
    default:
      return absl::OkStatus();
  }
}

const FieldDescriptor* FindField(const Descriptor& type, const std::string& name) {
  if (const FieldDescriptor* field = type.FindFieldByName(name)) return field;
  for (int i = 0; i < type.field_count(); ++i) {
    if (type.field(i)->json_name() == name) return type.field(i);
  }
  return nullptr;
}

absl::Status CheckMessage(const Descriptor& type, json& object) {
  for (auto& [name, value] : object.items()) {
    const FieldDescriptor* field = FindField(type, name);
    if (field == nullptr) continue;
    if (!field->is_repeated() || !value.is_array()) {
      if (absl::Status status = CheckValue(*field, value); !status.ok()) return status;
      continue;
    }
    for (json& element : value) {
      if (absl::Status status = CheckValue(*field, element); !status.ok()) return status;
    }
  }
  return absl::OkStatus();
}

// This runs before parsing, because a parsed value takes many times the memory of its text.
absl::Status CheckDepthAndCount(const Descriptor& type, std::string_view text, size_t max_fields) {
  // No valid transaction is denser than its shortest operation, `{"requestTxn":{}},`, which counts
  // as three values in 18 bytes. So its size limits it, however it nests.
  constexpr size_t kTxnBytesPerValueMin = 5;
  // Only a request above 5 MiB can reach this. An agent accepts 16 MiB.
  constexpr size_t kTxnValuesMax = size_t{1} << 20;
  if (IsTxnRequest(type)) max_fields += std::min(text.size() / kTxnBytesPerValueMin, kTxnValuesMax);
  int depth = 0;
  size_t values = 0;
  bool in_string = false;
  for (size_t i = 0; i < text.size(); ++i) {
    const char c = text[i];
    if (in_string) {
      if (c == '\\') ++i;
      in_string = c != '"';
    } else if (c == '}' || c == ']') {
      --depth;
    } else if (c > ' ') {
      if (depth > kJsonDepthMax) {
        return absl::InvalidArgumentError(fmt::format("nested deeper than {}", kJsonDepthMax));
      }
      in_string = c == '"';
      const bool opens = c == '{' || c == '[';
      depth += opens ? 1 : 0;
      if ((opens || c == ',') && ++values > max_fields) return TooManyFields(type, max_fields);
    }
  }
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<std::string> StrictJson(const Descriptor* type, std::string_view text,
                                       size_t max_fields) {
  if (absl::Status status = CheckDepthAndCount(*type, text, max_fields); !status.ok()) {
    return status;
  }
  json message = json::parse(text, nullptr, /*allow_exceptions=*/false);
  if (!message.is_object()) return absl::InvalidArgumentError("the request is not a JSON object");
  if (absl::Status status = CheckMessage(*type, message); !status.ok()) return status;
  return message.dump();
}

}  // namespace holdfast::server
