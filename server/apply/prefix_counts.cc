#include "server/apply/prefix_counts.h"

#include <algorithm>
#include <utility>

#include "base/prefix_end.h"
#include "base/strings.h"
#include "storage/damage.h"

namespace holdfast::server {

absl::StatusOr<PrefixCount> PrefixCount::Decode(
    const std::string& prefix, const absl::StatusOr<std::optional<std::string>>& stored) {
  if (!stored.ok()) return stored.status();
  const std::optional<std::string>& record = *stored;
  if (!record.has_value()) return PrefixCount{.uncounted_from = prefix};
  constexpr size_t kWidth = sizeof(uint64_t);
  if (record->size() < 2 * kWidth) {
    return storage::DamageError(
        {.part = storage::Damage::Part::kData, .what = "the count of a prefix cannot be decoded"});
  }
  return PrefixCount{static_cast<int64_t>(base::ReadBigEndian64(*record)),
                     static_cast<int64_t>(base::ReadBigEndian64(record->substr(kWidth))),
                     record->substr(2 * kWidth)};
}

absl::Status PrefixCounts::Load(const Writer& writer) {
  absl::StatusOr<LimitRules::Shared> rules = LimitRules::Read(RangesOf(writer), *rules_);
  if (!rules.ok()) return rules.status();
  rules_ = *std::move(rules);
  counts_.clear();
  incomplete_ = 0;
  for (const LimitRules::Rule& rule : rules_->rules()) {
    absl::StatusOr<PrefixCount> count = PrefixCount::Read(writer, rule.prefix());
    if (!count.ok()) return count.status();
    if (!count->is_complete()) ++incomplete_;
    counts_.push_back(*std::move(count));
  }
  return absl::OkStatus();
}

absl::Status PrefixCounts::Reload(Writer& writer) {
  Store(writer);
  const LimitRules::Shared before = rules_;
  if (absl::Status status = Load(writer); !status.ok()) return status;
  for (const LimitRules::Rule& rule : before->rules()) {
    if (rules_->FindExactly(rule.prefix()) == nullptr)
      writer.DeleteMeta(PrefixCount::MetaKey(rule.prefix()));
  }
  return CountMore(writer);
}

absl::Status PrefixCounts::CountMore(Writer& writer) {
  constexpr int64_t kKeysPerSeek = 20;  // What even an empty prefix takes of the budget.
  int64_t keys_left = kCountedKeysMax;
  int64_t bytes_left = kCountedBytesMax;
  for (size_t i = 0; i < counts_.size() && keys_left > 0 && bytes_left > 0; ++i) {
    PrefixCount& count = counts_[i];
    if (count.is_complete()) continue;
    storage::RangeResult page;
    absl::Status status = writer.Range({.key = count.uncounted_from,
                                        .range_end = base::PrefixEnd(rules_->rules()[i].prefix()),
                                        .limit = keys_left,
                                        .page_bytes = static_cast<size_t>(bytes_left)},
                                       &page);
    if (!status.ok()) return status;
    int64_t bytes = 0;
    for (const storage::KeyValue& record : page.kvs) bytes += CountedBytesOf(record);
    Add(i, std::ssize(page.kvs), bytes);
    count.uncounted_from = page.more ? page.kvs.back().key + '\0' : "";
    if (page.more) break;
    --incomplete_;
    keys_left -= std::ssize(page.kvs) + kKeysPerSeek;
    bytes_left -= bytes;
  }
  return absl::OkStatus();
}

void PrefixCounts::OnEvent(const storage::EventView& event) {
  int64_t keys = event.is_delete ? 0 : 1;
  int64_t bytes = event.is_delete ? 0 : CountedBytesOf(event.kv);
  if (event.previous.has_value()) {
    --keys;
    bytes -= CountedBytesOf(*event.previous);
  }
  if (keys == 0 && bytes == 0) return;
  for (const auto* rule = rules_->Find(event.kv.key); rule != nullptr; rule = rule->outer) {
    if (Of(rule).is_complete() || event.kv.key < Of(rule).uncounted_from)
      Add(IndexOf(rule), keys, bytes);
  }
}

void PrefixCounts::Add(size_t index, int64_t keys, int64_t bytes) {
  counts_[index].keys += keys;
  counts_[index].bytes += bytes;
  const auto place = std::ranges::lower_bound(changed_, index);
  if (place == changed_.end() || *place != index) changed_.insert(place, index);
}

void PrefixCounts::Store(Writer& writer) {
  for (const size_t index : changed_) {
    const PrefixCount& count = counts_[index];
    std::string record;
    base::AppendBigEndian64(record, static_cast<uint64_t>(count.keys));
    base::AppendBigEndian64(record, static_cast<uint64_t>(count.bytes));
    writer.PutMeta(PrefixCount::MetaKey(rules_->rules()[index].prefix()),
                   record.append(count.uncounted_from));
  }
  changed_.clear();
}

}  // namespace holdfast::server
