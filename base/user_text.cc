#include "base/user_text.h"

#include <algorithm>
#include <charconv>
#include <system_error>
#include <utility>

#include <fmt/format.h>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "base/strings.h"

namespace holdfast::base {
namespace {

constexpr std::string_view kByteOrderMark = "\xEF\xBB\xBF";
constexpr std::string_view kUnits = "KMGT";

template <class... Args>
absl::Status Bad(fmt::format_string<Args...> format, Args&&... args) {
  return absl::InvalidArgumentError(fmt::format(format, std::forward<Args>(args)...));
}

// Detects a byte order mark, or a first ASCII character that is encoded in two bytes.
bool IsUtf16(std::string_view bytes) {
  return bytes.starts_with("\xFF\xFE") || bytes.starts_with("\xFE\xFF") ||
         (bytes.size() >= 2 && (bytes[0] == '\0') != (bytes[1] == '\0'));
}

// Returns whether `text` consists of digits with an optional sign.
bool IsIntegerText(std::string_view text) {
  if (text.starts_with('+') || text.starts_with('-')) text.remove_prefix(1);
  return !text.empty() && text.find_first_not_of("0123456789") == std::string_view::npos;
}

struct Character {
  char32_t code = 0;
  size_t bytes = 0;  // 0 if the input is not valid UTF-8.
};

// Decodes the first character. Rejects surrogates and overlong encodings, as RFC 3629 requires.
Character DecodeFirstCharacter(std::string_view text) {
  const auto lead = static_cast<unsigned char>(text[0]);
  if (lead < 0x80) return {lead, 1};
  const size_t bytes = lead >= 0xF0 ? 4 : lead >= 0xE0 ? 3 : 2;
  if (lead < 0xC2 || lead > 0xF4 || text.size() < bytes) return {};
  char32_t code = lead & (0x7F >> bytes);
  for (const char c : text.substr(1, bytes - 1)) {
    if ((c & 0xC0) != 0x80) return {};
    code = (code << 6) | (c & 0x3F);
  }
  constexpr char32_t kMinCode[] = {0x80, 0x800, 0x10000};
  if (code < kMinCode[bytes - 2] || code > 0x10FFFF || (code >= 0xD800 && code < 0xE000)) return {};
  return {code, bytes};
}

// Returns true for control characters, spaces other than U+0020, direction marks and the byte order
// mark. The two joiners (U+200C, U+200D) are allowed, because some languages need them.
bool IsHidden(char32_t c) {
  return c < 0x20 || (c >= 0x7F && c <= 0xA0) || c == 0xAD || c == 0x61C || c == 0x1680 ||
         (c >= 0x2000 && c <= 0x200B) || c == 0x200E || c == 0x200F ||
         (c >= 0x2028 && c <= 0x202F) || (c >= 0x205F && c <= 0x206F) || c == 0x3000 || c == 0xFEFF;
}

size_t EditDistance(std::string_view a, std::string_view b) {
  std::vector<size_t> row(b.size() + 1);
  for (size_t j = 0; j <= b.size(); ++j) row[j] = j;
  for (size_t i = 1; i <= a.size(); ++i) {
    size_t diagonal = std::exchange(row[0], i);
    for (size_t j = 1; j <= b.size(); ++j) {
      const size_t substituted = diagonal + (a[i - 1] == b[j - 1] ? 0 : 1);
      diagonal = std::exchange(row[j], std::min({row[j] + 1, row[j - 1] + 1, substituted}));
    }
  }
  return row.back();
}

}  // namespace

std::string_view Trim(std::string_view text) {
  return ToStd(absl::StripAsciiWhitespace(ToAbsl(text)));
}

std::vector<std::string_view> SplitCommaList(std::string_view text) {
  std::vector<std::string_view> items;
  for (const absl::string_view item : absl::StrSplit(ToAbsl(text), ',')) {
    items.push_back(Trim(ToStd(item)));
  }
  if (items.size() > 1 && items.back().empty()) items.pop_back();
  return items;
}

absl::StatusOr<std::string> DecodeText(std::string_view bytes) {
  if (IsUtf16(bytes)) return Bad("it is UTF-16: save it as UTF-8");
  if (bytes.starts_with(kByteOrderMark)) bytes.remove_prefix(kByteOrderMark.size());
  return absl::StrReplaceAll(ToAbsl(bytes), {{"\r\n", "\n"}});
}

template <class Number>
absl::StatusOr<Number> ParseInteger(std::string_view text, Number min, Number max) {
  std::string_view digits = Trim(text);
  if (!IsIntegerText(digits)) return Bad("'{}' is not a whole number", Printable(text));
  if (digits.starts_with('+')) digits.remove_prefix(1);
  Number number = 0;
  const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), number);
  if (error == std::errc() && number >= min && number <= max) return number;
  return Bad("{} is out of range: write {} to {}", Printable(digits), min, max);
}

