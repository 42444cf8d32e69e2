#include "protocol/store_id.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <tuple>

#include "protocol/store_family.h"
#include "protocol/store_order.h"

namespace holdfast::protocol {
namespace {

constexpr int kGenerationShift = 28;
constexpr uint8_t kGenerationsApartMax = 64;
// Far in the future, and low enough that a successor's time cannot overflow.
constexpr uint64_t kSinceMsMax = uint64_t{1} << 62;

uint64_t FamilyOf(const StoreId& store) { return store.incarnation >> kFamilyShift; }

uint8_t GenerationOf(const StoreId& store) {
  return static_cast<uint8_t>(store.incarnation >> kGenerationShift);
}

// REQUIRES: both stores belong to the same family.
bool IsNewerStore(const StoreId& store, const StoreId& other) {
  if (store.since_ms == 0) {
    return store.cluster_id == other.cluster_id && IsGenerationsAhead(store, other);
  }
  if (other.since_ms == 0) return !IsGenerationsAhead(other, store);
  return std::tie(store.since_ms, store.incarnation) > std::tie(other.since_ms, other.incarnation);
}

}  // namespace

bool IsGenerationsAhead(const StoreId& store, const StoreId& other) {
  const auto apart = static_cast<uint8_t>(GenerationOf(store) - GenerationOf(other));
  return apart >= 1 && apart <= kGenerationsApartMax;
}

StoreId AsPresumed(StoreId store) {
  constexpr uint64_t kMultiplier = 0x9e37'79b9'7f4a'7c15;
  const uint64_t hash =
      (store.since_ms ^ store.cluster_id) * kMultiplier >> (64 - kGenerationShift);
  store.incarnation = store.incarnation >> kGenerationShift << kGenerationShift | hash;
  return store;
}

bool IsPresumed(const StoreId& store) { return store.since_ms != 0 && AsPresumed(store) == store; }

std::string StoreId::ToText() const {
  return fmt::format("{:x}.{:x}.{:x}", cluster_id, incarnation, since_ms);
}

std::optional<StoreId> StoreId::Parse(std::string_view text) {
  StoreId store;
  for (uint64_t* const part : {&store.cluster_id, &store.incarnation, &store.since_ms}) {
    if (part != &store.cluster_id) {
      if (!text.starts_with('.')) return std::nullopt;
      text.remove_prefix(1);
    }
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), *part, 16);
    if (error != std::errc()) return std::nullopt;
    text.remove_prefix(static_cast<size_t>(end - text.data()));
  }
  if (!text.empty() || store.since_ms > kSinceMsMax) return std::nullopt;
  return store;
}

Lineage Compare(const StoreId& store, const StoreId& other) {
  if (store == other) return Lineage::kSame;
  if (!store.known() || !other.known() || store.incarnation == other.incarnation ||
      FamilyOf(store) != FamilyOf(other)) {
    return Lineage::kUnrelated;
  }
  if (IsNewerStore(store, other)) return Lineage::kNewer;
  // NOLINTNEXTLINE(readability-suspicious-call-argument): the reverse question.
  return IsNewerStore(other, store) ? Lineage::kOlder : Lineage::kUnrelated;
}

StoreId SuccessorOf(const StoreId& predecessor, uint64_t cluster_id, uint64_t now_ms,
                    uint64_t random) {
  if (!predecessor.known()) return {cluster_id, std::max<uint64_t>(random, 1), 0};
  const uint64_t generation = static_cast<uint8_t>(GenerationOf(predecessor) + 1);
  const uint64_t own = random % ((uint64_t{1} << kGenerationShift) - 1) + 1;
  return {cluster_id, FamilyOf(predecessor) << kFamilyShift | generation << kGenerationShift | own,
          std::max(now_ms, predecessor.since_ms + 1)};
}

std::optional<StoreId> FindNewer(std::string_view list, const StoreId& store) {
  while (!list.empty()) {
    const size_t end = std::min(list.find(','), list.size());
    const std::optional<StoreId> other = StoreId::Parse(list.substr(0, end));
    if (other.has_value() && Compare(*other, store) == Lineage::kNewer) return other;
    list.remove_prefix(std::min(end + 1, list.size()));
  }
  return std::nullopt;
}

std::string ReplacedBy(const StoreId& older, const StoreId& newer) {
  if (!newer.known()) return "was replaced by --force-new-cluster or a restore";
  if (older.known() && IsGenerationsAhead(older, newer))
    return fmt::format("was replaced by a return to earlier data (the newer store is {})",
                       newer.ToText());
  const bool restored = older.cluster_id != 0 && older.cluster_id != newer.cluster_id;
  return fmt::format(
      "was replaced by {} (the newer store is {})",
      restored ? "a restore or a later recovery" : "--force-new-cluster or a repeated restore",
      newer.ToText());
}

absl::Status OtherStoreError(uint64_t responder, uint64_t caller) {
  return absl::UnavailableError(fmt::format(
      "{}{:x} responds at this address, {} the caller's incarnation {:x}", kOtherStoreText,
      responder,
      responder == 0 ? "and does not know yet whether it is" : "and is another cluster than",
      caller));
}

uint64_t OtherStoreIn(std::string_view message) {
  uint64_t responder = 0;
  if (message.starts_with(kOtherStoreText)) {
    std::from_chars(message.data() + kOtherStoreText.size(), message.data() + message.size(),
                    responder, 16);
  }
  return responder;
}

}  // namespace holdfast::protocol
