// What people type and save: the one reader of texts, lists, numbers and sizes, for flags,
// variables, files and commands. Blanks around a value are nobody's intention; what has two
// readings is refused with its cause.
#pragma once

#include <cstdint>
#include <limits>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"

namespace holdfast::base {

// Without the blanks, tabs and line ends around it.
std::string_view Trim(std::string_view text);

// What stands between commas, trimmed. A comma at the end adds nothing; any other one too many
// gives an empty item, for the caller to refuse.
std::vector<std::string_view> ListItems(std::string_view text);

// The text of a file as the program's own files are: without a byte order mark, and with a bare
// newline at the end of a line. InvalidArgument if it is UTF-16.
absl::StatusOr<std::string> DecodeText(std::string_view bytes);

// For int64_t and uint64_t. InvalidArgument says what is wrong, and not where it stood.
template <class Number>
absl::StatusOr<Number> ParseWhole(std::string_view text,
                                  Number min = std::numeric_limits<Number>::min(),
                                  Number max = std::numeric_limits<Number>::max());

// Bytes: a whole number, alone or with a unit: K, M, G or T, each also with B, i or iB behind it,
// in any case. They are powers of 1024.
template <class Number>
absl::StatusOr<Number> ParseSize(std::string_view text,
                                 Number min = std::numeric_limits<Number>::min(),
                                 Number max = std::numeric_limits<Number>::max());

// As absl::ParseDuration ("250ms", "1h30m", "inf"), and also with weeks and days in front: "30d",
// "1w2d12h". A day has 24 hours.
bool ParseDuration(std::string_view text, absl::Duration* duration);

bool IsUtf8(std::string_view text);

// For messages: letters of every script as they are; what nobody can see, or is no UTF-8, as \xNN.
// So a text that comes back unchanged is UTF-8 and has nothing hidden. Cut at `max` bytes.
std::string Legible(std::string_view text, size_t max = 200);

// What a path or a token holds by accident, in words that follow its name: a blank or a line end
// around it, or a control character. Empty: nothing.
std::string FlawOf(std::string_view text);

// The one of `known` that a misspelt word was meant to be; empty: none is near.
std::string_view Nearest(std::string_view word, const std::vector<std::string>& known);

}  // namespace holdfast::base
