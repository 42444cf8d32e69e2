#include "client/versions/expiry_index.h"

#include <algorithm>

#include "protocol/key_attributes.h"

namespace holdfast::internal {

ExpiryIndex::ExpiryIndex(const KeyTree& tree) {
  tree.Scan("", [this](const Record* record) {
    if (record->expires() != 0) items_.push_back({record->expires(), record, record->data_bytes()});
    return true;
  });
  std::ranges::stable_sort(items_, {}, &Item::expires);
  for (size_t i = 1; i < items_.size(); ++i) items_[i].bytes_so_far += items_[i - 1].bytes_so_far;
}

std::span<const ExpiryIndex::Item> ExpiryIndex::ExpiredBy(int64_t time) const {
  const auto has_expired = [time](const Item& item) {
    return protocol::HasExpired(item.expires, time);
  };
  return {items_.begin(), std::partition_point(items_.begin(), items_.end(), has_expired)};
}

}  // namespace holdfast::internal
