// Remembers the writes of plain clients whose outcome has just been reported as unknown (Agent
// R12).
//
// The npm package etcd3 repeats such a write at once, and tells its caller only how the last
// attempt has ended. If that attempt is not sent, its error must not say that the write had no
// effect.
//
// Memory use is bounded, because each entry was a forwarded call a moment ago. This class is
// thread-safe.
#pragma once

#include <cstddef>
#include <deque>
#include <mutex>
#include <string_view>
#include <utility>

#include <grpcpp/support/byte_buffer.h>

#include "absl/time/time.h"
#include "base/runtime.h"

namespace holdfast::agent {

class UnknownWrites {
 public:
  // An equal request that arrives within this time counts as a repetition.
  static constexpr absl::Duration kRepeatedWithin = absl::Seconds(1);

  explicit UnknownWrites(const base::Runtime* runtime) : runtime_(*runtime) {}

  // `path` is the method of the request.
  void Add(std::string_view path, const grpc::ByteBuffer& request);
  bool IsRepeatedBy(std::string_view path, const grpc::ByteBuffer& request);

 private:
  void DropOld();

  const base::Runtime& runtime_;
  std::mutex mutex_;
  std::deque<std::pair<absl::Duration, size_t>> recent_;  // The time and the hash of each.
};

}  // namespace holdfast::agent
