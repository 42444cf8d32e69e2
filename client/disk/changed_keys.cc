#include "client/disk/changed_keys.h"

#include <utility>

namespace holdfast::internal {
namespace {

// The memory that a key takes in a set, beside its bytes.
constexpr size_t kChangedKeyOverhead = 80;

}  // namespace

void ChangedKeys::Add(std::string_view key) {
  if (before_ == after_ || !keys_.emplace(key).second) return;
  bytes_ += key.size() + kChangedKeyOverhead;
  if (bytes_ > kBytesMax) *this = ChangedKeys(after_);
}

void ChangedKeys::Extend(ChangedKeys later) {
  if (after_ != later.before_ || keys_.empty()) {
    *this = std::move(later);
  } else if (before_ == later.after_) {
    *this = ChangedKeys(before_);
  } else {
    after_ = later.after_;
    for (const std::string& key : later.keys_) Add(key);
  }
}

}  // namespace holdfast::internal
