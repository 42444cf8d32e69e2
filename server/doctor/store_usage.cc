#include "server/doctor/store_usage.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <deque>
#include <map>
#include <utility>
#include <vector>

#include "base/prefix_end.h"
#include "base/user_text.h"
#include "server/apply/revision_metadata.h"
#include "server/doctor/diagnosis.h"
#include "server/request/client_access.h"

namespace holdfast::server {
namespace {

constexpr size_t kPrefixDepthMax = 3;
constexpr size_t kNamedPrefixBytesMax = 200;
constexpr size_t kUsersOfSpaceNamed = 3;
constexpr int kEventsPerClockReading = 256;

using BytesByName = std::map<std::string, int64_t, std::less<>>;
using Shares = std::vector<std::pair<std::string, int64_t>>;

// Returns the first `depth` parts of the key, or nothing if it has fewer.
std::string_view PrefixAtDepth(std::string_view key, size_t depth) {
  key = key.substr(0, kNamedPrefixBytesMax);
  size_t slash = 0;
  for (; depth > 0 && slash != key.npos; --depth) slash = key.find('/', slash + 1);
  return slash == key.npos ? std::string_view() : key.substr(0, slash + 1);
}

std::string RoughSize(int64_t bytes) {
  if (bytes >= 1 << 20) return fmt::format("{:.1f} MiB", static_cast<double>(bytes) / (1 << 20));
  return bytes >= 1 << 10 ? fmt::format("{} KiB", bytes >> 10) : fmt::format("{} bytes", bytes);
}

std::string NameOfPrefix(std::string_view prefix) {
  return prefix.empty() ? "keys without a prefix" : base::EscapeForMessage(prefix);
}

// Returns false if the name is new, and the table is full.
bool AddBytes(BytesByName& table, std::string_view name, int64_t bytes, size_t names_max) {
  auto entry = table.find(name);
  if (entry == table.end()) {
    if (table.size() >= names_max) return false;
    entry = table.emplace(name, 0).first;
  }
  entry->second += bytes;
  return true;
}

Shares LargestShares(Shares shares) {
  std::ranges::stable_sort(shares, std::greater(), &Shares::value_type::second);
  shares.resize(std::min(shares.size(), kUsersOfSpaceNamed));
  return shares;
}

class PrefixScan {
 public:
  PrefixScan(const storage::MvccStore::View& view, const UsageLimits& limits) : limits_(limits) {
    while (!unread_.empty() && spent_ < limits.bytes && !limits.is_overdue() && !has_failed_) {
      const KeyRange range = std::move(unread_.front());
      unread_.pop_front();
      TakeTurn(view, range);
    }
  }

  bool is_complete() const { return unread_.empty() && !has_failed_ && !has_dropped_names_; }

  // A prefix gives way to those below it if they hold most of it, and one of them stands out.
  Shares Largest() const {
    constexpr int64_t kStandsOutFromOneIn = 4;
    Shares named;
    Shares open(bytes_.front().begin(), bytes_.front().end());
    for (size_t depth = 1; depth < kPrefixDepthMax; ++depth) {
      Shares deeper;
      for (const auto& [prefix, bytes] : open) {
        const Shares below = Below(prefix, bytes_.at(depth));
        int64_t sum = 0;
        int64_t most = 0;
        for (const auto& [name, part] : below) {
          sum += part;
          most = std::max(most, part);
        }
        if (2 * sum > bytes && kStandsOutFromOneIn * most >= bytes) {
          deeper.insert(deeper.end(), below.begin(), below.end());
        } else {
          named.emplace_back(prefix, bytes);
        }
      }
      open = std::move(deeper);
    }
    named.insert(named.end(), open.begin(), open.end());
    return LargestShares(std::move(named));
  }

 private:
  // Its keys share their first `depth` parts.
  struct KeyRange {
    std::string from;
    std::string end;  // Empty if it has none.
    size_t depth = 0;
  };

  static Shares Below(const std::string& prefix, const BytesByName& table) {
    Shares below;
    for (auto one = table.lower_bound(prefix);
         !prefix.empty() && one != table.end() && one->first.starts_with(prefix); ++one)
      below.emplace_back(*one);
    return below;
  }

  void TakeTurn(const storage::MvccStore::View& view, const KeyRange& range) {
    const int64_t turn_end = spent_ + limits_.bytes_per_turn;
    const absl::Status status = view.ScanRecords(range.from, [&](const storage::KeyValueView& kv) {
      if (!range.end.empty() && kv.key >= range.end) return false;
      if (spent_ < turn_end) {
        Count(kv);
        return true;
      }
      Postpone(kv.key, range);
      return false;
    });
    has_failed_ = !status.ok();
  }

  void Count(const storage::KeyValueView& kv) {
    const auto bytes = static_cast<int64_t>(kv.key.size() + kv.value.size() + kv.metadata.size());
    spent_ += bytes + limits_.bytes_per_record;
    has_dropped_names_ |= !AddBytes(bytes_.front(), PrefixAtDepth(kv.key, 1), bytes, limits_.names);
    for (size_t depth = 2; depth <= kPrefixDepthMax; ++depth) {
      if (const std::string_view prefix = PrefixAtDepth(kv.key, depth); !prefix.empty())
        AddBytes(bytes_.at(depth - 1), prefix, bytes, limits_.names);
    }
  }

