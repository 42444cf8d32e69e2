#include "server/apply/limit_check.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>

#include "base/prefix_end.h"
#include "base/user_text.h"
#include "protocol/large_values.h"
#include "protocol/prefix_limits.h"
#include "protocol/reasons.h"
#include "server/apply/apply_staging.h"

namespace holdfast::server {
namespace {

// A value that Workers KV stores in parts has the size of all its parts.
int64_t WholeValueBytes(std::string_view key, std::string_view value) {
  if (!protocol::Manifest::LooksLikeOne(value) || !protocol::Upload::NamedBy(key, value))
    return std::ssize(value);
  return static_cast<int64_t>(
      protocol::Manifest::Decode(value).value_or(protocol::Manifest()).bytes);
}

std::string LimitedPrefixName(const v1::PrefixLimits& limits, const PrefixCount& count) {
  return base::EscapeForMessage(limits.prefix()) +
         (count.is_complete() ? "" : " (which is still being counted, so the figures will rise)");
}

}  // namespace

bool LimitCheck::IsNeeded(const command::v1::Command& command, const PrefixCounts* counts) {
  if (counts == nullptr || counts->empty() || command.by_member()) return false;
  // Rollbacks, undos and reverts pass. The commit of a rollout is a step.
  if (command.with_marks()) return command.staging() == command::v1::ROLLOUT_STEP;
  if (!command.has_put()) return true;
  // Most puts would fit even as a new key, so the old record need not be read.
  const etcdserverpb::PutRequest& put = command.put();
  const Effect most = {
      .keys = 1,
      .bytes = CountedBytesOf(NewRecord{put.key(), put.value(), put.holdfast_metadata()}),
      .largest_value = WholeValueBytes(put.key(), put.value())};
  for (const auto* rule = counts->rules()->Find(put.key()); rule != nullptr; rule = rule->outer) {
    const PrefixCount& count = counts->Of(rule);
    if (!CheckSizes(rule->limits, count, most).ok() || !CheckGuards(rule->limits, count, most).ok())
      return true;
  }
  return false;
}

LimitCheck::LimitCheck(const command::v1::Command& command, const PrefixCounts& counts,
                       const storage::MvccStore::Writer& writer)
    : counts_(counts),
      writer_(writer),
      // The guards have checked a rollout when it was proposed.
      passes_guards_(IsAccepted(command) || command.staging() == command::v1::ROLLOUT_STEP),
      is_revocation_(PushReason(command) == protocol::kAccountPushReason) {}

void LimitCheck::Add(const etcdserverpb::PutRequest& put) {
  may_be_rejected_ = true;
  if (!put.ignore_value())
    keys_[put.key()] = NewRecord{put.key(), put.value(), put.holdfast_metadata()};
}

absl::Status LimitCheck::Add(const etcdserverpb::DeleteRangeRequest& deletion) {
  using Kind = storage::KeySpan::Kind;
  const auto range = storage::KeySpan::Of(deletion.key(), deletion.range_end());
  const std::vector<const LimitRules::Rule*> rules = counts_.rules()->FindAll(range);
  if (range.kind == Kind::kSingle) {
    keys_[range.begin].reset();
  } else if (!rules.empty()) {
    keys_.erase(keys_.lower_bound(range.begin),
                range.kind == Kind::kBounded ? keys_.lower_bound(range.end) : keys_.end());
    ranges_.push_back(range);
  }
  for (const LimitRules::Rule* rule : rules) {
    if (passes_guards_ || !rule->limits.has_max_delete_percent() ||
        rule->limits.max_delete_percent() == 100)
      continue;
    may_be_rejected_ = true;
    if (range.kind == Kind::kSingle || is_revocation_) continue;
    if (absl::Status status = CheckLargeRange(rule, range); !status.ok()) return status;
  }
  return absl::OkStatus();
}

// A rejected deletion can be repeated without end, so it must not read all its records. The index
// of keys gives their number, but not which of them have a lease or an expiry.
absl::Status LimitCheck::CheckLargeRange(const LimitRules::Rule* rule,
                                         const storage::KeySpan& range) {
  const PrefixCount& count = counts_.Of(rule);
  if (count.is_complete() && count.keys <= kCountedKeysMax) return absl::OkStatus();
  storage::RangeResult found;
  disk_status_ = writer_.Range(
      {.key = std::max(std::string(range.begin), rule->prefix()),
       .range_end = range.end.starts_with(rule->prefix()) ? std::string(range.end)
                                                          : base::PrefixEnd(rule->prefix()),
       .count_only = true},
      &found);
  if (!disk_status_.ok() || found.count <= kCountedKeysMax) return disk_status_;
  return CheckGuards(rule->limits, count, {.keys = -found.count, .deleted_keys = found.count});
}

void LimitCheck::Add(const ChangeSet& changes) {
  may_be_rejected_ = true;
  for (const ChangeSet::value_type& change : changes) {
    const std::optional<std::string>& value = change.second;
    std::optional<NewRecord>& record = keys_[change.first];
    if (value.has_value()) record = NewRecord{change.first, *value};
  }
}

absl::Status LimitCheck::Finish() {
  if (!may_be_rejected_) return absl::OkStatus();
  for (const auto& entry : keys_) {
    if (counts_.rules()->Find(entry.first) == nullptr) continue;
    const auto found = writer_.Get(entry.first);
    if (!found.ok()) return disk_status_ = found.status();
    const std::optional<storage::KeyValue>& before = *found;
    const std::optional<NewRecord>& after = entry.second;
    AddChange(before.has_value() ? &*before : nullptr, after.has_value() ? &*after : nullptr,
              entry.first);
  }
  disk_status_ = AddRanges();
  if (!disk_status_.ok() || is_revocation_) return disk_status_;
  absl::Status rejection;
  // Sizes come first, because --accept would not help against them.
  for (const auto& [rule, effect] : effects_)
    rejection.Update(CheckSizes(rule->limits, counts_.Of(rule), effect));
  if (passes_guards_) return rejection;
  for (const auto& [rule, effect] : effects_)
    rejection.Update(CheckGuards(rule->limits, counts_.Of(rule), effect));
  return rejection;
}

absl::Status LimitCheck::AddRanges() {
  std::ranges::sort(ranges_, {}, &storage::KeySpan::begin);
  storage::RangeOptions next;  // Its key only moves forward, because the ranges may overlap.
  next.limit = kCountedKeysMax;
  next.page_bytes = kCountedBytesMax;
  for (const storage::KeySpan& range : ranges_) {
    if (next.key < range.begin) next.key = range.begin;
    next.range_end = range.end.empty() ? storage::KeySpan::kZero : range.end;
    for (bool more = true; more;) {
      storage::RangeResult page;
      if (absl::Status status = writer_.Range(next, &page); !status.ok()) return status;
      for (const storage::KeyValue& record : page.kvs) {
        if (!keys_.contains(record.key)) AddChange(&record, nullptr, record.key);
      }
      if (!page.kvs.empty()) next.key = page.kvs.back().key + '\0';
      more = page.more;
    }
  }
  return absl::OkStatus();
}

void LimitCheck::AddChange(const storage::KeyValue* before, const NewRecord* after,
                           std::string_view key) {
  const bool existed = before != nullptr;
  const bool exists = after != nullptr;
  const int64_t bytes =
      (exists ? CountedBytesOf(*after) : 0) - (existed ? CountedBytesOf(*before) : 0);
  const int64_t value = exists ? WholeValueBytes(key, after->value) : 0;
  const bool value_grows = !existed || value > WholeValueBytes(key, before->value);
  const bool is_loss = existed && !exists && before->lease == 0 && before->expires == 0 &&
                       !protocol::Upload::OfPart(key).has_value();
  // A revocation edits or deletes records. The only key that it adds is an empty tombstone.
  is_revocation_ &= existed ? bytes <= kRevocationBytesMax : value == 0;
  for (const auto* rule = counts_.rules()->Find(key); rule != nullptr; rule = rule->outer) {
    Effect& effect = effects_[rule];
    effect.keys += (exists ? 1 : 0) - (existed ? 1 : 0);
    effect.bytes += bytes;
    if (is_loss) ++effect.deleted_keys;
    if (!value_grows || value <= effect.largest_value) continue;
    effect.largest_value = value;
    effect.largest_key = key;
  }
}

absl::Status LimitCheck::CheckSizes(const v1::PrefixLimits& limits, const PrefixCount& count,
                                    const Effect& effect) {
  const auto reject = [](const std::string& what, std::string_view remedy) {
    return absl::ResourceExhaustedError(fmt::format(
        "{}{}; nothing was written: {}, or raise the limit with `holdfastctl rule limit`",
        protocol::PhraseOf(protocol::Reason::kPrefixLimit), what, remedy));
  };
  const auto reject_total = [&](std::string_view unit, int64_t used, int64_t added, int64_t limit) {
    return reject(fmt::format("{} has {} of at most {} {}, and this write adds {}",
                              LimitedPrefixName(limits, count), used, limit, unit, added),
                  "delete keys");
  };
  if (limits.has_max_value_bytes() && effect.largest_value > limits.max_value_bytes()) {
    return reject(fmt::format("a value under {} may have {} bytes, and that of '{}' has {}",
                              base::EscapeForMessage(limits.prefix()), limits.max_value_bytes(),
                              base::EscapeForMessage(effect.largest_key), effect.largest_value),
                  "check the value");
  }
  if (limits.has_max_bytes() && effect.bytes > 0 && count.bytes + effect.bytes > limits.max_bytes())
    return reject_total("bytes", count.bytes, effect.bytes, limits.max_bytes());
  if (limits.has_max_keys() && effect.keys > 0 && count.keys + effect.keys > limits.max_keys())
    return reject_total("keys", count.keys, effect.keys, limits.max_keys());
  return absl::OkStatus();
}

absl::Status LimitCheck::CheckGuards(const v1::PrefixLimits& limits, const PrefixCount& count,
                                     const Effect& effect) {
  const auto reject = [](const std::string& what) {
    return absl::FailedPreconditionError(
        fmt::format("{}this write {}; nothing was written: if it is intended, repeat it with "
                    "`holdfastctl` and --accept",
                    protocol::PhraseOf(protocol::Reason::kPrefixGuard), what));
  };
  const auto exceeds = [](int64_t amount, double factor, int64_t base) {
    return static_cast<double>(amount) > factor * static_cast<double>(base);
  };
  const int64_t keys = std::max(count.keys, effect.deleted_keys);  // The count may be incomplete.
  if (limits.has_max_delete_percent() && (keys >= kDeleteGuardKeysMin || keys + effect.keys <= 0) &&
      exceeds(100 * effect.deleted_keys, limits.max_delete_percent(), keys)) {
    return reject(fmt::format("deletes {} of the {} keys of {}, and the limit is {:g}%",
                              effect.deleted_keys, keys, LimitedPrefixName(limits, count),
                              limits.max_delete_percent()));
  }
  const int64_t bytes = count.bytes + effect.bytes;
  const bool was_empty = count.keys == 0 && count.is_complete();
  if (limits.max_growth() > 0 && !was_empty && bytes > kGrowthGuardBytesMin &&
      exceeds(bytes, limits.max_growth(), count.bytes)) {
    return reject(fmt::format("grows {} from {} to {} bytes, and the limit is {:g} times",
                              LimitedPrefixName(limits, count), count.bytes, bytes,
                              limits.max_growth()));
  }
  return absl::OkStatus();
}

}  // namespace holdfast::server
