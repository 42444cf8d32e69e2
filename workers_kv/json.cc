#include "workers_kv/json.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "protocol/key_attributes.h"
#include "workers_kv/errors.h"

namespace holdfast::workers_kv {
namespace {

constexpr size_t kEscapeDigits = 4;
constexpr size_t kEscapeBytes = 2 + kEscapeDigits;
constexpr size_t kSurrogateBytes = 3;

// Returns -1 if the text does not begin with four hexadecimal digits.
int CodeUnitOf(std::string_view digits) {
  if (digits.size() < kEscapeDigits) return -1;
  uint16_t unit = 0;
  const char* const end = digits.data() + kEscapeDigits;
  return std::from_chars(digits.data(), end, unit, 16).ptr == end ? unit : -1;
}

int EscapeAt(std::string_view json, size_t at) {
  return json.substr(at).starts_with("\\u") ? CodeUnitOf(json.substr(at + 2)) : -1;
}

bool IsHighSurrogate(int unit) { return unit >= 0xD800 && unit < 0xDC00; }
bool IsLowSurrogate(int unit) { return unit >= 0xDC00 && unit < 0xE000; }

// The parser rejects lone surrogates. So each of them, and each U+0000, becomes U+0000 followed by
// its four digits. Returns nullopt if there is no lone surrogate.
std::optional<std::string> MaskSurrogates(std::string_view json) {
  const auto for_each_to_mask = [json](auto visit) {
    for (size_t at = json.find('\\'); at != std::string_view::npos; at = json.find('\\', at + 2)) {
      const int unit = EscapeAt(json, at);
      if (IsHighSurrogate(unit) && IsLowSurrogate(EscapeAt(json, at + kEscapeBytes))) {
        at += kEscapeBytes;
      } else if (unit == 0 || IsHighSurrogate(unit) || IsLowSurrogate(unit)) {
        visit(at, unit);
      }
    }
  };
  bool is_needed = false;
  for_each_to_mask([&is_needed](size_t /*at*/, int unit) { is_needed |= unit != 0; });
  if (!is_needed) return std::nullopt;
  std::string masked;
  size_t copied = 0;
  for_each_to_mask([&](size_t at, int /*unit*/) {
    masked.append(json.substr(copied, at - copied)).append("\\u0000");
    copied = at + 2;
  });
  return masked.append(json.substr(copied));
}

std::string UnmaskSurrogates(std::string_view text) {
  std::string plain;
  for (size_t at = 0; at < text.size(); ++at) {
    const int unit = text[at] == '\0' ? CodeUnitOf(text.substr(at + 1)) : -1;
    if (unit <= 0) {
      plain += text[at];
    } else {
      plain += {'\xed', static_cast<char>(0x80 | ((unit >> 6) & 0x3F)),
                static_cast<char>(0x80 | (unit & 0x3F))};
    }
    if (unit >= 0) at += kEscapeDigits;
  }
  return plain;
}

size_t FindSurrogate(std::string_view text, size_t from) {
  for (size_t at = text.find('\xed', from); at != std::string_view::npos;
       at = text.find('\xed', at + 1)) {
    if (at + kSurrogateBytes <= text.size() && (text[at + 1] & 0xE0) == 0xA0) return at;
  }
  return std::string_view::npos;
}

// Returns `text` as a JSON string, without the quotes.
std::string Escaped(std::string_view text, bool ascii_only) {
  const std::string quoted = Json(text).dump(-1, ' ', ascii_only, Json::error_handler_t::replace);
  return quoted.substr(1, quoted.size() - 2);
}

std::string QuoteExactly(std::string_view text) {
  std::string quoted = "\"";
  for (size_t at = 0; (at = FindSurrogate(text, 0)) != std::string_view::npos;) {
    const int unit = 0xD000 | ((text[at + 1] & 0x3F) << 6) | (text[at + 2] & 0x3F);
    quoted += fmt::format("{}\\u{:04x}", Escaped(text.substr(0, at), false), unit);
    text.remove_prefix(at + kSurrogateBytes);
  }
  return quoted + Escaped(text, false) + '"';
}

// Builds a value, and stops at the first error or limit. The library's own builder has no limits,
// and copies the members of an ordered object, with all they contain, whenever the object grows.
class JsonBuilder final : public Json::json_sax_t {
 public:
  explicit JsonBuilder(bool is_masked) : is_masked_(is_masked) {}

  const std::string& problem() const { return problem_; }
  Json Take() { return std::move(open_.front().values.front()); }

