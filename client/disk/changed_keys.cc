#include "client/disk/changed_keys.h"

#include <algorithm>
#include <utility>

namespace holdfast::internal {
namespace {

// The memory that a key takes in a set, beside its bytes.
constexpr size_t kChangedKeyOverhead = 80;

}  // namespace

void ChangedKeys::Add(std::string_view key) {
  if (before_ == after_ || !keys_.emplace(key).second) return;
  bytes_ += key.size() + kChangedKeyOverhead;
  if (bytes_ > kBytesMax) *this = ChangedKeys(after_, kNoRevision, after_, order_);
}

void ChangedKeys::Extend(ChangedKeys later) {
  const Order order = std::max(order_, later.order_);
  if (after_ != later.before_ || keys_.empty()) {
    if (before_ == later.before_ && before_ == after_)
      later.since_ = std::min(since_, later.since_);
    *this = std::move(later);
  } else if (before_ == later.after_) {
    *this = ChangedKeys(before_, since_);
  } else {
    after_ = later.after_;
    for (const std::string& key : later.keys_) Add(key);
  }
  order_ = order;
}

}  // namespace holdfast::internal
