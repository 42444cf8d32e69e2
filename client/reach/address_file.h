// Reads and writes the file in which a client remembers the IP address at which an endpoint last
// responded, for use while DNS is down (docs/internals/disk-cache.md, "Remembered addresses").
// Several threads and processes may call these functions at once.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/status.h"

namespace holdfast::internal {

struct KnownAddress {
  std::string target;       // A gRPC target: "ipv4:10.0.0.1:2379" or "ipv6:...".
  uint64_t cluster_id = 0;  // 0 if unknown. The address can then be used only with TLS.

  friend bool operator==(const KnownAddress&, const KnownAddress&) = default;
};

// Returns true if `target` is "ipv4:" or "ipv6:" followed only by characters that can appear in a
// numeric address and port. It does not parse the address.
bool IsIpTarget(const std::string& target);

// Reads the endpoint's file in the directory `dir`. `name` is the endpoint's "host:port". Returns
// nullopt if the file is missing, unreadable, oversized or corrupt.
std::optional<KnownAddress> ReadAddressFile(const std::string& dir, const std::string& name);
// Creates `dir` if needed, and replaces the file atomically. The errors are those of
// client/process/disk_file.h.
absl::Status WriteAddressFile(const std::string& dir, const std::string& name,
                              const KnownAddress& address);

}  // namespace holdfast::internal
