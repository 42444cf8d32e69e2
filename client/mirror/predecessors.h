// Passes mirrors (in-memory copies of prefixes) from a retired client to the client that replaces
// it, for example around a fork. The new mirrors start from the data that the old ones served,
// because the disk cache may be older or missing, and the guards against mass deletions and sudden
// growth need earlier data to compare an update with.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>

namespace holdfast::internal {

class MirrorImpl;

// While this object exists, a client that this thread opens starts from these mirrors.
class Predecessors {
 public:
  using ByPrefix = std::map<std::string, std::shared_ptr<MirrorImpl>, std::less<>>;

  // `mirrors` must outlive this object. A thread may have only one Predecessors at a time.
  explicit Predecessors(const ByPrefix* mirrors) { current_ = mirrors; }
  ~Predecessors() { current_ = nullptr; }
  Predecessors(const Predecessors&) = delete;
  Predecessors& operator=(const Predecessors&) = delete;

  // Returns the old mirror of the prefix, or null if there is none.
  static std::shared_ptr<const MirrorImpl> Of(std::string_view prefix) {
    if (current_ == nullptr) return nullptr;
    const auto found = current_->find(prefix);
    return found != current_->end() ? found->second : nullptr;
  }

 private:
  static inline thread_local const ByPrefix* current_ = nullptr;
};

}  // namespace holdfast::internal
