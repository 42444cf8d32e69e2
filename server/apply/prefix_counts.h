// Counts the keys and bytes of each limited prefix exactly (Limits L2). The counts are part of the
// replicated state, in the store's meta records:
//
//   count/PREFIX -> keys, bytes (8 bytes each, big endian), the first key that is not counted yet
//
// Every error is one of the disk.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "server/apply/limit_rules.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// What one command counts while other writes wait. All members must use the same figures.
inline constexpr int64_t kCountedKeysMax = 4000;
inline constexpr int64_t kCountedBytesMax = int64_t{4} << 20;

template <class Record>
int64_t CountedBytesOf(const Record& record) {
  return std::ssize(record.key) + std::ssize(record.value) + std::ssize(record.metadata);
}

struct PrefixCount {
  int64_t keys = 0;
  int64_t bytes = 0;
  std::string uncounted_from = {};  // Empty once the count is complete.

  bool is_complete() const { return uncounted_from.empty(); }

  // `store` is a view or a writer.
  template <class Store>
  static absl::StatusOr<PrefixCount> Read(const Store& store, const std::string& prefix) {
    return Decode(prefix, store.GetMeta(MetaKey(prefix)));
  }
  static std::string MetaKey(const std::string& prefix) { return "count/" + prefix; }
  static absl::StatusOr<PrefixCount> Decode(
      const std::string& prefix, const absl::StatusOr<std::optional<std::string>>& stored);
};

// Only the apply thread may use it.
class PrefixCounts {
 public:
  using Writer = storage::MvccStore::Writer;

  // Reads the rules and their counts, and writes nothing.
  absl::Status Load(const Writer& writer);
  // Follows a change of the rules, and begins to count a new prefix.
  absl::Status Reload(Writer& writer);
  // Continues the counts that are incomplete.
  absl::Status CountMore(Writer& writer);
  // Call OnEvent for each event of a command, and Store after the command.
  void OnEvent(const storage::EventView& event);
  void Store(Writer& writer);

  const LimitRules::Shared& rules() const { return rules_; }
  bool empty() const { return counts_.empty(); }
  bool is_counting() const { return incomplete_ > 0; }
  const PrefixCount& Of(const LimitRules::Rule* rule) const { return counts_[IndexOf(rule)]; }

 private:
  size_t IndexOf(const LimitRules::Rule* rule) const { return rule - rules_->rules().data(); }
  void Add(size_t index, int64_t keys, int64_t bytes);

  LimitRules::Shared rules_ = std::make_shared<LimitRules>();
  std::vector<PrefixCount> counts_;  // In the order of the rules.
  size_t incomplete_ = 0;
  std::vector<size_t> changed_;  // The sorted indexes of the counts that are not stored yet.
};

}  // namespace holdfast::server
