// Lets a client read its own writes from its mirrors. After a write, it waits until each mirror
// that holds one of the keys serves the write or has rejected it.
//
// Create one on the caller's thread before the write is sent. Each method returns `result` as it
// is.
#pragma once

#include <chrono>
#include <string_view>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "client/mirror/mirror_set.h"
#include "holdfast/txn.h"
#include "holdfast/types.h"

namespace holdfast::internal {

// For all mirrors together. A mirror that needs longer is cut off, or has a slow validator.
inline constexpr absl::Duration kOwnWriteWaitMax = absl::Seconds(1);

class OwnWriteWait {
 public:
  // `mirrors` is null if the client has none. The wait also ends at the write's `deadline`.
  OwnWriteWait(const MirrorSet* mirrors, absl::Duration deadline)
      : mirrors_(mirrors), deadline_(deadline) {}

  absl::StatusOr<WriteResult> AfterPut(std::string_view key,
                                       absl::StatusOr<WriteResult> result) const;
  // For a write that may have changed any or none of these keys.
  absl::StatusOr<WriteResult> AfterChangeIn(const RangeQuery& keys,
                                            absl::StatusOr<WriteResult> result) const;
  absl::StatusOr<TxnResult> AfterCommit(const Txn& txn, absl::StatusOr<TxnResult> result) const;

 private:
  absl::Duration Elapsed() const;
  // `has_event` says that the mirrors are sure to get an event. `until` is measured as Elapsed is.
  void Await(std::string_view key, std::string_view range_end, bool has_event, const Token& token,
             absl::Duration until) const;
  absl::Duration EndOfWait() const;

  const MirrorSet* const mirrors_;
  const absl::Duration deadline_;
  const std::chrono::steady_clock::time_point began_ = std::chrono::steady_clock::now();
};

}  // namespace holdfast::internal
