// A copy-on-write hash map: copies share all entries that neither of them has changed. Making a
// copy costs 64 pointers. A change after that copies 64 more pointers and 1/4096 of the entries.
//
// It is as thread-safe as a standard container, and copies are independent of each other.
#pragma once

#include <array>
#include <cstddef>
#include <memory>
#include <utility>

#include "absl/container/flat_hash_map.h"
#include "absl/hash/hash.h"

namespace holdfast::server {

// A key may be a view into its own value.
template <class Key, class Value>
class SharedMap {
 public:
  size_t size() const { return size_; }

  // Returns null if the key is absent. The value lives as long as any copy of the map holds it.
  const Value* Find(Key key) const {
    const auto [upper, lower] = SlotOf(key);
    const Leaf* const leaf = root_[upper] == nullptr ? nullptr : (*root_[upper])[lower].get();
    if (leaf == nullptr) return nullptr;
    const auto it = leaf->find(key);
    return it == leaf->end() ? nullptr : it->second.get();
  }

  // Inserts or replaces the entry. `value` must not be null.
  void Put(Key key, std::shared_ptr<const Value> value) {
    Erase(key);
    MutableLeaf(key).emplace(key, std::move(value));
    ++size_;
  }
  void Erase(Key key) { size_ -= MutableLeaf(key).erase(key); }

  // Calls `visit(const Value&)` for all values, in an order that differs between processes.
  template <class Visit>
  void ForEach(Visit visit) const {
    for (const auto& branch : root_) {
      if (branch == nullptr) continue;
      for (const auto& leaf : *branch) {
        if (leaf == nullptr) continue;
        for (const auto& [key, value] : *leaf) visit(*value);
      }
    }
  }

 private:
  static constexpr size_t kFanout = 64;
  using Leaf = absl::flat_hash_map<Key, std::shared_ptr<const Value>>;
  using Branch = std::array<std::shared_ptr<Leaf>, kFanout>;

  // Chooses the branch and the leaf by the upper bits of the hash, because the leaf's own table
  // uses the lower ones.
  static std::pair<size_t, size_t> SlotOf(Key key) {
    const size_t bits = absl::Hash<Key>()(key) >> 40;
    return {bits / kFanout % kFanout, bits % kFanout};
  }
  template <class Node>
  static Node& MakeExclusive(std::shared_ptr<Node>& node) {
    if (node == nullptr) node = std::make_shared<Node>();
    // Takes a reference before it reads the count. Unlike use_count() alone, that orders the
    // following writes after the last read by a thread that has just released the node.
    if (std::shared_ptr<Node>(node).use_count() > 2) node = std::make_shared<Node>(*node);
    return *node;
  }
  Leaf& MutableLeaf(Key key) {
    const auto [upper, lower] = SlotOf(key);
    return MakeExclusive(MakeExclusive(root_[upper])[lower]);
  }

  std::array<std::shared_ptr<Branch>, kFanout> root_;
  size_t size_ = 0;
};

}  // namespace holdfast::server
