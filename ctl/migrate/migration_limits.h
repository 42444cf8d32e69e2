// The sizes and times that the parts of `holdfastctl migrate` share.
#pragma once

#include <cstddef>
#include <cstdint>

#include "absl/time/time.h"
#include "etcd/kv.pb.h"

namespace holdfast::ctl {

// Keys of one page; fewer if the page before was large.
inline constexpr int64_t kPageKeysMax = 1000;
inline constexpr int64_t kPageKeysMin = 10;
inline constexpr size_t kPageBytes = size_t{1} << 20;
inline constexpr absl::Duration kKeepAliveEvery = absl::Milliseconds(500);
inline constexpr absl::Duration kSourceGiveUp = absl::Seconds(60);
// Revisions that were received and not yet written. The watch waits beyond it, and the source keeps
// what it has not sent.
inline constexpr size_t kAheadBytesMax = size_t{32} << 20;

inline size_t BytesOf(const mvccpb::KeyValue& kv) {
  return kv.key().size() + kv.value().size() + kv.holdfast_metadata().size() + 32;
}

}  // namespace holdfast::ctl
