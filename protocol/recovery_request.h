// How `holdfastctl auth recover` and a member talk through the data directory (Auth R1).
//
// The command removes an old answer, and gives the request its name by a rename. The member removes
// it, votes, and gives the answer its name by a rename. So a request that the command can still
// remove has had no effect.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"

namespace holdfast::protocol {

inline constexpr char kRecoveryRequestFile[] = "recover-root";
inline constexpr char kRecoveryAnswerFile[] = "recover-root.answer";
inline constexpr size_t kRecoveryBytesMax = size_t{64} << 10;  // of either
inline constexpr int64_t kRecoveryLifeSeconds = int64_t{24} * 3600;

// An answer is one of these words, ": " and a line for people.
inline constexpr std::string_view kRecoveryDone = "recovered";
inline constexpr std::string_view kRecoveryCounted = "counted";  // more votes are needed
inline constexpr std::string_view kRecoveryRefused = "refused";
inline constexpr std::string_view kRecoveryUnknown = "unknown";  // the vote may have counted

struct RecoveryRequest {
  uint64_t cluster_id = 0;
  uint64_t auth_revision = 0;
  int64_t made_unix_s = 0;
  std::string password_hash;

  std::string ToText() const;
  // Of a file as it was saved. InvalidArgument says what is wrong, and shows nothing of it.
  static absl::StatusOr<RecoveryRequest> Parse(std::string_view bytes);
};

}  // namespace holdfast::protocol
