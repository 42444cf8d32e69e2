// What holdfastctl tells the script that called it.
#pragma once

#include <ostream>
#include <string_view>

#include "absl/status/status.h"

namespace holdfast::ctl {

enum ExitCode {
  kOk = 0,
  kNotFound = 1,        // get: no such key; txn: a compare failed; apply --exit-code: it differs
  kUsage = 2,           // nothing was sent
  kUnavailable = 3,     // no quorum, nobody reachable, too old for the bound; a write had no effect
  kMaybeCommitted = 4,  // a write was sent and its outcome is unknown
  kRefused = 5,         // the server said no, or anything else
  kNotServed = 6,       // the write succeeded, but mirrors reject it, or may not serve it
};

// Of a call that failed.
ExitCode ExitCodeOf(const absl::Status& status);
// Prints the error. InvalidArgument is taken for wrong usage.
ExitCode Complain(const absl::Status& status, std::ostream& err);
// The same code, with "`what`: " before the text of an error.
absl::Status About(std::string_view what, const absl::Status& status);

}  // namespace holdfast::ctl
