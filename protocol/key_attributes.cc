#include "protocol/key_attributes.h"

#include <fmt/format.h>

namespace holdfast::protocol {

absl::Status CheckKeyAttributes(int64_t ttl_seconds, int64_t expires, size_t metadata_bytes) {
  if (ttl_seconds != 0 && expires != 0) {
    return absl::InvalidArgumentError("holdfast: give a TTL or a time of expiry, not both");
  }
  if (ttl_seconds < 0 || ttl_seconds > kTtlSecondsMax) {
    return absl::InvalidArgumentError(
        fmt::format("holdfast: the TTL is {} s, but must be from 1 s to 100 years", ttl_seconds));
  }
  if (expires < 0 || expires > kExpiresMax) {
    return absl::InvalidArgumentError(fmt::format(
        "holdfast: the time of expiry is {}, but must be in Unix seconds, from 1970 to 9999",
        expires));
  }
  if (metadata_bytes > kMetadataBytesMax) {
    return absl::InvalidArgumentError(
        fmt::format("holdfast: the metadata has {} bytes, and the limit is {}", metadata_bytes,
                    kMetadataBytesMax));
  }
  return absl::OkStatus();
}

}  // namespace holdfast::protocol
