// The files through which `holdfastctl auth recover` asks a member to reset root's password. They
// are exchanged in the member's data directory (Auth R1).
//
// The command removes any old response, and renames its request into place. The member removes the
// request, votes for the reset (which needs a majority of the voting members), and renames its
// response into place. A request that the command can still remove has therefore had no effect.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"

namespace holdfast::protocol {

inline constexpr char kRecoveryRequestFile[] = "recover-root";
inline constexpr char kRecoveryResponseFile[] = "recover-root.answer";
// The size limit of the request file and of the response file.
inline constexpr size_t kRecoveryBytesMax = size_t{64} << 10;
// A member rejects a request whose `made_unix_s` is further than this from its wall clock.
inline constexpr int64_t kRecoveryLifeSeconds = int64_t{24} * 3600;

// A response consists of one of these words, ": " and a human-readable line.
inline constexpr std::string_view kRecoveryDone = "recovered";
inline constexpr std::string_view kRecoveryCounted = "counted";  // More votes are needed.
inline constexpr std::string_view kRecoveryRejected = "refused";
inline constexpr std::string_view kRecoveryUnknown = "unknown";  // The vote may have been counted.

struct RecoveryRequest {
  // Members of any other cluster reject the request.
  uint64_t cluster_id = 0;
  // The revision of the users and roles when the request was made. A later change of root's
  // password invalidates the request.
  uint64_t auth_revision = 0;
  int64_t made_unix_s = 0;
  // The bcrypt hash of root's new password.
  std::string password_hash;

  // Returns the contents of a request file: one line that ends with a checksum.
  std::string ToText() const;
  // Parses the contents of a request file. Returns InvalidArgument with the reason, which quotes
  // nothing from the file.
  static absl::StatusOr<RecoveryRequest> Parse(std::string_view bytes);
};

}  // namespace holdfast::protocol
