// Detects lookalikes: characters that web pages and word processors put in place of spaces, quotes
// and hyphens. A configuration file that contains them is often still valid, but has other keys or
// values than it appears to have.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/status.h"

namespace holdfast::ctl {

// Returns `text` with each lookalike replaced by the ASCII character that it stands for.
std::string WithoutLookalikes(std::string_view text);

// Describes the first lookalike in `text`, as in "a no-break space (U+00A0)". Returns "" if there
// is none.
std::string_view NameOfLookalike(std::string_view text);

// Returns InvalidArgument for the lookalike `name`. `how_to_keep` says how to write it on purpose.
absl::Status LookalikeError(std::string_view name, std::string_view how_to_keep);
bool IsLookalikeError(const absl::Status& error);

// Checks an unquoted name or value. Returns InvalidArgument if it has a lookalike in a position
// where that was probably meant as syntax. `is_yaml` means that the text is from a YAML file, whose
// syntax differs.
absl::Status CheckUnquotedText(std::string_view text, bool is_yaml);

}  // namespace holdfast::ctl
