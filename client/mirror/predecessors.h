// A client that replaces a retired one, as around a fork, goes on from the data that the old one
// has served. The disk cache may be older or missing, and the guards need something to compare
// with.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>

namespace holdfast::internal {

class MirrorImpl;

// While this exists, a client that this thread opens succeeds these mirrors.
class Predecessors {
 public:
  using ByPrefix = std::map<std::string, std::shared_ptr<MirrorImpl>, std::less<>>;

  explicit Predecessors(const ByPrefix* mirrors) { current_ = mirrors; }
  ~Predecessors() { current_ = nullptr; }
  Predecessors(const Predecessors&) = delete;
  Predecessors& operator=(const Predecessors&) = delete;

  // Null if there is none.
  static std::shared_ptr<const MirrorImpl> Of(std::string_view prefix) {
    if (current_ == nullptr) return nullptr;
    const auto found = current_->find(prefix);
    return found != current_->end() ? found->second : nullptr;
  }

 private:
  static inline thread_local const ByPrefix* current_ = nullptr;
};

}  // namespace holdfast::internal