  bool null() override { return Add(nullptr); }
  bool boolean(bool value) override { return Add(value); }
  bool number_integer(number_integer_t value) override { return Add(value); }
  bool number_unsigned(number_unsigned_t value) override { return Add(value); }
  bool number_float(number_float_t value, const string_t&) override { return Add(value); }
  bool string(string_t& value) override { return Add(Unmasked(value)); }
  bool binary(binary_t&) override { return false; }
  bool start_object(size_t) override { return Open(); }
  bool start_array(size_t) override { return Open(); }
  bool key(string_t& name) override {
    open_.back().names.push_back(Unmasked(name));
    return open_.back().names.size() <= kJsonMembersMax ||
           Fail(fmt::format("has an object with more than {} members", kJsonMembersMax));
  }
  bool end_object() override {
    Level level = Close();
    Json::object_t object;
    object.reserve(level.names.size());
    for (size_t i = 0; i < level.names.size(); ++i) {
      object[level.names[i]] = std::move(level.values[i]);
    }
    return Add(std::move(object));
  }
  bool end_array() override { return Add(Close().values); }
  bool parse_error(size_t position, const std::string&, const Json::exception&) override {
    return Fail(fmt::format("is malformed or cut off at byte {}", position));
  }

 private:
  struct Level {
    std::vector<std::string> names;
    Json::array_t values;
  };

  std::string Unmasked(std::string& text) const {
    return is_masked_ ? UnmaskSurrogates(text) : std::move(text);
  }
  bool Add(Json value) {
    open_.back().values.push_back(std::move(value));
    return ++values_ <= kJsonValuesMax ||
           Fail(fmt::format("has more than {} values: split the request", kJsonValuesMax));
  }
  bool Open() {
    open_.emplace_back();
    return open_.size() - 1 <= kJsonDepthMax ||
           Fail(fmt::format("is nested more than {} levels deep", kJsonDepthMax));
  }
  Level Close() {
    Level level = std::move(open_.back());
    open_.pop_back();
    return level;
  }
  bool Fail(std::string problem) {
    problem_ = std::move(problem);
    return false;
  }

  const bool is_masked_;
  size_t values_ = 0;
  std::vector<Level> open_ = std::vector<Level>(1);  // The first level receives the whole value.
  std::string problem_;
};

// The parser would treat a zero byte as the end of the text.
bool HasNul(std::string_view text) { return text.find('\0') != std::string_view::npos; }

}  // namespace

absl::StatusOr<Json> ParseJson(std::string_view text, size_t bytes_max) {
  if (text.size() > bytes_max) {
    return HttpError(413, fmt::format("the JSON has more than {} bytes", bytes_max));
  }
  if (HasNul(text)) return BadRequest("the JSON has a zero byte: it must be UTF-8, not UTF-16");
  const std::optional<std::string> masked = MaskSurrogates(text);
  JsonBuilder builder(masked.has_value());
  if (masked.has_value()) text = *masked;
  if (!Json::sax_parse(text, &builder)) return BadRequest("the JSON " + builder.problem());
  return builder.Take();
}

bool IsJson(std::string_view text) {
  if (HasNul(text) || text.starts_with("\xef\xbb\xbf")) return false;
  const std::optional<std::string> masked = MaskSurrogates(text);
  return Json::accept(masked.has_value() ? *masked : text);
}

std::string Dump(const Json& json) {
  return json.dump(-1, ' ', /*ensure_ascii=*/false, Json::error_handler_t::replace);
}

Json* MemberOf(Json& object, const char* name) {
  const auto it = object.find(name);
  return it == object.end() || it->is_null() ? nullptr : &*it;
}

std::string DumpExactly(const Json& json) {
  if (json.is_string()) return QuoteExactly(json.get_ref<const std::string&>());
  if (!json.is_structured()) return Dump(json);
  std::string text = json.is_object() ? "{" : "[";
  for (auto member = json.begin(); member != json.end(); ++member) {
    if (member != json.begin()) text += ',';
    if (json.is_object()) text += QuoteExactly(member.key()) + ':';
    text += DumpExactly(*member);
  }
  return text + (json.is_object() ? '}' : ']');
}

std::string WellFormed(std::string text) {
  constexpr std::string_view kReplacement = "\xef\xbf\xbd";
  for (size_t at = 0; (at = FindSurrogate(text, at)) != std::string::npos;)
    text.replace(at, kSurrogateBytes, kReplacement);
  return text;
}

std::string MetadataAsJson(std::string_view metadata) {
  if (metadata.empty()) return "null";
  const absl::StatusOr<Json> json = ParseJson(metadata, protocol::kMetadataBytesMax);
  return json.ok() ? DumpExactly(*json) : Dump(metadata);
}

// In valid JSON, control characters occur only as white space between tokens, and non-ASCII
// characters only inside strings.
std::string AsAscii(std::string_view json) {
  const auto is_ascii = [](char c) { return static_cast<unsigned char>(c) < 0x7F; };
  std::string ascii;
  while (!json.empty()) {
    const auto others = static_cast<size_t>(std::ranges::find_if(json, is_ascii) - json.begin());
    ascii += others > 0 ? Escaped(json.substr(0, others), /*ascii_only=*/true)
                        : std::string(1, std::max(json.front(), ' '));
    json.remove_prefix(std::max<size_t>(others, 1));
  }
  return ascii;
}

}  // namespace holdfast::workers_kv
