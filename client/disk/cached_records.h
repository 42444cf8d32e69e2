// The records that were read from the disk cache, sorted by key. They are views into a few large
// blocks, so reading a file allocates nothing for each record, and the memory returns to the system
// once the mirror has taken them over.
//
// A copy shares the blocks, so only one thread at a time may use an object and its copies.
#pragma once

#include <cstddef>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "holdfast/entry.h"

namespace holdfast::internal {

// The new record of each changed key, or nullopt if the key is deleted.
using RecordChanges = std::map<std::string_view, std::optional<EntryView>>;

class CachedRecords {
 public:
  using const_iterator = std::vector<EntryView>::const_iterator;

  const_iterator begin() const { return views_.begin(); }
  const_iterator end() const { return views_.end(); }
  size_t size() const { return views_.size(); }
  bool empty() const { return views_.empty(); }
  const EntryView& operator[](size_t index) const { return views_[index]; }
  // Returns null if there is no such key.
  const EntryView* Find(std::string_view key) const;
  std::vector<Entry> ToEntries() const;

  // Makes room for so many records, and for so many bytes of Keep.
  void Reserve(size_t records, size_t bytes);
  // Returns a copy that lives as long as this object.
  std::string_view Keep(std::string_view bytes);
  EntryView Keep(const EntryView& record);
  // REQUIRES: the key sorts after all others, and the bytes are from Keep.
  void Add(const EntryView& record) { views_.push_back(record); }
  // Calls `on_replaced` with each record that is overwritten or deleted. REQUIRES: the bytes of the
  // new records are from Keep.
  void Apply(const RecordChanges& changes, absl::FunctionRef<void(const EntryView&)> on_replaced);

 private:
  void AddBlock(size_t bytes);

  std::vector<std::shared_ptr<std::string>> blocks_;  // None of them ever outgrows its capacity.
  std::vector<EntryView> views_;
};

}  // namespace holdfast::internal
