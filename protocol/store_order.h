// The parts of the order of stores that keep a guess or a wrong clock from having a lasting effect
// (docs/internals/decisions/029-order-of-stores.md), and the revisions of a restored store.
#pragma once

#include <cstdint>
#include <string_view>

#include "protocol/store_id.h"

namespace holdfast::protocol {

// In a member's data directory, this file names the store that has replaced the member's own.
inline constexpr std::string_view kReplacedFile = "replaced";
// The same file, after the operator has undone that replacement.
inline constexpr std::string_view kUndoneFile = "replacement-undone";

// The start of the error with which a store rejects requests while it waits for the operator.
inline constexpr std::string_view kStoreContestedText = "holdfast: STORE_CONTESTED";
// An error that begins with kStoreReplacedText ends with this text and the responder's store id.
inline constexpr std::string_view kRespondersStoreText = "; its own id is ";

// Returns false if `store` cannot descend from `other`. Both must belong to one family.
bool IsGenerationsAhead(const StoreId& store, const StoreId& other);

// Marks an id that binds no client: the provisional id of a replacement, or that of a restore which
// release 1.0.0 presumed to be one. The low bits of the incarnation become a hash of the time, so
// the mark ends when the store gets a new time.
StoreId AsPresumed(StoreId store);
bool IsPresumed(const StoreId& store);

// A restored store begins at a revision that grows with time, faster than a store writes. It has
// at most 14 digits until 2055, which even Lua prints exactly.
inline constexpr int64_t kRevisionsPerSecond = 100'000;
constexpr int64_t RevisionOfTime(int64_t unix_ms) {
  constexpr int64_t kStartOf2024Ms = 1'704'067'200'000;
  return (unix_ms - kStartOf2024Ms) * (kRevisionsPerSecond / 1000);
}

// Returns whether `revision` comes from a store that was restored later than one at `current`.
constexpr bool IsOfLaterRestore(int64_t revision, int64_t current) {
  constexpr int64_t kStartOf2026Ms = 1'767'225'600'000;
  constexpr int64_t kStartOf2055Ms = 2'682'374'400'000;
  return revision > RevisionOfTime(kStartOf2026Ms) && revision < RevisionOfTime(kStartOf2055Ms) &&
         revision - current > 10 * kRevisionsPerSecond;
}

}  // namespace holdfast::protocol
