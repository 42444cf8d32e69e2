// An owned string that needs no allocation up to the length of a typical key. With thousands of
// calls in flight, each allocation that a call keeps costs a cache miss when the call ends.
#pragma once

#include <array>
#include <cstddef>
#include <memory>
#include <string>
#include <string_view>

namespace holdfast::internal {

class ShortText {
 public:
  static constexpr size_t kInlineBytes = 48;

  // Creates an object without a value, which differs from an empty string.
  ShortText() = default;
  explicit ShortText(std::string_view text) : has_value_(true) {
    if (text.size() <= kInlineBytes) {
      size_ = text.copy(inline_.data(), kInlineBytes);
    } else {
      long_ = std::make_shared<const std::string>(text);
    }
  }

  bool has_value() const { return has_value_; }
  std::string_view view() const {
    return long_ != nullptr ? *long_ : std::string_view(inline_.data(), size_);
  }

 private:
  bool has_value_ = false;
  std::array<char, kInlineBytes> inline_ = {};
  size_t size_ = 0;  // The bytes used in inline_.
  std::shared_ptr<const std::string> long_;
};

}  // namespace holdfast::internal
