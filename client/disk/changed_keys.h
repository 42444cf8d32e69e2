// The keys in which two snapshots of a mirror's records may differ, so that the disk cache can
// append those records instead of writing all. It holds no snapshot, which would keep every later
// version in memory.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <limits>
#include <set>
#include <string>
#include <string_view>

#include "protocol/record_digest.h"

namespace holdfast::internal {

class ChangedKeys {
 public:
  // Limits the memory of the keys. Beyond it, `before` moves forward, and a whole file is written.
  static constexpr size_t kBytesMax = size_t{16} << 20;
  static constexpr uint64_t kNoRevision = std::numeric_limits<uint64_t>::max();
  // How the second snapshot relates to the first. The log stores these values.
  enum class Order : uint8_t { kForward = 0, kBack = 1, kOtherHistory = 2 };

  // These start without keys. The digests are the records digests of the two snapshots.
  ChangedKeys() = default;
  explicit ChangedKeys(const protocol::RecordDigest& both, uint64_t since = kNoRevision)
      : ChangedKeys(both, since, both) {}
  ChangedKeys(const protocol::RecordDigest& before, uint64_t since,
              const protocol::RecordDigest& after, Order order = Order::kForward)
      : before_(before), since_(since), after_(after), order_(order) {}

  const protocol::RecordDigest& before() const { return before_; }
  // Returns the earliest revision at which the store is known to have had the first snapshot.
  uint64_t since() const { return since_; }
  const protocol::RecordDigest& after() const { return after_; }
  Order order() const { return order_; }
  const std::set<std::string, std::less<>>& keys() const { return keys_; }

  void Add(std::string_view key);
  // Continues with `later`. If that does not begin where this ends, only `later` remains.
  void Extend(ChangedKeys later);

 private:
  protocol::RecordDigest before_;
  uint64_t since_ = kNoRevision;
  protocol::RecordDigest after_;
  Order order_ = Order::kForward;
  std::set<std::string, std::less<>> keys_;
  size_t bytes_ = 0;
};

}  // namespace holdfast::internal
