#include "server/members/store_record.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <string>

#include "protocol/store_order.h"
#include "server/apply/pseudo_members.h"

namespace holdfast::server {

bool IsInUse(const KvStateMachine& machine, const protocol::StoreId& store) {
  if (!store.known() || machine.incarnation() != store.incarnation) return false;
  const std::optional<StoreRecord> record = StoreRecord::Read(machine, store.incarnation);
  return !record.has_value() || !record->begins_unused ||
         StoreUsedRecord::Read(machine, store.incarnation).has_value();
}

absl::Status CheckNotContested(const KvStateMachine& machine) {
  const protocol::StoreId store = machine.store_id();
  const auto record = StoreContestedRecord::Read(machine, store.incarnation);
  if (!record.has_value() || IsInUse(machine, store)) return absl::OkStatus();
  return absl::UnavailableError(
      fmt::format("{0}: this new store serves no data, because it has met its source running with "
                  "a quorum. To keep the source, run `holdfastctl store keep {2} --over {1}`. To "
                  "replace it, run `holdfastctl store keep {1}`",
                  protocol::kStoreContestedText, store.ToText(), record->source.ToText()));
}

command::v1::Command MarkUsedCommand(const protocol::StoreId& store) {
  return StoreUsedRecord{store.incarnation}.ToCommand();
}

command::v1::Command MarkContestedCommand(const protocol::StoreId& store,
                                          const protocol::StoreId& source) {
  return StoreContestedRecord{store.incarnation, source}.ToCommand();
}

absl::StatusOr<command::v1::Command> KeepStoreCommand(
    const KvStateMachine& machine, absl::Time now, const std::vector<protocol::StoreId>& others) {
  // A client may have moved another store just behind one of them (client/reach/seen_stores.cc).
  constexpr uint64_t kLeadMs = 100;
  protocol::StoreId kept = machine.store_id();
  kept.since_ms = std::max(absl::ToUnixMillis(now), static_cast<int64_t>(kept.since_ms + kLeadMs));
  for (const protocol::StoreId& other : others) {
    kept.since_ms = std::max(kept.since_ms, other.since_ms + kLeadMs);
    if (other != kept && protocol::Compare(kept, other) != protocol::Lineage::kNewer) {
      return absl::FailedPreconditionError(
          fmt::format("holdfast: the store {} belongs to another installation, or was forced by "
                      "release 0.13.0 or earlier; nothing was changed (docs/run/two-stores.md)",
                      other.ToText()));
    }
  }
  constexpr uint64_t kStartOf2200Ms = 7'258'118'400'000;
  if (kept.since_ms > kStartOf2200Ms)
    return absl::InvalidArgumentError("holdfast: the time in a store id is out of range");
  const StoreRecord before = StoreRecord::Read(machine, kept.incarnation).value_or(StoreRecord());
  return StoreRecord{.incarnation = kept.incarnation,
                     .since_ms = kept.since_ms,
                     .abandoned_urls = before.abandoned_urls}
      .ToCommand();
}

}  // namespace holdfast::server
