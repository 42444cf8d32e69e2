// Finds where a UTF-8 text can be cut.
#pragma once

#include <cstddef>
#include <string_view>

namespace holdfast::base {

// Returns the start of the character that contains the byte `at`, or `at` if that is beyond the
// text. In a text that is not UTF-8, it goes back no further than a character can be long.
constexpr size_t CharacterStart(std::string_view text, size_t at) {
  constexpr size_t kContinuationBytesMax = 3;
  const size_t earliest = at < kContinuationBytesMax ? 0 : at - kContinuationBytesMax;
  while (at > earliest && at < text.size() && (text[at] & 0xC0) == 0x80) --at;
  return at;
}

}  // namespace holdfast::base
