// The limits and helpers for a key's attributes, which are its expiry and its metadata. Clients and
// servers share them.
#pragma once

#include <cstddef>
#include <cstdint>

#include "absl/status/status.h"

namespace holdfast::protocol {

// A key's metadata is a byte string that the writer stores beside the value.
inline constexpr size_t kMetadataBytesMax = 1024;
// The end of the year 9999, in Unix seconds. A time that was given in milliseconds by mistake
// exceeds it.
inline constexpr int64_t kExpiresMax = 253'402'300'799;
inline constexpr int64_t kTtlSecondsMax = int64_t{100} * 365 * 24 * 3600;

// A put with attributes may carry this lease together with `ignore_lease`. A server that does not
// support attributes rejects that combination, instead of storing a key that never expires.
inline constexpr int64_t kAttributesRequiredLease = -1;

// Checks the attributes against the limits. `expires` is in Unix seconds. Zero means no TTL or no
// expiry, and at most one of the two may be set. Returns InvalidArgument with a message that names
// the limit.
absl::Status CheckKeyAttributes(int64_t ttl_seconds, int64_t expires, size_t metadata_bytes);

// Returns true if a key with this expiry has expired by `time`. Both are in Unix seconds.
inline bool HasExpired(int64_t expires, int64_t time) { return expires > 0 && expires <= time; }

// In these templates, `Put` is etcdserverpb::PutRequest.
template <class Put>
bool HasAttributes(const Put& put) {
  return put.holdfast_expires() != 0 || put.holdfast_ttl() != 0 || !put.holdfast_metadata().empty();
}
// Marks the put so that a server without support for attributes rejects it.
// REQUIRES: the put has attributes and no lease.
template <class Put>
void RequireAttributes(Put* put) {
  put->set_lease(kAttributesRequiredLease);
  put->set_ignore_lease(true);
}
// Returns true if the put has attributes and was marked by RequireAttributes.
template <class Put>
bool RequiresAttributes(const Put& put) {
  return put.ignore_lease() && put.lease() == kAttributesRequiredLease && HasAttributes(put);
}

}  // namespace holdfast::protocol
