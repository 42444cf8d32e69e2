// Parses the text that people type or save: lists, numbers, sizes and durations in flags,
// environment variables, files and commands. All programs share these functions. Whitespace around
// a value is ignored, and ambiguous input is rejected with the reason.
#pragma once

#include <cstdint>
#include <limits>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"

namespace holdfast::base {

// Returns `text` without the spaces, tabs and line breaks around it.
std::string_view Trim(std::string_view text);

// Splits `text` at commas, and trims each item. A trailing comma is ignored. Any other extra comma
// yields an empty item, which the caller should reject.
std::vector<std::string_view> SplitCommaList(std::string_view text);

// Normalizes the content of a text file: removes the byte order mark, and converts CRLF to LF.
// Returns InvalidArgument if it is UTF-16.
absl::StatusOr<std::string> DecodeText(std::string_view bytes);

// Parses a decimal int64_t or uint64_t from `min` to `max`. The InvalidArgument error says what is
// wrong, but not where the text came from.
template <class Number>
absl::StatusOr<Number> ParseInteger(std::string_view text,
                                    Number min = std::numeric_limits<Number>::min(),
                                    Number max = std::numeric_limits<Number>::max());

// Parses a size in bytes: an integer with an optional unit K, M, G or T, which may be followed by
// B, i or iB. Units are case-insensitive, and are powers of 1024.
template <class Number>
absl::StatusOr<Number> ParseSize(std::string_view text,
                                 Number min = std::numeric_limits<Number>::min(),
                                 Number max = std::numeric_limits<Number>::max());

// Like absl::ParseDuration ("250ms", "1h30m", "inf"), but also accepts leading weeks and days, as
// in "30d" or "1w2d12h". A day has 24 hours. Returns false if `text` is not a duration.
bool ParseDuration(std::string_view text, absl::Duration* duration);

bool IsUtf8(std::string_view text);

// Prepares `text` for use in a message. Visible characters of every script stay as they are, and
// invisible characters and invalid UTF-8 become \xNN. So a string that is returned unchanged is
// valid UTF-8 without hidden characters. Input beyond `max` bytes is replaced with "...".
std::string EscapeForMessage(std::string_view text, size_t max = 200);
// Returns what stands between the quotes of a label in Prometheus's text format. The label's value
// is all of `text`, as EscapeForMessage shows it.
std::string EscapeForLabel(std::string_view text);

// Detects characters that a path or token probably contains by accident: surrounding whitespace or
// a control character. Returns a phrase that can follow the value's name, such as "ends with a
// space or a line break", or an empty string if there are none.
std::string DescribeStrayCharacters(std::string_view text);

// Returns the element of `known` that the misspelled `word` most likely means, or an empty string
// if none is close. The result points into `known`.
std::string_view ClosestMatch(std::string_view word, const std::vector<std::string>& known);

}  // namespace holdfast::base
