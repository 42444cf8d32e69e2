// The files through which `holdfastctl auth recover` asks a member to reset root's password. They
// are exchanged in the member's data directory (Auth R1).
//
// The command removes any old response, and renames its request into place. The member removes the
// request, votes for the reset, and renames its response into place. A request that the command can
// still remove has therefore had no effect.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"

namespace holdfast::protocol {

inline constexpr char kRecoveryRequestFile[] = "recover-root";
inline constexpr char kRecoveryResponseFile[] = "recover-root.answer";
// For the request and for the response.
inline constexpr size_t kRecoveryBytesMax = size_t{64} << 10;
inline constexpr int64_t kRecoveryLifeSeconds = int64_t{24} * 3600;

// A response consists of one of these words, ": " and a human-readable line.
inline constexpr std::string_view kRecoveryDone = "recovered";
inline constexpr std::string_view kRecoveryCounted = "counted";  // More votes are needed.
inline constexpr std::string_view kRecoveryRejected = "refused";
inline constexpr std::string_view kRecoveryUnknown = "unknown";  // The vote may have been counted.

struct RecoveryRequest {
  uint64_t cluster_id = 0;
  uint64_t auth_revision = 0;
  int64_t made_unix_s = 0;
  std::string password_hash;

  std::string ToText() const;
  // Parses the contents of a request file. Returns InvalidArgument with the reason, which quotes
  // nothing from the file.
  static absl::StatusOr<RecoveryRequest> Parse(std::string_view bytes);
};

}  // namespace holdfast::protocol
