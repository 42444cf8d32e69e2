// Secret holds a value that must never be printed, such as a password, a token or a key. It has no
// formatter and no conversion, so it can reach a log only through Reveal(). It zeroes its memory
// before freeing it.
//
// It has the same thread safety as a std::string.
#pragma once

#include <cstring>
#include <string>
#include <string_view>
#include <vector>

namespace holdfast::base {

// Empties `text` and zeroes its whole capacity, because it may have held a longer value before.
inline void Wipe(std::string* text) {
  text->resize(text->capacity());
  explicit_bzero(text->data(), text->size());
  text->clear();
}

class Secret {
 public:
  Secret() = default;
  explicit Secret(std::string_view text) : bytes_(text.begin(), text.end()) {}
  Secret(const Secret&) = default;
  Secret(Secret&&) noexcept = default;
  // Takes `other` by value, so that its destructor wipes the old content.
  Secret& operator=(Secret other) noexcept {
    bytes_.swap(other.bytes_);
    return *this;
  }
  ~Secret() {
    if (!empty()) explicit_bzero(bytes_.data(), bytes_.size());
  }

  // Returns the value, which is not null-terminated.
  std::string_view Reveal() const {
    return empty() ? "" : std::string_view(bytes_.data(), bytes_.size());
  }
  bool empty() const { return bytes_.empty(); }

 private:
  // Not a std::string, because moving a short string leaves a copy of its bytes behind.
  std::vector<char> bytes_;
};

}  // namespace holdfast::base
