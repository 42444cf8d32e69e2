// The file in which a client remembers where an endpoint last responded
// (docs/internals/disk-cache.md, "Remembered addresses"). Threads and processes: any.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/status.h"

namespace holdfast::internal {

struct KnownAddress {
  std::string target;       // for gRPC: "ipv4:10.0.0.1:2379" or "ipv6:..."
  uint64_t cluster_id = 0;  // 0: unknown, so the address can be used only with TLS

  friend bool operator==(const KnownAddress&, const KnownAddress&) = default;
};

bool IsIpTarget(const std::string& target);

// `name` is the endpoint's "host:port". A file that is missing or damaged gives nullopt.
std::optional<KnownAddress> ReadAddressFile(const std::string& dir, const std::string& name);
// Replaces the file atomically. The errors are those of client/disk/disk_file.h.
absl::Status WriteAddressFile(const std::string& dir, const std::string& name,
                              const KnownAddress& address);

}  // namespace holdfast::internal
