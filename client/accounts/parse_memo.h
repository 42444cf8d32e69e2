// A fixed-size cache of recent parse results, because parsing takes most of the time of a login
// check. The key is the whole input text, so an entry can never be out of date.
//
// This class is thread-safe, and also safe in a forked child. A thread that finds its slot busy
// parses the text instead of waiting.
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
  // The number of slots. A new result replaces the one in the slot that its text hashes to.
  static constexpr size_t kEntriesMax = 8192;
  static constexpr size_t kTextBytesMax = 512;

  // Returns the cached result for `text`, or calls `parse`. Errors are not cached, nor are texts
  // longer than kTextBytesMax.
  // REQUIRES: the result of `parse` depends only on `text`.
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
