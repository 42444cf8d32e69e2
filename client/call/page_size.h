// Lets a read in pages go on when a member has too little memory for one page.
#pragma once

#include <algorithm>
#include <cstdint>

#include "absl/status/status.h"
#include "base/strings.h"
#include "protocol/reasons.h"

namespace holdfast::internal {

// Lowers `limit` and returns true if the page that failed with `status` should be read again.
inline bool ShrinkPage(const absl::Status& status, int64_t* limit) {
  constexpr int64_t kDivisor = 10;
  const bool lacks_memory =
      protocol::QuotesReason(base::Message(status), protocol::Reason::kResponseTooLarge) ||
      protocol::QuotesReason(base::Message(status), protocol::Reason::kResponseMemoryFull);
  if (*limit <= 1 || !absl::IsResourceExhausted(status) || !lacks_memory) return false;
  *limit = std::max<int64_t>(*limit / kDivisor, 1);
  return true;
}

}  // namespace holdfast::internal
