// The records of one version that have an expiry, in the order in which they expire. A mirror hides
// expired records only while its data is stale, so a version gets an index only then, when a caller
// first needs one. It is immutable, and private to client/versions.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "client/versions/key_tree.h"
#include "client/versions/version_memory.h"

namespace holdfast::internal {

class ExpiryIndex {
 public:
  struct Item {
    int64_t expires = 0;
    const Record* record = nullptr;
    size_t bytes_so_far = 0;  // Of this record and of all before it.
  };

  explicit ExpiryIndex(const KeyTree& tree);

  // Returns the records that have expired by `time`, in Unix seconds.
  std::span<const Item> ExpiredBy(int64_t time) const;

 private:
  std::vector<Item> items_;
};

}  // namespace holdfast::internal
