#include "storage/mvcc/mvcc_range.h"

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/strings.h"
#include "storage/mvcc/key_count.h"

namespace holdfast::storage::mvcc {
namespace {

// Memory is reserved in steps that double. The first is small, because a nested transaction can
// have hundreds of thousands of ranges with one key each.
constexpr size_t kTakeStepBytesMin = 256;
constexpr size_t kTakeStepBytesMax = size_t{64} << 10;

bool Passes(const RangeOptions& options, const Record& record) {
  const auto within = [](int64_t revision, int64_t min, int64_t max) {
    return (min == 0 || revision >= min) && (max == 0 || revision <= max);
  };
  return within(record.mod.main, options.min_mod_revision, options.max_mod_revision) &&
         within(record.create_revision, options.min_create_revision, options.max_create_revision);
}

// What a record is sorted by: one of the two first, then the key.
struct SortKey {
  int64_t number = 0;
  std::string_view text;
  std::string_view key;
};

// Keeps the records that an answer needs, and no more: a sorted answer with a limit is a heap of
// the best so far, with the worst of them on top.
class Answer {
 public:
  Answer(const RangeOptions& options, RangeResult* result)
      : options_(options), result_(*result), target_(options.sort_target), limit_(options.limit) {
    // etcd: a target other than the key means ascending if no order is given.
    descend_ = options.sort_order == SortOrder::kDescend;
    in_key_order_ = target_ == SortTarget::kKey && !descend_;
    heap_ = !in_key_order_ && options.limit > 0;
    keep_value_ = !options.keys_only || target_ == SortTarget::kValue;
    emits_at_once_ = in_key_order_ && options.emit != nullptr;
  }

  // Nothing behind what was added is needed.
  bool done() const { return done_; }
  bool Full() const { return limit_ > 0 && size() >= limit_; }
  // REQUIRES: Full().
  const std::string& last_key() const {
    return emits_at_once_ ? last_key_ : result_.kvs.back().key;
  }

  // In key order.
  absl::Status Add(std::string_view key, const Record& record) {
    ++result_.count;
    const size_t small_parts = key.size() + record.metadata.size();
    if (options_.sum_bytes)
      result_.bytes += static_cast<int64_t>(small_parts + record.value.size());
    if (options_.count_only || !Passes(options_, record)) return absl::OkStatus();
    ++matched_;
    if (options_.page_bytes > 0 && (Full() || (bytes_ >= options_.page_bytes && size() > 0))) {
      result_.more = done_ = true;
      return absl::OkStatus();
    }
    if (Full()) {
      done_ = !heap_ && !options_.sum_bytes;
      if (!heap_) return absl::OkStatus();
      const SortKey candidate =
          KeyOf(key, record.create_revision, record.mod.main, record.version, record.value);
      if (!Before(candidate, KeyOf(result_.kvs.front()))) return absl::OkStatus();
      DropWorst();
    }
    bytes_ += small_parts + (keep_value_ ? record.value.size() : 0) + options_.record_overhead;
    const bool fits = Reserve();
    if (!fits && !(options_.may_shorten && limit_ > 0)) return TooLarge();
    if (emits_at_once_) return Emit(key, record, fits);
    FillKeyValue(key, record, keep_value_, &result_.kvs.emplace_back());
    if (heap_) std::push_heap(result_.kvs.begin(), result_.kvs.end(), order_);
    return fits ? absl::OkStatus() : LowerLimit();
  }

  void Finish() {
    if (heap_) {
      std::sort_heap(result_.kvs.begin(), result_.kvs.end(), order_);
    } else if (!in_key_order_) {
      std::sort(result_.kvs.begin(), result_.kvs.end(), order_);
    }
    result_.more = done_ || (limit_ > 0 && matched_ > limit_);
    if (options_.keys_only && keep_value_) {
      for (KeyValue& kv : result_.kvs) kv.value.clear();
    }
    if (options_.emit == nullptr) return;
    for (const KeyValue& kv : std::exchange(result_.kvs, {})) {
      options_.emit({kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease,
                     kv.expires, kv.metadata});
    }
  }

 private:
  struct Order {
    const Answer* answer;
    bool operator()(const KeyValue& a, const KeyValue& b) const {
      return answer->Before(answer->KeyOf(a), answer->KeyOf(b));
    }
  };

  int64_t size() const { return emits_at_once_ ? emitted_ : std::ssize(result_.kvs); }

  // A record that does not fit ends the answer before it.
  absl::Status Emit(std::string_view key, const Record& record, bool fits) {
    if (!fits) {
      if (emitted_ == 0) return TooLarge();
      limit_ = emitted_;
      done_ = !options_.sum_bytes;
      return absl::OkStatus();
    }
    KeyValueView kv = AsKeyValueView(key, record);
    if (!keep_value_) kv.value = {};
    options_.emit(kv);
    ++emitted_;
    if (limit_ > 0) last_key_ = key;
    return absl::OkStatus();
  }

  // Returns whether `bytes_` is within both limits.
  bool Reserve() {
    if (bytes_ > options_.max_bytes) return false;
    if (bytes_ <= taken_) return true;
    const size_t step =
        std::max(bytes_ - taken_, std::clamp(taken_, kTakeStepBytesMin, kTakeStepBytesMax));
    if (options_.take && !options_.take(step)) return false;
    taken_ += step;
    return true;
  }

  // Drops the last records of the answer until it fits. Those that follow them stay out too,
  // because the answer is full from then on.
  absl::Status LowerLimit() {
    do {
      DropWorst();
    } while (!Reserve());
    if (result_.kvs.empty()) return TooLarge();
    limit_ = std::ssize(result_.kvs);
    done_ = !heap_ && !options_.sum_bytes;
    return absl::OkStatus();
  }

