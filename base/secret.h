// Text that is never printed: a password, a token, a key. It has no formatter and no conversion,
// so it reaches a log only through Reveal(), and it leaves nothing behind in freed memory.
//
// Threads: as a std::string.
#pragma once

#include <cstring>
#include <string>
#include <string_view>
#include <vector>

namespace holdfast::base {

// Leaves it empty, and zeroes all that it has room for: a longer text may have stood there.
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
  // By value: what was here is wiped with `other`.
  Secret& operator=(Secret other) noexcept {
    bytes_.swap(other.bytes_);
    return *this;
  }
  ~Secret() {
    if (!empty()) explicit_bzero(bytes_.data(), bytes_.size());
  }

  // No zero byte follows it.
  std::string_view Reveal() const {
    return empty() ? "" : std::string_view(bytes_.data(), bytes_.size());
  }
  bool empty() const { return bytes_.empty(); }

 private:
  std::vector<char> bytes_;  // a short std::string leaves a copy where it was moved from
};

}  // namespace holdfast::base
