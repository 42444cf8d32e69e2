// Characters that web pages and word processors put in place of spaces, quotes and hyphens. A file
// with them is often still valid, with other keys or values than it appears to have.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/status.h"

namespace holdfast::ctl {

// With the ASCII character that each of them stands for.
std::string WithoutLookalikes(std::string_view text);

// Such as "a no-break space (U+00A0)", for the first of them. Empty: there is none.
std::string_view NameOfLookalike(std::string_view text);

// InvalidArgument: a name or value without quotes has one where it was probably meant as syntax.
absl::Status CheckUnquotedText(std::string_view text, bool is_yaml);

}  // namespace holdfast::ctl
