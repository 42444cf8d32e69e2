#include "ctl/files/yaml_scalars.h"

#include <algorithm>

#include "absl/strings/ascii.h"

namespace holdfast::ctl {
namespace {

// Converts digit by digit, because the number may be too large for any integer type.
std::optional<std::string> DecimalOfDigits(std::string_view digits, size_t radix) {
  constexpr std::string_view kDigits = "0123456789abcdef";
  if (digits.empty() || digits.size() > kYamlDigitsMax) return std::nullopt;
  std::string reversed = "0";
  for (const char digit : digits) {
    size_t carry = kDigits.find(absl::ascii_tolower(static_cast<unsigned char>(digit)));
    if (carry >= radix) return std::nullopt;
    for (char& place : reversed) {
      carry += kDigits.find(place) * radix;
      place = kDigits[carry % 10];
      carry /= 10;
    }
    for (; carry > 0; carry /= 10) reversed += kDigits[carry % 10];
  }
  return std::string(reversed.rbegin(), reversed.rend());
}

std::string_view ConsumeDecimalDigits(std::string_view* text) {
  const std::string_view digits = text->substr(0, text->find_first_not_of("0123456789"));
  text->remove_prefix(digits.size());
  return digits;
}

bool ConsumeOneOf(std::string_view* text, std::string_view characters) {
  if (text->empty() || characters.find(text->front()) == std::string_view::npos) return false;
  text->remove_prefix(1);
  return true;
}

// Unlike JSON, YAML allows a plus sign, leading zeros, and a point with digits on only one side.
std::optional<std::string> JsonOfDecimal(std::string_view text) {
  std::string json = text.starts_with('-') ? "-" : "";
  ConsumeOneOf(&text, "+-");
  std::string_view whole = ConsumeDecimalDigits(&text);
  const bool has_point = ConsumeOneOf(&text, ".");
  const std::string_view fraction = ConsumeDecimalDigits(&text);
  if (whole.empty() && fraction.empty()) return std::nullopt;
  const std::string_view exponent = text;
  if (ConsumeOneOf(&text, "eE")) {
    ConsumeOneOf(&text, "+-");
    if (ConsumeDecimalDigits(&text).empty()) return std::nullopt;
  }
  if (!text.empty()) return std::nullopt;
  whole.remove_prefix(std::min(whole.find_first_not_of('0'), whole.size()));
  json += whole.empty() ? "0" : whole;
  if (has_point) json.append(".").append(fraction.empty() ? "0" : fraction);
  return json.append(exponent);
}

}  // namespace

std::optional<std::string> JsonOfYamlScalar(std::string_view text) {
  if (text.empty() || text == "~" || text == "null" || text == "Null" || text == "NULL")
    return "null";
  if (text == "true" || text == "True" || text == "TRUE") return "true";
  if (text == "false" || text == "False" || text == "FALSE") return "false";
  if (text.starts_with("0x")) return DecimalOfDigits(text.substr(2), 16);
  if (text.starts_with("0o")) return DecimalOfDigits(text.substr(2), 8);
  return JsonOfDecimal(text);
}

bool HasLeadingZero(std::string_view text) {
  ConsumeOneOf(&text, "+-");
  return ConsumeOneOf(&text, "0") && !ConsumeDecimalDigits(&text).empty();
}

}  // namespace holdfast::ctl