  // The rest of the prefix in which the turn has ended goes apart from the keys after it.
  void Postpone(std::string_view key, const KeyRange& range) {
    const std::string_view prefix =
        range.depth < kPrefixDepthMax ? PrefixAtDepth(key, range.depth + 1) : std::string_view();
    if (prefix.empty()) return unread_.push_back({std::string(key), range.end, range.depth});
    unread_.push_back({base::PrefixEnd(prefix), range.end, range.depth});
    unread_.push_back({std::string(key), base::PrefixEnd(prefix), range.depth + 1});
  }

  const UsageLimits& limits_;
  std::deque<KeyRange> unread_ = {KeyRange()};  // Each full turn adds one.
  std::array<BytesByName, kPrefixDepthMax> bytes_;
  int64_t spent_ = 0;
  bool has_failed_ = false;
  bool has_dropped_names_ = false;
};

std::string WriterOf(const command::v1::Note& note) {
  const std::string& name = note.user().empty() ? note.certificate() : note.user();
  if (note.from().empty()) return name.empty() ? "a member" : base::EscapeForMessage(name);
  return base::EscapeForMessage(
      fmt::format("{} at {}", name.empty() ? "a client" : name, HostOfPeer(note.from())));
}

class WriterScan {
 public:
  WriterScan(const storage::MvccStore::View& view, std::string_view prefix, absl::Time now,
             const UsageLimits& limits)
      : view_(view), limits_(limits), now_(now) {
    const absl::Status status = view.ScanHistoryBack(
        view.applied().revision + 1, [](std::string_view) { return false; },
        [&](const storage::EventView& event) { return Visit(event, prefix); });
    is_cut_short_ |= !status.ok();
  }

  std::string Describe() const {
    Shares totals;
    for (const auto& [writer, by_prefix] : bytes_) {
      int64_t& total = totals.emplace_back(writer, 0).second;
      for (const auto& [prefix, bytes] : by_prefix) total += bytes;
    }
    std::vector<std::string> named;
    for (const auto& [writer, total] : LargestShares(std::move(totals))) {
      const BytesByName& by_prefix = bytes_.at(writer);
      const auto most = std::ranges::max_element(by_prefix, {}, &BytesByName::value_type::second);
      named.push_back(fmt::format("{} ({}, {}to {})", writer, RoughSize(total),
                                  by_prefix.size() > 1 ? "most of all " : "",
                                  NameOfPrefix(most->first)));
    }
    if (named.empty()) return "";
    return fmt::format("The busiest writers of the last {}{}: {}",
                       RoughDuration(std::max(reach_, absl::Seconds(1))),
                       is_cut_short_ ? " (the scan was cut short)" : "", fmt::join(named, ", "));
  }

 private:
  bool Visit(const storage::EventView& event, std::string_view prefix) {
    const auto bytes = static_cast<int64_t>(event.kv.key.size() + event.kv.value.size());
    if (spent_ >= limits_.bytes ||
        (++events_ % kEventsPerClockReading == 0 && limits_.is_overdue())) {
      is_cut_short_ = true;
      return false;
    }
    spent_ += bytes + limits_.bytes_per_record;
    if (std::exchange(revision_, event.revision) != event.revision && !ReadWriter()) return false;
    if (event.is_delete || !event.kv.key.starts_with(prefix)) return true;
    if (pairs_ >= limits_.names && !bytes_.contains(writer_)) {
      is_cut_short_ = true;
      return true;
    }
    BytesByName& by_prefix = bytes_[writer_];
    const size_t before = by_prefix.size();
    is_cut_short_ |= !AddBytes(by_prefix, prefix.empty() ? PrefixAtDepth(event.kv.key, 1) : prefix,
                               bytes, pairs_ < limits_.names ? SIZE_MAX : before);
    pairs_ += by_prefix.size() - before;
    return true;
  }

  // Returns false if the scan ends before this revision.
  bool ReadWriter() {
    const auto note = RevisionMetadataAt(view_, revision_);
    is_cut_short_ |= !note.ok();
    if (!note.ok()) return false;
    writer_ = note->has_value() ? WriterOf(**note) : "an unknown writer";
    if (!note->has_value() || (*note)->at_ms() == 0) return true;
    const absl::Duration age = now_ - absl::FromUnixMillis((*note)->at_ms());
    reach_ = std::clamp(age, reach_, limits_.history);
    return age <= limits_.history;
  }

  const storage::MvccStore::View& view_;
  const UsageLimits& limits_;
  const absl::Time now_;
  std::map<std::string, BytesByName> bytes_;  // By writer and prefix.
  size_t pairs_ = 0;
  int64_t spent_ = 0;
  int64_t events_ = 0;
  int64_t revision_ = 0;
  std::string writer_;  // Of `revision_`.
  absl::Duration reach_;
  bool is_cut_short_ = false;
};

}  // namespace

std::string DescribeLargestPrefixes(const storage::MvccStore::View& view,
                                    const UsageLimits& limits) {
  const PrefixScan scan(view, limits);
  std::vector<std::string> named;
  for (const auto& [prefix, bytes] : scan.Largest()) {
    named.push_back(fmt::format("{} ({}{})", NameOfPrefix(prefix),
                                scan.is_complete() ? "" : "at least ", RoughSize(bytes)));
  }
  if (named.empty()) return "";
  return fmt::format("The largest prefixes{}: {}",
                     scan.is_complete() ? "" : " (the scan was cut short)", fmt::join(named, ", "));
}

std::string DescribeBusiestWriters(const storage::MvccStore::View& view, std::string_view prefix,
                                   absl::Time now, const UsageLimits& limits) {
  return WriterScan(view, prefix, now, limits).Describe();
}

}  // namespace holdfast::server
