// Lets a read in pages go on when a member has too little memory for one page.
#pragma once

#include <algorithm>
#include <cstdint>

#include "absl/status/status.h"
#include "absl/strings/match.h"

namespace holdfast::internal {

// Lowers `limit` and returns true if the page that failed with `status` should be read again.
inline bool ShrinkPage(const absl::Status& status, int64_t* limit) {
  constexpr int64_t kDivisor = 10;
  const bool lacks_memory =
      absl::StrContains(status.message(), "holdfast: the answer is larger than") ||
      absl::StrContains(status.message(), "holdfast: large responses in flight");
  if (*limit <= 1 || !absl::IsResourceExhausted(status) || !lacks_memory) return false;
  *limit = std::max<int64_t>(*limit / kDivisor, 1);
  return true;
}

}  // namespace holdfast::internal
