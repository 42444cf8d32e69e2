// Tells one installation from another. A store and all its successors are one family, which is
// part of their incarnations (protocol/store_id.h). It is random, so two installations with the
// same settings differ in it, although their cluster ids are equal.
#pragma once

#include <cstdint>
#include <string_view>

#include "absl/status/status.h"

namespace holdfast::protocol {

inline constexpr int kFamilyShift = 36;
// A gRPC metadata key of requests: an incarnation of the caller's family, in hexadecimal.
inline constexpr char kOwnStoreKey[] = "holdfast-own-store";
// The start of the message of OtherStoreError.
inline constexpr std::string_view kOtherStoreText = "holdfast: OTHER_STORE: incarnation ";

// Returns true if both incarnations are known, and belong to different families.
constexpr bool AreUnrelated(uint64_t incarnation, uint64_t other) {
  return incarnation != 0 && other != 0 && incarnation >> kFamilyShift != other >> kFamilyShift;
}

// Returns Unavailable, because the caller's own store may respond at another address.
absl::Status OtherStoreError(uint64_t responder, uint64_t caller);
// Returns the responder that the message of such an error names, or 0 for any other message.
uint64_t OtherStoreIn(std::string_view message);

}  // namespace holdfast::protocol