  void DropWorst() {
    if (heap_) std::pop_heap(result_.kvs.begin(), result_.kvs.end(), order_);
    const KeyValue& worst = result_.kvs.back();
    bytes_ -=
        worst.key.size() + worst.metadata.size() + worst.value.size() + options_.record_overhead;
    result_.kvs.pop_back();
  }

  SortKey KeyOf(std::string_view key, int64_t create, int64_t mod, int64_t version,
                std::string_view value) const {
    switch (target_) {
      case SortTarget::kKey:
        return {0, key, key};
      case SortTarget::kVersion:
        return {version, {}, key};
      case SortTarget::kCreate:
        return {create, {}, key};
      case SortTarget::kMod:
        return {mod, {}, key};
      case SortTarget::kValue:
        return {0, value, key};
    }
    return {0, key, key};
  }
  SortKey KeyOf(const KeyValue& kv) const {
    return KeyOf(kv.key, kv.create_revision, kv.mod_revision, kv.version, kv.value);
  }

  // Equal ones stay in key order in both directions, as in etcd's (stable, for short answers) sort.
  bool Before(const SortKey& a, const SortKey& b) const {
    if (a.number != b.number) return (a.number < b.number) != descend_;
    if (const int order = a.text.compare(b.text); order != 0) return (order < 0) != descend_;
    return a.key < b.key;
  }

  // Also if only what a sort must hold on its way is too large, and the answer would not be.
  absl::Status TooLarge() const {
    return absl::ResourceExhaustedError(
        fmt::format("the answer exceeds max_bytes = {}: ask for a smaller range, set a limit, or "
                    "use keys_only or count_only",
                    options_.max_bytes));
  }

  const RangeOptions& options_;
  RangeResult& result_;
  const SortTarget target_;
  int64_t limit_;  // Below that of the options once the answer has been shortened.
  bool descend_ = false;
  bool in_key_order_ = false;
  bool heap_ = false;
  bool keep_value_ = true;
  bool emits_at_once_ = false;
  int64_t emitted_ = 0;
  std::string last_key_;  // That was emitted.
  int64_t matched_ = 0;
  size_t bytes_ = 0;  // Between two calls, at most options_.max_bytes and `taken_`.
  size_t taken_ = 0;
  bool done_ = false;
  const Order order_{this};
};

// Reads the records that the answer needs, and only counts the rest of the span.
absl::Status ReadSpan(const RecordReader& reader, const RangeOptions& options, int64_t revision,
                      Answer* answer, RangeResult* result) {
  KeySpan span = KeySpan::Of(options.key, options.range_end);
  if (options.count_only && !options.sum_bytes) {
    const absl::StatusOr<int64_t> count = CountKeys(reader, span, revision);
    result->count = count.value_or(0);
    return count.status();
  }
  PageCounts* const pages = options.limit > 0 ? reader.page_counts() : nullptr;
  RecordCursor cursor(reader, span, revision);
  std::optional<std::string> next_key;  // the first key after a full answer
  int64_t before_next = 0;
  while (!answer->done() && cursor.Next()) {
    if (pages != nullptr && !next_key.has_value() && answer->Full()) {
      next_key = cursor.key();
      before_next = result->count;
    }
    if (absl::Status added = answer->Add(cursor.key(), cursor.record()); !added.ok()) return added;
  }
  if (!answer->done() || options.page_bytes > 0) return cursor.status();

  const std::optional<int64_t> known =
      pages != nullptr ? pages->Take(revision, options.key, options.range_end) : std::nullopt;
  if (known.has_value()) {
    result->count = *known;
  } else {
    const std::string rest = std::string(cursor.key()) + '\0';
    span.begin = rest;
    const absl::StatusOr<int64_t> count = CountKeys(reader, span, revision);
    if (!count.ok()) return count.status();
    result->count += *count;
  }
  if (next_key.has_value()) {
    pages->Add({.revision = revision,
                .last_key = answer->last_key(),
                .next_key = *std::move(next_key),
                .range_end = options.range_end,
                .count = result->count - before_next});
  }
  return absl::OkStatus();
}

}  // namespace

absl::Status CompactedError() { return absl::OutOfRangeError(base::ToAbsl(kCompactedText)); }
absl::Status FutureRevisionError() {
  return absl::OutOfRangeError(base::ToAbsl(kFutureRevisionText));
}

absl::Status ReadRange(const RecordReader& reader, const RangeOptions& options,
                       const ReadableRevisions& readable, RangeResult* result) {
  *result = RangeResult{};
  int64_t at = kNewest;
  if (options.revision > 0) {
    if (options.revision > readable.newest) return FutureRevisionError();
    if (options.revision < readable.compact) return CompactedError();
    at = options.revision;
  }

  Answer answer(options, result);
  absl::Status status;
  const KeySpan span = KeySpan::Of(options.key, options.range_end);
  if (span.kind == KeySpan::Kind::kSingle) {
    FoundRecord found;
    const absl::StatusOr<bool> exists = reader.FindAt(options.key, at, &found);
    status = exists.status();
    if (exists.ok() && *exists) status = answer.Add(options.key, found.record);
  } else {
    status = ReadSpan(reader, options, std::min(at, readable.newest), &answer, result);
  }
  if (!status.ok()) {
    *result = RangeResult{};  // half an answer must not look like one
    return status;
  }
  answer.Finish();
  return absl::OkStatus();
}

}  // namespace holdfast::storage::mvcc
