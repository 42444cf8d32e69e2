// The keys in which two snapshots of a mirror's records may differ, so that the disk cache can
// append those records instead of writing all. It holds no snapshot, which would keep every later
// version in memory.
#pragma once

#include <cstddef>
#include <functional>
#include <set>
#include <string>
#include <string_view>

#include "protocol/record_digest.h"

namespace holdfast::internal {

class ChangedKeys {
 public:
  // Limits the memory of the keys. Beyond it, `before` moves forward, and a whole file is written.
  static constexpr size_t kBytesMax = size_t{16} << 20;

  // Starts without keys. The arguments are the records digests of the two snapshots.
  explicit ChangedKeys(const protocol::RecordDigest& both = {}) : before_(both), after_(both) {}
  ChangedKeys(const protocol::RecordDigest& before, const protocol::RecordDigest& after)
      : before_(before), after_(after) {}

  const protocol::RecordDigest& before() const { return before_; }
  const protocol::RecordDigest& after() const { return after_; }
  const std::set<std::string, std::less<>>& keys() const { return keys_; }

  void Add(std::string_view key);
  // Continues with `later`. If that does not begin where this ends, only `later` remains.
  void Extend(ChangedKeys later);

 private:
  protocol::RecordDigest before_;
  protocol::RecordDigest after_;
  std::set<std::string, std::less<>> keys_;
  size_t bytes_ = 0;
};

}  // namespace holdfast::internal
