// What texts that were read lately say: parsing is most of a check. Entries are found by all of the
// text's bytes, so none can be out of date.
//
// Threads: all, and forked children: whoever finds a slot busy does not wait, but parses.
#pragma once

#include <atomic>
#include <cstddef>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/cleanup/cleanup.h"
#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"

namespace holdfast::internal {

template <class Parsed>
class ParseMemo {
 public:
  static constexpr size_t kEntriesMax = 8192;
  static constexpr size_t kTextBytesMax = 512;

  // REQUIRES: what `parse` gives depends on `text` alone. Errors are not kept.
  absl::StatusOr<Parsed> Get(std::string_view text,
                             absl::FunctionRef<absl::StatusOr<Parsed>()> parse) {
    if (text.size() > kTextBytesMax) return parse();
    Slot& slot = slots_[std::hash<std::string_view>()(text) % kEntriesMax];
    if (slot.busy.test_and_set(std::memory_order_acquire)) return parse();
    const absl::Cleanup release = [&slot] { slot.busy.clear(std::memory_order_release); };
    if (slot.kept != nullptr && slot.kept->first == text) return slot.kept->second;
    absl::StatusOr<Parsed> parsed = parse();
    if (parsed.ok()) slot.kept = std::make_unique<std::pair<std::string, Parsed>>(text, *parsed);
    return parsed;
  }

 private:
  struct Slot {
    std::atomic_flag busy;
    std::unique_ptr<std::pair<std::string, Parsed>> kept;
  };

  std::vector<Slot> slots_ = std::vector<Slot>(kEntriesMax);
};

}  // namespace holdfast::internal