template <class Number>
absl::StatusOr<Number> ParseSize(std::string_view text, Number min, Number max) {
  const std::string_view all = Trim(text);
  const size_t digits = std::min(all.find_first_not_of("+-0123456789"), all.size());
  absl::string_view unit = ToAbsl(Trim(all.substr(digits)));
  Number factor = 1;
  if (!unit.empty()) {
    const size_t power = kUnits.find(absl::ascii_toupper(static_cast<unsigned char>(unit[0])));
    unit.remove_prefix(1);
    const bool known = unit.empty() || absl::EqualsIgnoreCase(unit, "B") ||
                       absl::EqualsIgnoreCase(unit, "i") || absl::EqualsIgnoreCase(unit, "iB");
    if (power == std::string_view::npos || !known) {
      return Bad("'{}' is not a size: write bytes, or a whole number with KiB, MiB, GiB or TiB",
                 Printable(text));
    }
    factor = Number{1} << (10 * (power + 1));
  }
  const std::string_view count = all.substr(0, digits);
  if (!IsIntegerText(count)) return Bad("'{}' is not a whole number of bytes", Printable(text));
  const absl::StatusOr<Number> number = ParseInteger<Number>(count);
  Number bytes = 0;
  if (number.ok() && !__builtin_mul_overflow(*number, factor, &bytes) && bytes >= min &&
      bytes <= max) {
    return bytes;
  }
  return Bad("{} is out of range: write {} to {} bytes", Printable(all), min, max);
}

bool ParseDuration(std::string_view text, absl::Duration* duration) {
  if (absl::ParseDuration(ToAbsl(text), duration)) return true;
  const auto starts_with_digit = [&text] {
    return !text.empty() && absl::ascii_isdigit(static_cast<unsigned char>(text.front()));
  };
  absl::Duration sum;
  for (const auto& [unit, hours] : {std::pair('w', 7 * 24), std::pair('d', 24)}) {
    const size_t end = text.find_first_not_of("0123456789.");
    if (!starts_with_digit() || end == std::string_view::npos || text[end] != unit) continue;
    absl::Duration count;
    if (!absl::ParseDuration(std::string(text.substr(0, end)) + "h", &count)) return false;
    sum += count * hours;
    text.remove_prefix(end + 1);
    if (!text.empty()) continue;
    *duration = sum;
    return true;
  }
  if (!starts_with_digit() || !absl::ParseDuration(ToAbsl(text), duration)) return false;
  *duration += sum;
  return true;
}

bool IsUtf8(std::string_view text) {
  while (!text.empty()) {
    const size_t bytes = DecodeFirstCharacter(text).bytes;
    if (bytes == 0) return false;
    text.remove_prefix(bytes);
  }
  return true;
}

std::string EscapeForMessage(std::string_view text, size_t max) {
  std::string out;
  std::string_view rest = text;
  while (!rest.empty()) {
    const Character next = DecodeFirstCharacter(rest);
    const size_t bytes = std::max<size_t>(next.bytes, 1);
    if (text.size() - rest.size() + bytes > max) return out + "...";
    if (next.bytes == 0 || IsHidden(next.code)) {
      for (const char c : rest.substr(0, bytes)) {
        out += fmt::format("\\x{:02x}", static_cast<unsigned char>(c));
      }
    } else {
      out += rest.substr(0, bytes);
    }
    rest.remove_prefix(bytes);
  }
  return out;
}

std::string DescribeStrayCharacters(std::string_view text) {
  if (text.ends_with('\r')) {
    return "ends with a carriage return: the file that it comes from has Windows line ends";
  }
  const std::string_view trimmed = Trim(text);
  if (trimmed.size() < text.size()) {
    return trimmed.empty() || trimmed.data() == text.data() ? "ends with a space or a line break"
                                                            : "begins with a space or a line break";
  }
  for (const char& c : text) {
    if (absl::ascii_iscntrl(static_cast<unsigned char>(c))) {
      return fmt::format("contains the control character {}", EscapeForMessage({&c, 1}));
    }
  }
  return "";
}

std::string_view ClosestMatch(std::string_view word, const std::vector<std::string>& known) {
  std::string_view nearest;
  size_t distance = std::max<size_t>(2, word.size() / 3) + 1;
  for (const std::string& one : known) {
    if (const size_t d = EditDistance(word, one); d < distance && d < one.size()) {
      nearest = one;
      distance = d;
    }
  }
  return nearest;
}

template absl::StatusOr<int64_t> ParseInteger(std::string_view, int64_t, int64_t);
template absl::StatusOr<uint64_t> ParseInteger(std::string_view, uint64_t, uint64_t);
template absl::StatusOr<int64_t> ParseSize(std::string_view, int64_t, int64_t);
template absl::StatusOr<uint64_t> ParseSize(std::string_view, uint64_t, uint64_t);

std::string EscapeForLabel(std::string_view text) {
  std::string label;
  for (const char c : EscapeForMessage(text, text.size())) {
    if (c == '\\' || c == '"') label += '\\';
    label += c;
  }
  return label;
}

}  // namespace holdfast::base
