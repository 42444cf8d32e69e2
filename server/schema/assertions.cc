#include "server/schema/assertions.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <re2/re2.h>

#include <algorithm>
#include <array>
#include <cmath>
#include <cstdint>
#include <iterator>
#include <limits>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_set.h"
#include "absl/numeric/int128.h"

namespace holdfast::server::schema {
namespace {

constexpr size_t kStepsPerEncodedValue = 16;
constexpr size_t kScannedBytesPerStep = 8;

struct JsonType {
  std::string_view name;
  std::string_view phrase;
  bool (Value::*is)() const;
};
constexpr std::array<JsonType, 7> kJsonTypes = {{{"object", "an object", &Value::isObject},
                                                 {"array", "an array", &Value::isArray},
                                                 {"string", "a string", &Value::isString},
                                                 {"integer", "an integer", &Value::isInteger},
                                                 {"number", "a number", &Value::isNumber},
                                                 {"boolean", "true or false", &Value::isBool},
                                                 {"null", "null", &Value::isNull}}};

// It holds every int64_t and every double exactly.
static_assert(std::numeric_limits<long double>::digits >= 64);
long double ExactNumber(const Value& number) {
  return number.isInteger() ? static_cast<long double>(number.getInteger()) : number.getDouble();
}

// Appends an encoding that is the same for equal values, such as 1 and 1.0.
void AppendCanonical(const Value& value, std::string* out) {
  const auto append_text = [out](const std::string& text) {
    fmt::format_to(std::back_inserter(*out), "s{}:{}", text.size(), text);
  };
  constexpr double kInt64End = 0x1p63;
  if (value.isString()) {
    append_text(value.getString());
  } else if (value.isNumber()) {
    const long double number = ExactNumber(value);
    if (number >= -kInt64End && number < kInt64End && std::trunc(number) == number) {
      fmt::format_to(std::back_inserter(*out), "i{};", static_cast<int64_t>(number));
    } else {
      fmt::format_to(std::back_inserter(*out), "d{};", value.getDouble());
    }
  } else if (value.isArray()) {
    out->push_back('[');
    value.applyToArray([out](const Value& item) {
      AppendCanonical(item, out);
      return true;
    });
    out->push_back(']');
  } else if (value.isObject()) {
    out->push_back('{');
    value.applyToObject([&](const std::string& name, const Value& member) {  // Sorted by name.
      append_text(name);
      AppendCanonical(member, out);
      return true;
    });
    out->push_back('}');
  } else {
    out->append(value.isNull() ? "n;" : value.getBool() ? "t;" : "f;");
  }
}

std::string Canonical(const Value& value) {
  std::string encoded;
  AppendCanonical(value, &encoded);
  return encoded;
}

std::string ChargedCanonical(const Value& value) {
  std::string encoded = Canonical(value);
  const size_t steps =
      value.isString() ? encoded.size() / kScannedBytesPerStep : 4 * encoded.size();
  Spend(kStepsPerEncodedValue + steps);
  return encoded;
}

// The magnitude of a number as it is written: digits × 10^exponent. The digits do not end in 0.
struct Decimal {
  uint64_t digits = 0;
  int exponent = 0;
};

Decimal DecimalOf(const Value& number) {
  // A double is printed with the fewest digits that identify it.
  const std::string text =
      number.isInteger() ? fmt::to_string(number.getInteger()) : fmt::to_string(number.getDouble());
  const size_t mark = text.find('e');
  Decimal decimal = {.exponent = mark == std::string::npos ? 0 : std::stoi(text.substr(mark + 1))};
  bool is_fraction = false;
  for (const char c : text.substr(0, mark)) {
    is_fraction |= c == '.';
    if (c == '.' || c == '-') continue;
    decimal.digits = 10 * decimal.digits + static_cast<uint64_t>(c - '0');
    if (is_fraction) --decimal.exponent;
  }
  for (; decimal.digits != 0 && decimal.digits % 10 == 0; decimal.digits /= 10) ++decimal.exponent;
  return decimal;
}

}  // namespace

absl::StatusOr<OwnConstraint> TypeIs(const nlohmann::json& types) {
  std::vector<const JsonType*> allowed;
  std::vector<std::string_view> phrases;
  for (const nlohmann::json& name : types.is_array() ? types : nlohmann::json::array({types})) {
    const auto* const type = std::ranges::find_if(
        kJsonTypes, [&name](const JsonType& one) { return name == std::string(one.name); });
    if (type == kJsonTypes.end()) {
      allowed.clear();
      break;
    }
    if (std::ranges::contains(allowed, type)) continue;
    allowed.push_back(type);
    phrases.push_back(type->phrase);
  }
  if (allowed.empty()) {
    return absl::InvalidArgumentError(
        "one or more of object, array, string, integer, number, boolean and null");
  }
  return OwnConstraint(fmt::format("it must be {}", fmt::join(phrases, ", or ")),
                       [allowed](const Value& value) {
                         return std::ranges::any_of(
                             allowed, [&value](const JsonType* one) { return (value.*one->is)(); });
                       });
}

absl::StatusOr<OwnConstraint> IsOneOf(const nlohmann::json& values) {
  if (!values.is_array() || values.empty())
    return absl::InvalidArgumentError("a list of at least one value");
  auto allowed = std::make_shared<absl::flat_hash_set<std::string>>();
  std::string listed;
  for (const nlohmann::json& one : values) {
    allowed->insert(Canonical(valijson::adapters::NlohmannJsonAdapter(one)));
    listed.append(listed.empty() ? "" : ", ").append(one.dump());
  }
  return OwnConstraint(
      fmt::format("it must be {}{}", values.size() > 1 ? "one of " : "", listed),
      [allowed](const Value& value) { return allowed->contains(ChargedCanonical(value)); });
}

absl::StatusOr<OwnConstraint> NumberIsWithin(std::string_view keyword,
                                             const nlohmann::json& bound) {
  if (!bound.is_number()) return absl::InvalidArgumentError("a number");
  const bool is_minimum = keyword.ends_with("inimum");
  const bool is_exclusive = keyword.starts_with("exclusive");
  const long double limit = ExactNumber(valijson::adapters::NlohmannJsonAdapter(bound));
  const char* const inclusive = is_minimum ? "at least" : "at most";
  const char* const exclusive = is_minimum ? "above" : "below";
  return OwnConstraint(
      fmt::format("it must be {} {}", is_exclusive ? exclusive : inclusive, bound.dump()),
      [=](const Value& value) {
        if (!value.isNumber()) return true;
        const long double number = ExactNumber(value);
        return number == limit ? !is_exclusive : (number > limit) == is_minimum;
      });
}

absl::StatusOr<OwnConstraint> IsMultipleOf(const nlohmann::json& divisor) {
  if (!divisor.is_number() || divisor <= 0) return absl::InvalidArgumentError("a number above 0");
  const Decimal unit = DecimalOf(valijson::adapters::NlohmannJsonAdapter(divisor));
  return OwnConstraint("it must be a multiple of " + divisor.dump(), [unit](const Value& value) {
    if (!value.isNumber()) return true;
    const Decimal number = DecimalOf(value);
    Spend(kStepsPerEncodedValue +
          4 * static_cast<size_t>(std::abs(number.exponent - unit.exponent)));
    if (number.exponent < unit.exponent) return number.digits == 0;
    absl::uint128 rest = number.digits % unit.digits;
    for (int power = unit.exponent; power < number.exponent; ++power)
      rest = rest * 10 % unit.digits;
    return rest == 0;
  });
}

OwnConstraint LengthIsWithin(bool is_minimum, uint64_t characters) {
  return {fmt::format("its length must be at {} {}", is_minimum ? "least" : "most", characters),
          [=](const Value& value) {
            if (!value.isString()) return true;
            const std::string text = value.getString();
            Spend(text.size() / kScannedBytesPerStep);
            const auto length = static_cast<uint64_t>(
                std::ranges::count_if(text, [](char c) { return (c & 0xC0) != 0x80; }));
            return is_minimum ? length >= characters : length <= characters;
          }};
}

OwnConstraint ItemsAreUnique() {
  return OwnConstraint([](const Value& value, const OwnConstraint::Place& place,
                          valijson::ValidationResults* errors) {
    absl::flat_hash_set<std::string> seen;
    const auto is_new = [&](const Value& item) {
      return seen.insert(ChargedCanonical(item)).second;
    };
    if (!value.isArray() || value.applyToArray(is_new)) return true;
    if (errors != nullptr)
      errors->pushError(place, fmt::format("its item {} repeats an earlier one", seen.size()));
    return false;
  });
}

absl::StatusOr<Matcher> CompilePattern(const std::string& pattern) {
  RE2::Options options(RE2::Quiet);
  options.set_max_mem(kPatternBytesMax);
  options.set_never_capture(true);
  const auto compiled = std::make_shared<const RE2>(pattern, options);
  if (!compiled->ok()) return absl::InvalidArgumentError("in RE2's syntax: " + compiled->error());
  // At worst, each byte passes through each instruction.
  return [compiled, size = static_cast<size_t>(compiled->ProgramSize())](const std::string& text) {
    Spend(kStepsPerEncodedValue + text.size() * size / 4);
    return RE2::PartialMatch(text, *compiled);
  };
}

}  // namespace holdfast::server::schema
